package salvage

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// findLostIngest returns the first unapplied log entry that ingests a missing file; nil if there is
// none. TiKV deletes the file when it has applied the entry. If the write-ahead log then loses its
// end, TiKV applies the entry again, and panics.
//
// files are the SSTs that the store still has for ingestion.
func findLostIngest(s *scan.Store, r scan.Region, files []pending.Import) (*problem.IngestFile,
	error) {
	raft, err := s.RaftStateOf(r.ID)
	if err != nil || raft == nil || r.Apply == nil {
		return nil, err
	}
	var found *problem.IngestFile
	indexes := raftstate.Derive(raft, r.Apply)
	follower := raftstate.NewFollower(r.State, indexes.Applied)
	err = s.Raft.Entries(r.ID, indexes.Applied+1, raftlog.After(indexes.Last),
		func(e raftstate.Entry) error {
			// The follower tracks the region through its log, to tell whether TiKV would execute
			// each command (Applied) or refuse it. Its error means that the entry does not decode,
			// so that there is no file to look for.
			cmd, err := follower.Next(e)
			if err != nil || !cmd.Applied() || found != nil {
				return nil
			}
			for _, q := range cmd.Requests {
				if q.Op == raftstate.OpIngest && !slices.ContainsFunc(files,
					func(f pending.Import) bool { return f.Holds(q.SST) }) {
					found = &problem.IngestFile{Store: s.Ident.StoreID, Region: r.ID,
						Index: e.Index, Committed: e.Index <= indexes.Committed, Missing: true,
						Reason: "the file is missing",
						File:   raftstate.UUIDText(q.SST.UUID) + "_….sst"}
				}
			}
			return nil
		})
	return found, err
}
