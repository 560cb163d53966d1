package check

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file checks that the records of one user key fit together. A lock or a version holds a short
// value itself. A "long value" is a separate record in the default column family, under the
// start_ts of the transaction. Each long value needs a lock or a version that refers to it, and
// each such reference needs its long value.
//
// On the way, the records are added to the checksum of their replica (w.sum). noteDoubt and noteGap
// tell a later repair which keys it must read again, and which records are unusable.

// keyState is the state of the check of one user key, whose records are read newest first.
type keyState struct {
	key      []byte      // encoded, with 'z' and without a timestamp
	keyLocks []mvcc.Lock // the slices inside the locks are no longer valid

	// needed are the long values that were referred to, but not read yet.
	needed []neededValue
	// optionalValues has the start_ts of the locks that may have a long value, but need none.
	optionalValues []mvcc.TS
	// hasBadRecord is set if a lock or version is unreadable or invalid.
	hasBadRecord bool

	// awaitsNewest is true until the newest Put or Delete is read. From then on, supersededAt is
	// the commit_ts of the oldest Put or Delete so far, which hides the versions that are still to
	// come.
	awaitsNewest bool
	supersededAt mvcc.TS

	// lastCommitTS is only for the fast path: the commit_ts that checkPlainRecord has just read.
	lastCommitTS mvcc.TS
}

// neededValue is a long value that must exist.
type neededValue struct {
	start, commit mvcc.TS
	lock          bool    // a lock needs it
	newest        bool    // the key's newest Put needs it
	supersededAt  mvcc.TS // if an older Put needs it: when a Put or Delete replaced that one
	// sum is the checksum that has the lock or the version, and gets the value, too; nil: none.
	sum *uint64
}

// checkKey checks all records of one user key.
//
// It merges the versions (by commit_ts) and the long values (by start_ts), newest first. At equal
// timestamps, the version comes first. Because start_ts ≤ commit_ts, each version precedes its
// value.
//
// For example, a Put with commit_ts 20 and start_ts 15 adds 15 to w.needed. The long value at 15
// removes it again. If a value at 12 comes instead, the one at 15 is missing. So the memory holds
// only transactions that overlap in time, however many versions the key has.
func (w *shard) checkKey(ctx context.Context) error {
	w.needed, w.optionalValues = w.needed[:0], w.optionalValues[:0]
	w.awaitsNewest, w.supersededAt = true, 0
	w.hasBadRecord = false
	if w.locks.Valid() && bytes.Equal(w.locks.User(), w.key) {
		w.checkLock()
		w.locks.Next()
		defer func() { w.keyLocks = nil }()
	}
	return w.checkRestOfKey(ctx)
}

// checkRestOfKey checks the remaining records of the key, from the current positions of the
// cursors.
func (w *shard) checkRestOfKey(ctx context.Context) error {
	for {
		hasWrite := w.writes.Valid() && mvcc.IsVersion(w.writes.User(), w.key)
		hasValue := w.defaults.Valid() && mvcc.IsVersion(w.defaults.User(), w.key)
		var commitTS, startTS mvcc.TS
		if hasWrite {
			_, commitTS, _ = mvcc.SplitKey(w.writes.User())
		}
		if hasValue {
			_, startTS, _ = mvcc.SplitKey(w.defaults.User())
		}
		switch {
		case !hasWrite && !hasValue:
			// The key has no more records, so all values that are still needed are missing.
			for _, value := range w.needed {
				w.reportMissingValue(value)
			}
			w.needed = w.needed[:0]
			return nil
		case hasWrite && (!hasValue || commitTS >= startTS):
			if err := w.countRecords(ctx, 1, w.writes.User()); err != nil {
				return err
			}
			w.checkWrite(commitTS)
			w.writes.Next()
		default:
			if err := w.countRecords(ctx, 1, w.defaults.User()); err != nil {
				return err
			}
			w.checkLongValue(startTS)
			w.defaults.Next()
		}
	}
}

// checkLock checks that the lock record of the key decodes. If a lock has a long value, it adds
// that value to w.needed.
func (w *shard) checkLock() {
	w.counts.Locks++
	value, ok := w.readValue(scan.CFLock, w.locks)
	if !ok {
		w.hasBadRecord = true
		return
	}
	sum := w.sum.addLock(value)
	locks, _, err := mvcc.ParseLocks(value)
	if err != nil {
		w.hasBadRecord = true
		w.reportBadRecord(scan.CFLock, w.locks.User(), err)
		return
	}
	w.keyLocks = locks
	for _, l := range locks {
		if l.NeedsDefault() {
			w.needed = append(w.needed, neededValue{start: l.StartTS, lock: true, sum: sum})
		} else {
			// A pipelined transaction may have written a value first and something else later.
			w.optionalValues = append(w.optionalValues, l.StartTS)
		}
	}
}

