package collect

import (
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Unrecorded returns the regions that have a raft log, and whose region state was in a damaged SST.
func Unrecorded(s *scan.Store) (out []uint64) {
	if s.Layout.Tablets || s.Raft == nil || !s.RegionsLost() {
		return nil
	}
	cf := s.DB.CF(scan.CFRaft)
	logged, _ := s.Raft.Regions() // ignore the error: the readers of the logs report it
	for _, id := range logged {
		key := raftstate.RegionStateKey(id)
		if cf.GapAt(key) == nil {
			continue
		}
		if _, _, found, _ := cf.Get(key); !found {
			out = append(out, id)
		}
	}
	return out
}
