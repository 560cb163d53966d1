package check

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file checks that the lock, the write records and the values of each user key fit together.
// For example, a Put without a short value needs a record in the default column family, under its
// start_ts. "Row" here means such a record. The key space is divided among shards, which run in
// parallel. Each shard (w) has one cursor in each of the three column families.
//
// Besides the problems (w.add), the same scan collects:
//   - The checksum of each replica (w.sum), for a comparison with other stores. It has one part for
//     the records that GC must keep, and one for garbage. addKept and addVersion return the part
//     that got a record, so that its long value can be added to the same part later.
//   - The keys that a repair must read again (noteDoubt).
//   - The records that are unusable or missing (noteGap). This happens only in a survey, a scan
//     that runs for a repair.

// checkRecords reads the data column families in parallel. It checks the MVCC invariants in live
// regions, counts records outside them, and looks for keys that are neither data nor local state.
func (c *checker) checkRecords(ctx context.Context) error {
	if c.store.DB == nil {
		return nil
	}
	if c.options.Quick {
		c.noteUnchecked("block checksums, raft log entries, data outside regions, MVCC invariants, Titan " +
			"values: left out by a quick check")
		return nil
	}
	if err := c.checkLocalKeys(); err != nil {
		return err
	}
	if !c.regionsRead {
		return nil
	}
	mode, err := c.store.RawMode()
	if err != nil {
		// The SST that RawMode reads is damaged. The other SSTs and the MANIFEST are enough.
		mode = c.detectRawMode()
	}
	g, ctx := base.NewGroup(ctx)
	g.SetLimit(c.store.Threads(c.options.Threads, scan.CFWrite, scan.CFDefault, scan.CFLock))
	// To read the data only once, runFirstPass may have made these checks already, while it
	// verified the SSTs. Report its results, and read only the spans that it could not check.
	unchecked := c.submitFirstPass(mode)
	for _, w := range c.splitIntoShards(unchecked, mode) {
		g.Go(func() error { return w.runSecondPass(ctx) })
	}
	err = g.Wait()
	c.reportStrayKeys(&c.strayRawKeys)
	return err
}

// checkLocalKeys checks the keys that are no data keys: only TiKV's own records belong there.
func (c *checker) checkLocalKeys() error {
	for _, name := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		stray := &problem.StrayKeys{CF: name}
		for _, b := range []scan.Span{{Upper: []byte{'z'}}, {Lower: []byte{'z' + 1}}} {
			v, err := c.store.DB.CF(name).NewStream(b.Lower, b.Upper, nil)
			if err != nil {
				c.reportError("column family "+name, err)
				continue
			}
			for ok := v.First(); ok; ok = v.Next() {
				kind, _, _, local := raftstate.ParseLocalKey(v.User())
				allowed := local && name == scan.CFDefault && (kind == raftstate.KeyStoreIdent ||
					kind == raftstate.KeyBootstrapRegion || kind == raftstate.KeyStoreRecoverState)
				if !allowed {
					countStrayKey(stray, v.User())
				}
			}
			if err := cmp.Or(v.Err(), v.Close()); err != nil {
				c.reportError("column family "+name, err)
			}
		}
		c.reportStrayKeys(stray)
	}
	return nil
}

// findNextKey returns the smallest user key of the three cursors: encoded, with 'z', and without a
// timestamp. It reports and skips keys that do not decode. ok is false if all cursors have left the
// span that the shard is checking, its current part.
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
	w.sum.begin(it.User())
	w.sum.addKept(noTimestamp, it.Value())
	w.sum.current = nil // the next key may be a lower one, of another column family
	w.reportBadRecord(cf, it.User(), err)
}

// reportBadRecord reports a record that TiKV cannot use, and notes it as a gap for a Survey.
func (w *shard) reportBadRecord(cf string, key []byte, err error) {
	w.noteGap(cf, key, err)
	w.addProblem(&problem.BadRecord{Store: w.checker.storeID(), CF: cf, Key: text.Hex(key),
		Reason: err.Error(),
		Dir:    w.checker.result.Dir})
}