// checkWrite checks that the write record at the cursor decodes, and has possible timestamps. If
// the record has a long value, it adds that value to w.needed.
func (w *shard) checkWrite(commit mvcc.TS) {
	w.counts.Writes++
	value, ok := w.readValue(scan.CFWrite, w.writes)
	if !ok {
		w.hasBadRecord = true
		return
	}
	write, err := mvcc.PeekWrite(value)
	if err != nil {
		w.hasBadRecord = true
		w.sum.addVersion(commit, undecodable, value)
		w.reportBadRecord(scan.CFWrite, w.writes.User(), err)
		return
	}
	sum := w.sum.addVersion(commit, write.Type, value)
	if !startFitsCommit(write.Type, write.StartTS, commit) {
		w.addProblem(&problem.TimestampOrder{Store: w.checker.storeID(), Key: w.userKeyHex(),
			Type:     mvcc.TypeName(write.Type),
			CommitTS: commit, StartTS: write.StartTS})
		w.hasBadRecord = true // its long value, if it has one, cannot be found in order
		w.noteDoubt(w.key)
		w.supersedeOlderVersions(write.Type, commit)
		return
	}
	w.reportStaleLocks(write, commit)
	if write.NeedsDefault() {
		w.needed = append(w.needed, neededValue{start: write.StartTS, commit: commit,
			supersededAt: w.supersededAt,
			newest:       w.awaitsNewest, sum: sum})
	}
	w.supersedeOlderVersions(write.Type, commit)
}

// supersedeOlderVersions notes that a Put or a Delete hides the older versions of the key. A Lock
// or a Rollback hides nothing.
func (k *keyState) supersedeOlderVersions(writeType byte, commit mvcc.TS) {
	if writeType == mvcc.WritePut || writeType == mvcc.WriteDelete {
		k.awaitsNewest, k.supersededAt = false, commit
	}
}

// startFitsCommit tells whether a write record can have these timestamps. A transaction writes
// start_ts < commit_ts. A rollback and an import write start_ts = commit_ts (tikv/tikv
// components/sst_importer/src/sst_writer.rs).
func startFitsCommit(writeType byte, start, commit mvcc.TS) bool {
	if writeType == mvcc.WriteRollback {
		return start == commit
	}
	return start <= commit
}

// checkLongValue checks that a lock or a version refers to the long value at the cursor.
func (w *shard) checkLongValue(start mvcc.TS) {
	w.counts.Values++
	// Several elements can match: a stale lock needs the same value as its version.
	matches := func(value neededValue) bool { return value.start == start }
	hasOwner := slices.ContainsFunc(w.needed, matches) || slices.Contains(w.optionalValues, start)
	if !hasOwner && !w.hasBadRecord { // a bad record may be the owner
		w.addProblem(&problem.OrphanRow{Store: w.checker.storeID(), Key: w.userKeyHex(),
			StartTS: start, SafePoint: w.checker.options.SafePoint})
	}
	w.reportMissingNewerThan(start)
	value, ok := w.readValue(scan.CFDefault, w.defaults)
	for _, needed := range w.needed {
		if ok && matches(needed) {
			w.sum.add(needed.sum, ^start, value) // inverted, to hash unlike a write record
		}
	}
	w.needed = slices.DeleteFunc(w.needed, matches)
}

// reportMissingNewerThan reports and forgets the needed values that are newer than start. Values
// come newest first, so these cannot come any more.
func (w *shard) reportMissingNewerThan(start mvcc.TS) {
	remaining := w.needed[:0]
	for _, value := range w.needed {
		if value.start > start {
			w.reportMissingValue(value)
		} else {
			remaining = append(remaining, value)
		}
	}
	w.needed = remaining
}

var errNoValue = errors.New("the value of a version or of a lock is missing")

// reportMissingValue reports a needed long value that does not exist.
//
// Garbage collection deletes the value before the version (compaction_filter.rs). After a crash, a
// version that a newer Put or Delete supersedes can therefore lack its value. Nobody reads this
// version once the safe point has passed. If the safe point is known, a version that was superseded
// after it is reported as a lost value, because it can still be read.
func (w *shard) reportMissingValue(value neededValue) {
	w.noteDoubt(w.key)
	safe := w.checker.options.SafePoint
	switch {
	case value.newest || value.lock:
		// The present row, or a transaction that may still commit, needs the value.
		w.noteGap(scan.CFDefault, mvcc.AppendTS(bytes.Clone(w.key), value.start), errNoValue)
		w.addProblem(&problem.LostValue{Store: w.checker.storeID(), Key: w.userKeyHex(),
			Lock:     value.lock,
			CommitTS: value.commit, StartTS: value.start})
	case safe != 0 && value.supersededAt > safe:
		// The version is an old one, but a reader after the safe point can still see it.
		w.addProblem(&problem.LostValue{Store: w.checker.storeID(), Key: w.userKeyHex(),
			CommitTS: value.commit,
			StartTS:  value.start, Until: value.supersededAt, SafePoint: safe})
	default:
		// GC may have deleted the value.
		w.addProblem(&problem.MissingValue{Store: w.checker.storeID(), Key: w.userKeyHex(),
			CommitTS: value.commit,
			StartTS:  value.start, SafePoint: safe})
	}
}

// userKeyHex returns the raw user key in hexadecimal, for problems.
func (w *shard) userKeyHex() string {
	u, err := mvcc.UserKey(w.key)
	if err != nil {
		return humanize.Hex(w.key)
	}
	return humanize.Hex(u)
}
