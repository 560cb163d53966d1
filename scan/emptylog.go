package scan

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// checkNewestLog adds a problem if the newest write-ahead log was emptied. RocksDB's files do not
// show that: a new log is empty, too. But TiKV syncs the log before it truncates a raft log, so
// no raft log begins after the applied index.
func (s *Store) checkNewestLog() error {
	logs := s.DB.Log.Logs
	if len(logs) == 0 || s.DB.Log.Err() != nil || s.Layout.Tablets || s.Layout.NoRaft {
		return nil
	}
	newest := logs[len(logs)-1]
	if newest.Size > 0 || newest.Skipped || !s.o.SkipDamage {
		return nil
	}
	return s.withRaft(func(raft raftlog.Store) error { return s.checkEmptyLog(raft, newest.Path) })
}

// checkEmptyLog decides whether the empty write-ahead log at path had records. A raft log that
// lacks the entry after the applied index proves that, and adds damage to the store. Committed
// unapplied entries cause only a warning, and only if the caller does not read the raft store.
func (s *Store) checkEmptyLog(raft raftlog.Store, path string) error {
	p := &problem.WALDamage{Store: s.Ident.StoreID, Path: path}
	behind := 0
	err := s.EachRegion(func(r Region) error {
		if p.Reason != "" || !r.Live() || r.Apply == nil ||
			r.State.State == raftstate.Applying {
			return nil
		}
		if first, _, ok, _ := raft.Bounds(r.ID); ok && first > r.Apply.AppliedIndex+1 {
			p.Reason = fmt.Sprintf("the file is empty, but it had records: region %d has applied "+
				"log entry %d, and the database ends at %d", r.ID, first-1, r.Apply.AppliedIndex)
		}
		raw, _, _ := raft.RaftState(r.ID)
		if st, err := raftstate.ParseRaftLocalState(raw); err == nil &&
			st.HardState.Commit > r.Apply.AppliedIndex {
			behind++
		}
		return nil
	})
	switch {
	case p.Reason != "":
		s.Lacks(p)
	case behind > 0 && s.Raft == nil: // a power failure leaves the same
		s.Layout.Warnings = append(s.Layout.Warnings, advice.Say("%s is empty, and the last "+
			"writes of %s are only in the raft log. To read them, first: `apply-tail %D`",
			path, text.Plural(behind, "region", "regions"), s.Layout.Dir).String())
	}
	return err
}
