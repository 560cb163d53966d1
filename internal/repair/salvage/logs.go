package salvage

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/logrestore"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file restores lost records from the raft logs, which keep entries after TiKV has applied
// them. wal.go has the hard case: a hole in the middle of the write-ahead logs.

// restoreFromLogs restores lost records from the raft logs, in three steps. It applies compacted
// entries again if the database has lost its newest writes. It fills a hole in the write-ahead
// logs. And it fills the gaps of damaged SSTs and blob files. Call it before emptyBlobs, which
// deletes the pointers to lost values.
func (h *Plan) restoreFromLogs() error {
	raftLogs := &logrestore.Logs{Store: h.Store}
	if err := h.catchUp(raftLogs); err != nil {
		return err
	}
	if h.Store.DB.Salvaged { // the write-ahead logs have a hole
		if err := h.refillWAL(raftLogs); err != nil {
			return err
		}
	}
	restored, refilled, err := raftLogs.Refill(h.lostInFiles())
	h.Restored += restored
	h.refilled = refilled
	return err
}

// catchUp applies compacted entries again, if the database has lost its newest writes.
func (h *Plan) catchUp(raftLogs *logrestore.Logs) error {
	planned, err := raftLogs.PlanCatchUp()
	if planned == nil {
		return err
	}
	h.CaughtUp, h.Restored, err = planned.Apply()
	return err
}

// lostInFiles returns the records that damaged SSTs and blob files may have had.
func (h *Plan) lostInFiles() (l rowrestore.Lost) {
	s := h.Store
	ssts := h.seqsOfDamagedSSTs()
	for _, g := range s.DB.Gaps() {
		seqs, known := ssts[g.Number]
		if !known { // the records may have any age
			seqs.newest = ikey.MaxSeq
		}
		if g.CF != scan.CFRaft {
			l.Add(g.CF, rowrestore.SpanOf(g.First, g.Last), seqs.oldest, seqs.newest)
		}
	}
	// A lost blob file may have had any value, of any age.
	if s.Titan != nil && (h.blobsDamaged() || len(s.Titan.Missing) > 0 || s.TitanMended != nil) {
		l.Add(scan.CFDefault, allKeys, 0, ikey.MaxSeq)
	}
	return l
}

// allKeys is the span without bounds.
var allKeys = keyrange.Span{}

// seqRange bounds the sequence numbers of the records in an SST.
type seqRange struct{ oldest, newest uint64 }

// seqsOfDamagedSSTs returns the known sequence numbers of damaged and lost SSTs, by file number.
func (h *Plan) seqsOfDamagedSSTs() map[uint64]seqRange {
	s := h.Store
	ssts := map[uint64]seqRange{}
	for _, cf := range rowrestore.Families {
		for _, f := range s.DB.CF(cf).Files() {
			if h.SSTs[f.Number] {
				ssts[f.Number] = seqRange{f.SmallestSeq, f.LargestSeq}
			}
		}
	}
	if s.DB.Rebuilt != nil {
		for _, f := range s.DB.Rebuilt.Lost {
			if f.Size > 0 { // else only the info log names it
				ssts[f.Number] = seqRange{f.SmallestSeq, f.LargestSeq}
			}
		}
	}
	return ssts
}
