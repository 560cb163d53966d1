package relog

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Around has two applied indexes of a region, between which the log has all entries that wrote lost
// records. Before is from before the first lost record was written, and After from after the last.
// 0: unknown.
type Around struct{ Before, After uint64 }

// AppliedAround returns an Around for each region. RocksDB keeps overwritten apply states until a
// compaction, and their sequence numbers tell whether they are older or newer than the lost
// records. The result is nil if the raft column family turns out to be unreadable.
func AppliedAround(s *scan.Store, lost rows.Lost) (map[uint64]Around, error) {
	_, end := raftstate.RegionStateRange()
	p, err := s.DB.CF(scan.CFRaft).NewPass(raftstate.ApplyStateKey(0), end)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	out := map[uint64]Around{}
	// The last key with a record from before the loss; its older ones are skipped.
	var done []byte
	atSnapshot := map[uint64]bool{} // Before is the index of a snapshot
	for ; p.Valid(); p.Next() {     // of each key, the newest record comes first
		// Is this record older than all lost ones? Its sequence number tells, unless a compaction
		// has set that to 0. It is also older if its SST is older than the lost records.
		old := p.File() != nil && (lost.Unflushed || p.File().Number < lost.FirstLog)
		before := old || p.Seq() != 0 && p.Seq() < lost.Oldest
		if p.Kind() != ikey.KindPut || bytes.Equal(p.User(), done) {
			continue
		}
		kind, id, _, _ := raftstate.ParseLocalKey(p.User())
		at := out[id]
		if before {
			done = append(done[:0], p.User()...)
		}
		switch kind {
		case raftstate.KeyApplyState:
			if a, _ := raftstate.ParseRaftApplyState(p.Value()); before {
				at.Before = a.AppliedIndex
				atSnapshot[id] = a.AppliedIndex == a.TruncatedState.Index &&
					a.AppliedIndex > raftstate.InitLogIndex
			} else if lost.Newest > 0 && p.Seq() > lost.Newest {
				at.After = a.AppliedIndex
			}
		case raftstate.KeyRegionState:
			// TiKV writes the rows of a snapshot after its apply state, and no log has them. So
			// Before proves nothing if a snapshot may have been in progress at the loss. A flush
			// may have dropped the record with Applying, and kept only the later one.
			r, _ := raftstate.ParseRegionLocalState(p.Value())
			wasApplying := before && r.State == raftstate.Applying
			if wasApplying || !before && atSnapshot[id] && !lost.Unflushed {
				at.Before = 0
			}
		}
		out[id] = at
	}
	if err := p.Err(); !base.Unreadable(err) {
		return out, err
	}
	return nil, nil
}
