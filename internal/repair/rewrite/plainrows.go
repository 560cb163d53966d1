package rewrite

import (
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file is the fast path of a shardReader, which counts the effect of a rewind to T. It gives
// the same result as handleNextRow, but does not merge the SSTs record by record. A row comes as a
// list of rocks.Part, each a run of its records. A record "above T" has a timestamp newer than T.
//
// Most rows are "plain": this path can handle them. A row is not plain in these cases:
//   - It has a gc_fence above T, a blob index, or a record that does not decode.
//   - It has a record above T, and the pass reads its older versions in the skipped SSTs.

// handlePlainRows handles the next rows as long as they are plain, and until r.rows reaches limit.
func (r *shardReader) handlePlainRows(limit int) (err error) {
	// If the callback does not handle a row, Groups stops before that row. It may also stop
	// earlier.
	records := r.records.Groups(func(row []rocks.Part) (handled bool) {
		if r.rows >= limit || err != nil {
			return false
		}
		if prefix, _, ok := mvcc.SplitKey(row[0].User(row[0].From)); ok {
			handled, err = r.handlePlainRow(row, prefix)
		}
		if handled {
			r.rows++
		}
		return handled
	})
	if err != nil {
		return err
	}
	return r.countProgress(records)
}

// handlePlainRow counts one row. It does nothing if the row is not plain.
func (r *shardReader) handlePlainRow(row []rocks.Part, prefix []byte) (handled bool, err error) {
	atT, kind := classifyRow(row, r.rewriter.options.T)
	if kind == rowNotPlain {
		return false, nil
	}
	changed := kind == rowLosesRecords
	if !changed {
		return true, r.countRow(prefix, &atT, &atT, changed)
	}
	if r.joinsSSTs() {
		return false, nil
	}
	r.beginRow(prefix)
	for i := range row {
		if err := r.countRemovedIn(&row[i]); err != nil {
			return false, err
		}
	}
	now := &r.rewind.Before
	if !now.Ended { // no record above T decides a read, so today's row is the one at T
		now = &atT
	}
	return true, r.countRow(prefix, now, &atT, changed)
}

type rowKind uint8

const (
	rowUnchanged    rowKind = iota
	rowLosesRecords         // it has a record above T
	rowNotPlain
)

// classifyRow returns the result of a read at t, and how a rewind to t affects the row.
func classifyRow(row []rocks.Part, t mvcc.TS) (mvcc.Reading, rowKind) {
	atT, kind := mvcc.Reading{T: t}, rowUnchanged
	var write mvcc.Peeked
	for i := range row {
		part := &row[i]
		for k := part.From; k < part.To; k++ {
			recordKind := ikey.Kind(part.Trailer(k))
			if recordKind == ikey.KindBlobIndex {
				return atT, rowNotPlain
			}
			if mvcc.KeyTS(part.User(k)) > t {
				kind = rowLosesRecords
				continue
			}
			value := part.Value(k)
			if recordKind != ikey.KindPut {
				continue
			}
			// Once the read has its version (Ended), an older record matters only for its
			// gc_fence. A bare record (only type, start_ts and short value) has none.
			if atT.Ended && mvcc.IsBareWrite(value) {
				continue
			}
			if err := write.Read(value); err != nil || write.GCFence > t {
				return atT, rowNotPlain
			}
			if !atT.Ended && !part.Hidden(k) {
				atT.See(write)
			}
		}
	}
	return atT, kind
}

// countRemovedIn counts the records of a part that are above T.
func (r *shardReader) countRemovedIn(part *rocks.Part) error {
	for k := part.From; k < part.To && mvcc.KeyTS(part.User(k)) > r.rewriter.options.T; k++ {
		part.Touch() // marks its file as one that must change
		if part.Hidden(k) || ikey.Kind(part.Trailer(k)) != ikey.KindPut {
			continue
		}
		if err := r.handleRemovedRecord(part.User(k), part.Value(k)); err != nil {
			return err
		}
	}
	return nil
}
