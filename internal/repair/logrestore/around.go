package logrestore

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Around has two applied indexes of a region: one from before the first lost record was written,
// and one from after the last. For example, with 90 and 100, only the entries 91 to 100 can have
// written lost records. An index of 0 is unknown.
type Around struct{ Before, After uint64 }

// AppliedAround returns an Around for each region. RocksDB keeps overwritten apply states until a
// compaction, and their sequence numbers tell whether they are older or newer than the lost
// records. The result is nil if the raft column family turns out to be unreadable.
func AppliedAround(s *scan.Store, lost rowrestore.Lost) (map[uint64]Around, error) {
	_, end := raftstate.RegionStateRange()
	p, err := s.DB.CF(scan.CFRaft).NewPass(raftstate.ApplyStateKey(0), end)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	search := aroundSearch{lost: lost, found: map[uint64]Around{}, atSnapshot: map[uint64]bool{}}
	search.readStates(p)
	err = p.Err()
	if errs.Unreadable(err) {
		return nil, nil
	}
	return search.found, err
}

// aroundSearch collects the result of AppliedAround. Its maps are by region.
type aroundSearch struct {
	lost       rowrestore.Lost
	found      map[uint64]Around
	atSnapshot map[uint64]bool // Around.Before is the index of a snapshot
}

// readStates reads the records of each key, from the newest to the first that is older than the
// loss. All apply states sort before all region states.
func (s *aroundSearch) readStates(p *rocks.Pass) {
	var finishedKey []byte
	for ; p.Valid(); p.Next() {
		if p.Kind() != ikey.KindPut || bytes.Equal(p.User(), finishedKey) {
			continue
		}
		s.noteRecord(p)
		if s.isOlderThanLoss(p) {
			finishedKey = append(finishedKey[:0], p.User()...)
		}
	}
}

// noteRecord updates the Around of the region to which the current record belongs.
func (s *aroundSearch) noteRecord(p *rocks.Pass) {
	kind, region, _, _ := raftstate.ParseLocalKey(p.User())
	around := s.found[region]
	switch kind {
	case raftstate.KeyApplyState:
		state, _ := raftstate.ParseRaftApplyState(p.Value())
		if s.isOlderThanLoss(p) {
			around.Before = state.AppliedIndex
			s.atSnapshot[region] = isStateOfSnapshot(state)
		} else if s.isNewerThanLoss(p) {
			around.After = state.AppliedIndex
		}
	case raftstate.KeyRegionState:
		// TiKV writes the rows of a snapshot after its apply state, and no log has them. So that
		// apply state proves nothing.
		if s.mayHaveBeenApplyingSnapshot(p, region) {
			around.Before = 0
		}
	}
	s.found[region] = around
}

// isOlderThanLoss tells whether the current record is known to be older than all lost ones.
func (s *aroundSearch) isOlderThanLoss(p *rocks.Pass) bool {
	if p.Seq() != 0 && p.Seq() < s.lost.Oldest { // a compaction may have set the number to 0
		return true
	}
	// An SST is older if its file number is below that of the first damaged write-ahead log.
	file := p.File()
	return file != nil && (s.noFlushSinceLoss() || file.Number < s.lost.FirstLog)
}

// isNewerThanLoss tells whether the current record is known to be newer than all lost ones.
func (s *aroundSearch) isNewerThanLoss(p *rocks.Pass) bool {
	return s.lost.Newest > 0 && p.Seq() > s.lost.Newest
}

// noFlushSinceLoss tells whether the lost records were in write-ahead logs, and the raft column
// family has not been flushed since. All its SSTs are then older than the loss.
func (s *aroundSearch) noFlushSinceLoss() bool { return s.lost.Unflushed }

// mayHaveBeenApplyingSnapshot tells whether the current record, a region state, suggests that a
// snapshot was in progress at the loss.
func (s *aroundSearch) mayHaveBeenApplyingSnapshot(p *rocks.Pass, region uint64) bool {
	if s.isOlderThanLoss(p) {
		record, _ := raftstate.ParseRegionLocalState(p.Value())
		return record.State == raftstate.Applying
	}
	// This record may have replaced one with the state Applying, which a flush has then dropped.
	return s.atSnapshot[region] && !s.noFlushSinceLoss()
}

// isStateOfSnapshot tells whether an apply state looks as TiKV writes it for a snapshot.
func isStateOfSnapshot(a raftstate.RaftApplyState) bool {
	return a.AppliedIndex == a.TruncatedState.Index && a.AppliedIndex > raftstate.InitLogIndex
}