// checkKey checks all records of one user key.
//
// Write records come by commit_ts, default rows by start_ts, both newest first. The next record is
// always the newer of the two; if they are equal, the write record. Because start_ts ≤ commit_ts,
// every version comes before its row.
//
// A row that no version or lock needs is an orphan. If a needed row has not come before an older
// row or the end, it is missing. So the memory holds only transactions that overlap in time,
// however many versions the key has.
func (w *shard) checkKey(ctx context.Context) error {
	w.needed, w.optionalValues = w.needed[:0], w.optionalValues[:0]
	w.awaitsNewest, w.supersededAt = true, 0 // the key has had no Put or Delete yet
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
			const anyStart, all = 0, true
			w.reportMissingValues(anyStart, all)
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
// that value to w.needed, the rows that the default column family has yet to show.
func (w *shard) checkLock() {
	w.counts.Locks++
	value, ok := w.readValue(scan.CFLock, w.locks)
	if !ok {
		w.hasBadRecord = true
		return
	}
	sum := w.sum.addKept(noTimestamp, value)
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
// the record has a long value, it adds that value to w.needed. A Put or Delete supersedes the older
// versions that follow, which w.newest and w.supersededAt record.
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
		w.sum.addKept(commit, value)
		w.reportBadRecord(scan.CFWrite, w.writes.User(), err)
		return
	}
	sum := w.sum.addVersion(commit, write.Type, value)
	if !startFitsCommit(write.Type, write.StartTS, commit) {
		w.addProblem(&problem.TimestampOrder{Store: w.checker.storeID(), Key: w.userKeyHex(),
			Type:     mvcc.TypeName(write.Type),
			CommitTS: commit, StartTS: write.StartTS})
		w.hasBadRecord = true // its row, if it has one, cannot be found in order
		w.noteDoubt(w.key)
		if write.Type == mvcc.WritePut || write.Type == mvcc.WriteDelete {
			w.awaitsNewest, w.supersededAt = false, commit
		}
		return
	}
	w.reportStaleLocks(write, commit)
	if write.NeedsDefault() {
		w.needed = append(w.needed, neededValue{start: write.StartTS, commit: commit,
			supersededAt: w.supersededAt,
			newest:       w.awaitsNewest, sum: sum})
	}
	if write.Type == mvcc.WritePut || write.Type == mvcc.WriteDelete {
		w.awaitsNewest, w.supersededAt = false, commit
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

// checkLongValue removes the row at the cursor from w.needed. If no lock or version refers to the
// row, it reports an orphan. It reports none if the key has a bad record, because the row may
// belong to that record.
func (w *shard) checkLongValue(start mvcc.TS) {
	w.counts.Values++
	needsThisRow := func(x neededValue) bool { return x.start == start }
	i := slices.IndexFunc(w.needed, needsThisRow)
	isNeeded := i >= 0
	var sum *uint64 // the part of the replica's sum that gets the value; nil: none
	if isNeeded {
		sum = w.needed[i].sum
	}
	// Several elements can match: a stale lock needs the same row as its version.
	w.needed = slices.DeleteFunc(w.needed, needsThisRow)
	owned := isNeeded || slices.Contains(w.optionalValues, start)
	if !owned && !w.hasBadRecord {
		w.addProblem(&problem.OrphanRow{Store: w.checker.storeID(), Key: w.userKeyHex(),
			StartTS:   start,
			SafePoint: w.checker.options.SafePoint})
	}
	// Values come newest first. So a needed value that is newer than this one cannot come any more.
	const all = false
	w.reportMissingValues(start, all)
	if value, ok := w.readValue(scan.CFDefault, w.defaults); ok {
		w.sum.add(sum, ^start, value) // inverted, so that it hashes unlike a write record
	}
}

var errNoValue = errors.New("the value of a version or of a lock is missing")

// reportMissingValues reports needed rows that do not exist: those newer than start, or all at the
// end of the key.
//
// Garbage collection deletes the row before the version (compaction_filter.rs). After a crash, a
// version that a newer Put or Delete supersedes can therefore lack its row. Nobody reads this
// version once the safe point has passed. If the safe point is known, a version that was superseded
// after it is reported as a lost value, because it can still be read.
func (w *shard) reportMissingValues(start mvcc.TS, all bool) {
	w.needed = slices.DeleteFunc(w.needed, func(x neededValue) bool {
		if !all && x.start <= start {
			return false
		}
		w.noteDoubt(w.key)
		safe := w.checker.options.SafePoint
		switch {
		case x.newest || x.lock:
			// The present row, or a transaction that may still commit, needs the value.
			w.noteGap(scan.CFDefault, mvcc.AppendTS(bytes.Clone(w.key), x.start), errNoValue)
			w.addProblem(&problem.LostValue{Store: w.checker.storeID(), Key: w.userKeyHex(),
				Lock:     x.lock,
				CommitTS: x.commit, StartTS: x.start})
		case safe != 0 && x.supersededAt > safe:
			// The version is an old one, but a reader after the safe point can still see it.
			w.addProblem(&problem.LostValue{Store: w.checker.storeID(), Key: w.userKeyHex(),
				CommitTS: x.commit,
				StartTS:  x.start, Until: x.supersededAt, SafePoint: safe})
		default:
			// GC may have deleted the value.
			w.addProblem(&problem.MissingValue{Store: w.checker.storeID(), Key: w.userKeyHex(),
				CommitTS: x.commit,
				StartTS:  x.start, SafePoint: safe})
		}
		return true
	})
}

// userKeyHex returns the raw user key in hexadecimal, for problems.
func (w *shard) userKeyHex() string {
	u, err := mvcc.UserKey(w.key)
	if err != nil {
		return text.Hex(w.key)
	}
	return text.Hex(u)
}

// readValue returns the value at a cursor, from a blob file if necessary. It returns false if a
// survey skips the blob, or if the blob cannot be read. The error is then reported, or left to a
// second pass through retryReason.
func (w *shard) readValue(cf string, it *rocks.Stream) ([]byte, bool) {
	if it.Kind() != ikey.KindBlobIndex {
		return it.Value(), true
	}
	// A survey, which gathers facts for a repair, may skip most blobs. It reads such a blob only
	// for the sum of a replica, and does not report its error.
	maySkip := false
	if w.checker.survey {
		maySkip = w.checkBlobIndex(it)
	}
	if maySkip && w.sum.current == nil {
		return nil, false
	}
	v, err := w.store.Value(cf, it.Kind(), it.User(), it.Value())
	if err == nil {
		return v, true
	}
	if maySkip {
		return v, false
	}
	w.checker.badBlob.Store(true)
	if w.store.Titan == nil {
		w.checker.reportTitanError(err)
		return nil, false
	}
	if w.reads != nil { // this is the first pass, which reports no problems
		w.retryReason = err
		return nil, false
	}
	// If the blob file is already reported as damaged, only count the value in that problem.
	w.checker.mu.Lock()
	var file *problem.DamagedFile
	if e, ok := errors.AsType[*base.Error](err); ok {
		file = w.checker.damagedFiles[e.Path]
	}
	if file != nil {
		file.Values++
	}
	w.checker.mu.Unlock()
	if file == nil {
		w.addProblem(&problem.UnreadableValue{Store: w.checker.storeID(), CF: cf,
			Key:    text.Hex(it.User()),
			Reason: err.Error()})
	}
	return nil, false
}
