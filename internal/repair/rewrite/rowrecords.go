package rewrite

import (
	"bytes"
	"cmp"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file works out a rewind to T for one row of the write column family, record by record. It
// counts the loss, marks the files to rewrite, and queues the deletion of long values from the
// default column family. It handles any row; plainrows.go has a fast path for the usual ones.
//
// The rewind deletes each record "above T", whose timestamp is newer than T. From older records, it
// clears a gc_fence above T. Touch marks the file of the current record to be written again.
//
// r.records also yields the records that RocksDB hides, because they are overwritten or deleted.
// Only the visible records count as a loss.
//
// r.rewind simulates two reads of the row: Before the rewind, and After it. Their method See takes
// the visible records, newest first. A kept record goes to both reads, and a deleted one only to
// Before. A read has Ended when it has met the deciding version, and has Found the row if that
// version gives it a value.

// handleNextRow handles the next row record by record.
func (r *shardReader) handleNextRow() error {
	prefix, _, ok := mvcc.SplitKey(r.records.User())
	if !ok {
		keyErr := r.handleNonTxnKey()
		stepErr := r.step()
		return cmp.Or(keyErr, stepErr)
	}
	r.beginRow(prefix)
	r.lastKey = r.lastKey[:0]
	// The iterator usually skips SSTs that are too old for the rewind to change. But they may have
	// older versions of this row. Join includes these SSTs, and Leave excludes them again.
	if r.joinsSSTs() {
		r.records.Join(r.row)
	}
	for r.records.Valid() && bytes.HasPrefix(r.records.User(), r.row) {
		handle := r.handleRecord
		if len(r.records.User()) != len(r.row)+timestampBytes {
			handle = r.handleNonTxnKey
		}
		if err := handle(); err != nil {
			return err
		}
		if err := r.step(); err != nil {
			return err
		}
	}
	if r.joinsSSTs() {
		r.records.Leave()
	}
	if err := r.records.Err(); err != nil {
		return err
	}
	if !r.rewind.After.Ended {
		r.rememberPrevious(0, nil)
	}
	return r.countRow(r.row, &r.rewind.Before, &r.rewind.After, r.rowChanged)
}

// rememberPrevious tells the store the version at T of the current row, if the deleted-rows file
// will need it, and the pass has seen all its versions.
func (r *shardReader) rememberPrevious(commit mvcc.TS, record []byte) {
	if r.removedData && countIfIndex(r.row) == 0 && r.joinsSSTs() {
		r.rewriter.store.RememberVersion(r.row, r.rewriter.options.T, commit, record)
	}
}

// beginRow resets the state for the row with a key prefix.
func (r *shardReader) beginRow(prefix []byte) {
	r.row = append(r.row[:0], prefix...)
	r.removedData, r.rowChanged, r.rowTable = false, false, nil
	r.rewind = mvcc.NewRowRewind(r.rewriter.options.T)
}

// handleRecord handles the current record of handleNextRow.
func (r *shardReader) handleRecord() error {
	key, visible := r.records.User(), r.trackVisibility()
	ts := mvcc.KeyTS(key)
	above := ts > r.rewriter.options.T
	if above {
		r.records.Touch() // the rewind deletes every record above T, also one that no reader finds
		r.rowChanged = true
	}
	if r.records.Kind() != ikey.KindPut {
		// The other kinds are RocksDB's deletions, which are never visible, and KindBlobIndex, a
		// pointer into a Titan blob file.
		if visible, err := r.confirm(visible); !visible {
			return err
		}
		return r.blobError()
	}
	if !above {
		return r.handleKeptRecord(key, ts, visible)
	}
	if visible {
		return r.handleRemovedRecord(key, r.records.Value())
	}
	return nil
}

// handleKeptRecord handles the current record if it is not above T.
func (r *shardReader) handleKeptRecord(key []byte, ts mvcc.TS, visible bool) error {
	var write mvcc.Peeked
	err := r.peek(&write, key, r.records.Value())
	if err != nil || write.GCFence > r.rewriter.options.T {
		var lookupErr error
		if visible, lookupErr = r.confirm(visible); lookupErr != nil {
			return lookupErr
		}
	}
	if err != nil && !visible {
		return nil // mend has deleted it
	}
	if err != nil {
		return err
	}
	if visible {
		hadEnded := r.rewind.After.Ended
		r.rewind.See(ts, write) // both reads
		if !hadEnded && r.rewind.After.Found {
			r.rememberPrevious(ts, r.records.Value())
		}
	}
	if write.Rewind(r.rewriter.options.T, ts) == mvcc.ClearGCFence {
		r.rowChanged = true
		r.clearGCFence(write, visible)
	}
	return nil
}

// confirm tells whether the current record is visible, given the result of trackVisibility. A quick
// pass has not seen the settled SSTs, in which a newer record may hide it. So this costs a lookup,
// and is for the rare records whose visibility changes the result.
func (r *shardReader) confirm(visible bool) (bool, error) {
	if !visible || !r.guessesRows() {
		return visible, nil
	}
	value, _, there, err := r.rewriter.store.DB.CF(scan.CFWrite).Get(r.records.User())
	return there && bytes.Equal(value, r.records.Value()), err
}

// handleNonTxnKey handles a record whose key is not transactional. It is an error until mend has
// deleted it.
func (r *shardReader) handleNonTxnKey() error {
	if visible := r.trackVisibility(); !visible {
		return nil
	}
	// The deletion may be in an SST that the pass leaves out.
	if _, _, there, err := r.rewriter.store.DB.CF(scan.CFWrite).Get(r.records.User()); !there {
		return err
	}
	return r.rewriter.store.BadRecord("read write record", scan.CFWrite, r.records.User(),
		scan.ErrNotTxn)
}

// trackVisibility notes the current key, and tells whether a reader would find the record. It must
// be called for every record, in order.
func (r *shardReader) trackVisibility() bool {
	key := r.records.User()
	if bytes.Equal(key, r.lastKey) {
		return false
	}
	r.lastKey = append(r.lastKey[:0], key...)
	switch r.records.Kind() {
	case ikey.KindDelete, ikey.KindSingleDelete:
		return false
	}
	return !r.records.Covered()
}

// handleRemovedRecord handles a visible record of the current row that is above T.
func (r *shardReader) handleRemovedRecord(key, value []byte) error {
	var write mvcc.Peeked
	if err := r.peek(&write, key, value); err != nil {
		return err
	}
	if r.rowTable == nil {
		r.rowCounter = r.tallies.of(r.row)
		r.rowTable = r.rowCounter.table(r.names.of(r.row))
	}
	if r.rewriter.options.Quick && write.Type != mvcc.WriteRollback {
		r.effect.CommitHashes[r.rewriter.regions().ID(key)] += xxh3.Hash(key)
	}
	t, ts := r.rowCounter, mvcc.KeyTS(key)
	if !r.rewind.Before.Ended {
		r.rewind.Before.See(write)
	}
	t.countRemoved(ts, int64(len(key)+len(value)), r.rowTable)
	r.rowTable.IndexVersions += countIfIndex(r.row)
	if write.Type == mvcc.WritePut || write.Type == mvcc.WriteDelete {
		if !r.removedData {
			r.effect.NoteChanged(r.row)
			t.RowsChanged++
			r.rowTable.Rows++
			r.rowTable.IndexEntries += countIfIndex(r.row)
		}
		r.removedData = true
	}
	if write.NeedsDefault() {
		r.deleteLongValue(write.StartTS)
	}
	return nil
}

// deleteLongValue queues the deletion of a value of the current row from the default column family.
func (r *shardReader) deleteLongValue(startTS mvcc.TS) {
	r.effect.DefaultRows++
	r.defaults.Add(ikey.Key{User: r.values.keyOf(r.row, startTS), Kind: ikey.KindDelete}, nil)
}

// clearGCFence arranges that the current record loses its gc_fence above T.
//
// If the record is in the WAL (f is nil), or in an SST that may be rewritten (a candidate), Touch
// marks that file as changed. The physical pass then removes the gc_fence. Any other SST stays as
// it is. For a visible record there, a new record without the gc_fence overwrites the old one.
func (r *shardReader) clearGCFence(write mvcc.Peeked, visible bool) {
	if visible {
		r.effect.GCFencesCleared++
	}
	f := r.records.File()
	if f == nil || r.rewriter.candidates[f.Number] {
		r.records.Touch()
		if f != nil {
			r.effect.gcFenced[f.Number] = true
		}
		return
	}
	if !visible {
		return
	}
	r.writes.Add(ikey.Key{User: r.records.User(), Kind: ikey.KindPut},
		write.WithoutGCFence(r.records.Value()))
}

// countIfIndex returns 1 for the database key of an index entry, and else 0.
func countIfIndex(row []byte) int64 {
	return int64(replicastate.Btoi(keyrange.IsIndexKey(row[1:])))
}

// countRow counts one row. now is the read before the rewind, and atT the read after it.
//
// With Options.Values, countRow also checks that the long value at T is readable; atT.Start is 0 if
// there is none. If the pass skips old SSTs, it checks only changed rows.
func (r *shardReader) countRow(row []byte, now, atT *mvcc.Reading, changed bool) error {
	if changed && !atT.Ended && r.guessesRows() {
		exists, err := r.guessExisted(row)
		if err != nil {
			return err
		}
		atT.Ended, atT.Found = exists, exists
		now.Found = now.Found || exists && !now.Ended
	}
	t := r.tallies.of(row)
	if now.Found {
		t.RowsNow++
		t.IndexNow += countIfIndex(row)
	}
	t.Below = t.Below || atT.Ended // some row has a version at or below T
	if !atT.Found {
		if changed {
			r.noteAbsent(row)
		}
		return nil
	}
	t.RowsAtT++
	t.IndexAtT += countIfIndex(row)
	if atT.Start == 0 || !changed && r.skipsSSTs() {
		return nil
	}
	return r.values.check(row, atT.Start)
}

// guessExisted is for a changed row whose version at T can only be in a settled SST. It looks up a
// sample of these rows, and gives the others the result of the last lookup.
func (r *shardReader) guessExisted(row []byte) (_ bool, err error) {
	if r.guessed%r.rewriter.guessesPerLookup == 0 {
		r.hasExisted, err = r.rowsAtT.Exists(row)
	}
	r.guessed++
	return r.hasExisted, err
}

func (r *shardReader) step() error {
	r.records.Next()
	return r.countProgress(1)
}

func (r *shardReader) peek(write *mvcc.Peeked, user, value []byte) error {
	if err := write.Read(value); err != nil {
		return r.rewriter.store.BadRecord("read write record", scan.CFWrite, user, err)
	}
	return nil
}

// blobError returns the error for a write record in a Titan blob file.
func (r *shardReader) blobError() error {
	return &errs.Error{Class: errs.ErrUnsupported, Op: "rewind",
		Path: r.rewriter.store.Layout.KVDir,
		CF:   scan.CFWrite, Key: bytes.Clone(r.records.User()),
		Reason: "a write record is in a Titan blob file, although TiKV writes none there",
		Advice: hint.Words("commands that only read still work on this store")}
}
