package relog

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Around has two applied indexes of a region that enclose a loss. The region had applied Before
// when no lost record was written yet, and After when all were. For example, with 90 and 100, only
// the entries 91 to 100 can have written lost records. An index of 0 is unknown.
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
		// before means that this record is older than all lost ones. Its sequence number tells
		// that, unless a compaction has set it to 0. Its SST can tell it, too. With lost.Unflushed,
		// all SSTs of this column family are older than the loss. Otherwise those are older whose
		// file number is below that of the first damaged write-ahead log.
		olderFile := p.File() != nil && (lost.Unflushed || p.File().Number < lost.FirstLog)
		olderSeq := p.Seq() != 0 && p.Seq() < lost.Oldest
		before := olderFile || olderSeq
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
			a, _ := raftstate.ParseRaftApplyState(p.Value())
			if before {
				at.Before = a.AppliedIndex
				atSnapshot[id] = a.AppliedIndex == a.TruncatedState.Index &&
					a.AppliedIndex > raftstate.InitLogIndex
			} else if lost.Newest > 0 && p.Seq() > lost.Newest {
				at.After = a.AppliedIndex
			}
		case raftstate.KeyRegionState:
			// Forget Before if a snapshot may have been in progress at the loss. TiKV writes the
			// rows of a snapshot after its apply state, and no log has them.
			//
			// The plain sign is the state Applying from before the loss. But a later flush may have
			// dropped that record. So a newer region state counts, too, if Before is the index of a
			// snapshot. The pass has seen the apply states already: their keys sort first.
			r, _ := raftstate.ParseRegionLocalState(p.Value())
			wasApplying := before && r.State == raftstate.Applying
			mayHaveBeenApplying := !before && atSnapshot[id] && !lost.Unflushed
			if wasApplying || mayHaveBeenApplying {
				at.Before = 0
			}
		}
		out[id] = at
	}
	err = p.Err()
	if base.Unreadable(err) {
		return nil, nil
	}
	return out, err
}
