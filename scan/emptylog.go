package scan

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// checkNewestLog detects that the newest write-ahead log has lost all its contents. It does so only
// with Options.SkipDamage.
//
// RocksDB's files do not show that loss, because a new log is empty, too. The raft logs can show
// it. TiKV truncates a raft log only after it has applied the entries, and has synced the
// write-ahead log. For example, a raft log begins with entry 101, but the database has the applied
// index 90. Then the database has lost the writes of the entries 91 to 100.
func (s *Store) checkNewestLog() error {
	logs := s.DB.Log.Logs
	// The check needs a write-ahead log and a raft store; tablets have no write-ahead log. If the
	// logs have known damage (Log.Err), that damage explains missing records.
	if len(logs) == 0 || s.DB.Log.Err() != nil || s.Layout.Tablets || s.Layout.NoRaft {
		return nil
	}
	newest := logs[len(logs)-1]
	// Skipped means that no column family needs the log.
	if newest.Size > 0 || newest.Skipped || !s.options.SkipDamage {
		return nil
	}
	return s.withRaft(func(raft raftlog.Store) error { return s.checkEmptyLog(raft, newest.Path) })
}

// checkEmptyLog decides whether the empty write-ahead log at path had records. If a raft log begins
// later than the first unapplied entry, that is proven, and the store is damaged.
//
// Committed entries that are unapplied prove nothing, because a power failure leaves them, too. But
// a caller that has not opened the raft store (s.Raft is nil) misses their writes. That caller gets
// a warning.
func (s *Store) checkEmptyLog(raft raftlog.Store, path string) error {
	p := &problem.WALDamage{Store: s.Ident.StoreID, Path: path}
	behind := 0
	err := s.EachRegion(func(r Region) error {
		// One proof is enough. The log of a region that is applying a snapshot proves nothing.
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
		// Lacks adds the problem to Store.Damage.
		s.Lacks(p)
	case behind > 0 && s.Raft == nil: // a power failure leaves the same
		s.Layout.Warnings = append(s.Layout.Warnings, hint.Say("%s is empty, and the last "+
			"writes of %s are only in the raft log. To read them, first: `apply-tail %D`",
			path, humanize.Plural(behind, "region", "regions"), s.Layout.Dir).String())
	}
	return err
}
