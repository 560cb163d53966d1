package heal

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// findLostIngest returns the first unapplied log entry that ingests a missing file; nil if there is
// none. TiKV deletes the file when it has applied the entry. If the write-ahead log then loses its
// end, TiKV applies the entry again, and panics.
func findLostIngest(s *scan.Store, r scan.Region, files []pending.Import) (*problem.IngestFile,
	error) {
	raft, err := s.RaftStateOf(r.ID)
	if err != nil || raft == nil || r.Apply == nil {
		return nil, err
	}
	var found *problem.IngestFile
	d := raftstate.Derive(raft, r.Apply)
	log := raftstate.NewFollower(r.State, d.Applied)
	err = s.Raft.Entries(r.ID, d.Applied+1, raftlog.After(d.Last), func(e raftstate.Entry) error {
		cmd, err := log.Next(e)
		if err != nil || !cmd.Applied() || found != nil {
			return nil
		}
		for _, q := range cmd.Requests {
			if q.Op == raftstate.OpIngest && !slices.ContainsFunc(files,
				func(f pending.Import) bool { return f.Holds(q.SST) }) {
				found = &problem.IngestFile{Store: s.Ident.StoreID, Region: r.ID, Index: e.Index,
					Committed: e.Index <= d.Committed, Missing: true, Reason: "the file is missing",
					File: raftstate.UUIDText(q.SST.UUID) + "_….sst"}
			}
		}
		return nil
	})
	return found, err
}
