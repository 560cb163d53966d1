package check

import (
	"bytes"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file reads keys and values at the three cursors of a shard: in the write, default and lock
// column families. It reports those that cannot be read. The mode of the shard decides what
// happens to a value in a blob file of Titan:
//   - The first pass of a check reads rows while it verifies their SSTs. It leaves an unreadable
//     value to the second pass, which reads the rows again and reports it.
//   - A survey gathers facts for a repair. It checks the pointer to the blob, and can mostly skip
//     the blob itself.

// findNextKey returns the smallest user key of the three cursors: encoded, with 'z', and without a
// timestamp. It reports and skips keys that do not decode. ok is false if all cursors have left the
// span that the shard is checking.
func (w *shard) findNextKey() (prefix []byte, ok bool) {
	take := func(p []byte) {
		if !ok || bytes.Compare(p, prefix) < 0 {
			prefix, ok = p, true
		}
	}
	for w.isInSpan(w.writes) {
		if p, _, txn := mvcc.SplitKey(w.writes.User()); txn {
			take(p)
			break
		}
		w.reportBadKey(scan.CFWrite, w.writes, scan.ErrNotTxn)
		w.writes.Next()
	}
	for w.isInSpan(w.defaults) {
		if p, _, txn := mvcc.SplitKey(w.defaults.User()); txn {
			take(p)
			break
		}
		countStrayKey(&w.stray, w.defaults.User())
		w.readStrayPair()
		w.defaults.Next()
	}
	for w.isInSpan(w.locks) {
		_, err := mvcc.UserKey(w.locks.User())
		if err == nil {
			take(w.locks.User())
			break
		}
		w.reportBadKey(scan.CFLock, w.locks, err)
		w.locks.Next()
	}
	return prefix, ok
}

// reportBadKey reports a record that belongs to no user key.
func (w *shard) reportBadKey(cf string, it *rocks.Stream, err error) {
	w.sum.addOutOfOrder(it.User(), it.Value())
	w.reportBadRecord(cf, it.User(), err)
}

// reportBadRecord reports a record that TiKV cannot use, and notes it as a gap for a Survey.
func (w *shard) reportBadRecord(cf string, key []byte, err error) {
	w.noteGap(cf, key, err)
	letter := mvcc.UnknownType(err)
	if letter != 0 {
		w.noteUnknownType(cf, key, letter)
	}
	w.addProblem(&problem.BadRecord{Store: w.checker.storeID(), CF: cf, Key: humanize.Hex(key),
		Reason: err.Error(), Dir: w.checker.result.Dir, MayBeNewer: letter != 0})
}

// readValue returns the value at a cursor, from a blob file if necessary. ok is false if the blob
// is skipped or unreadable.
func (w *shard) readValue(cf string, it *rocks.Stream) (value []byte, ok bool) {
	if it.Kind() != ikey.KindBlobIndex {
		return it.Value(), true
	}
	if w.checker.survey {
		if canSkipBlob := w.checkBlobIndex(it); canSkipBlob {
			return w.readBlobIfSumming(cf, it)
		}
	}
	value, err := w.store.Value(cf, it.Kind(), it.User(), it.Value())
	if err != nil {
		w.reportUnreadableBlob(cf, it.User(), err)
		return nil, false
	}
	return value, true
}

// readBlobIfSumming reads a blob only if the checksum of a replica needs it. It reports no error.
func (w *shard) readBlobIfSumming(cf string, it *rocks.Stream) (value []byte, ok bool) {
	if w.sum.current == nil {
		return nil, false
	}
	value, err := w.store.Value(cf, it.Kind(), it.User(), it.Value())
	return value, err == nil
}

func (w *shard) isFirstPass() bool { return w.reads != nil }

func (w *shard) reportUnreadableBlob(cf string, key []byte, err error) {
	w.checker.badBlob.Store(true)
	if w.store.Titan == nil {
		w.checker.reportTitanError(err)
		return
	}
	if w.isFirstPass() {
		w.retryReason = err // the second pass reports the value
		return
	}
	if w.checker.reportIfUnsupported("", err) {
		return
	}
	if counted := w.checker.countValueOfDamagedFile(err); !counted {
		w.addProblem(&problem.UnreadableValue{Store: w.checker.storeID(), CF: cf,
			Key:    humanize.Hex(key),
			Reason: err.Error()})
	}
}

// countValueOfDamagedFile counts an unreadable value in the problem of its blob file, if that file
// is already reported as damaged.
func (c *checker) countValueOfDamagedFile(err error) (counted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || c.damagedFiles[e.Path] == nil {
		return false
	}
	c.damagedFiles[e.Path].Values++
	return true
}
