package many

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Spread turns copies of one store into a cluster: dirs[i] becomes store i+1, and the k-th region
// has its replicas on the three stores from 2k+1 on. The other stores get its tombstone, and keep
// its rows until TiKV starts.
func Spread(fs fsys.FS, dirs []string) error {
	s, err := scan.Open(fs, dirs[0], scan.Options{})
	if err != nil {
		return err
	}
	ident, regions := s.Ident, s.LiveRegions()
	if err := s.Close(); err != nil {
		return err
	}
	for i, dir := range dirs {
		ident := raftstate.StoreIdent{ClusterID: ident.ClusterID, StoreID: uint64(i + 1),
			APIVersion: ident.APIVersion}
		records := []report.Record{{CF: scan.CFDefault, Key: raftstate.StoreIdentKey(),
			Value: ident.Encode()}}
		for k, r := range regions {
			want, state := r.State.Region, raftstate.Normal
			want.Peers = nil
			for j := range 3 {
				want.Peers = append(want.Peers, raftstate.Peer{ID: uint64(1000 + 3*k + j),
					StoreID: uint64((2*k+j)%len(dirs) + 1)})
			}
			if !slices.ContainsFunc(want.Peers,
				func(p raftstate.Peer) bool { return p.StoreID == ident.StoreID }) {
				state = raftstate.Tombstone
			}
			next, err := r.State.Rewrite(state, want, false)
			if err != nil {
				return err
			}
			records = append(records, report.Record{CF: scan.CFRaft,
				Key: raftstate.RegionStateKey(r.ID), Value: next.Raw})
		}
		if err := Put(fs, dir, records...); err != nil {
			return err
		}
	}
	return nil
}
