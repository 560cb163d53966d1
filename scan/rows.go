package scan

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Rows iterates over the rows that a client would read at the time T of a View, in the order of
// user keys. It holds at most one iterator for each column family, and is for one goroutine only.
//
// Transactional rows have two sources, which Rows merges by key: the write column family, and
// committed locks. A committed lock belongs to a transaction that has committed, but TiKV has not
// yet replaced the lock by a write record. It counts as a version. For example, a key has a Put at
// 10, and the lock of a Put that committed at 20. At T = 25, the row has the value of the lock.
//
// A row that cannot be read does not end the iteration: Value returns the error of that row. Err
// returns only an error that ended the iteration.
type Rows struct {
	v *View
	// ctx stops Next when it is cancelled. Watch sets it.
	ctx context.Context
	// segs are the key ranges to read, in order. A segment has either only transactional keys
	// (RawNone), or only RawKV pairs.
	segs []segment
	seg  int // current segment; len(segs) at the end
	// sliceOf has the index of the slice of each segment, for SliceRows
	sliceOf []int
	// keyConsumed is set when the key in prefix has been read, and the stream may still be at one
	// of its records. The next move skips these records first.
	keyConsumed bool

	write, pairs *rocks.Stream // pairs walks the default column family for raw data
	// values reads the values that are too long for a write record.
	values *Values
	// commits are the committed locks that Next has not reached yet, by key.
	commits []txn.LockDecision
	// moreCommits refills commits; nil if there are no more locks to decide.
	moreCommits *lockWalk

	prefix []byte // 'z' | enc(user key) of the current key
	// target is a buffer for the key of a seek.
	target []byte
	// Next sets row to the current row, and err to an error that ends the iteration.
	row row
	err error
	// steps counts the steps of Next. Every 1024 steps, Next checks ctx and updates track.
	steps uint64
	// track reports the progress. It is nil unless Watch got a meter.
	track *Track
}

// row is the current row of a Rows, whose methods explain the fields. Next replaces it. Its slices
// refer to the memory of iterators.
type row struct {
	user        []byte
	commit      mvcc.TS
	start       mvcc.TS
	value       []byte
	inDefaultCF bool // the value is in the default column family
	expire      uint64
	// err says why this row cannot be read. It does not end the iteration.
	err error
}

// Watch makes Next stop when ctx is cancelled, and reports the progress to m. Both may be nil.
func (r *Rows) Watch(ctx context.Context, m *Meter) {
	if ctx != nil {
		r.ctx = ctx
	}
	if m != nil && len(r.segs) > 0 {
		cf := CFWrite
		if r.write == nil {
			cf = CFDefault
		}
		r.track = NewTrack(r.v.Store.DB.CF(cf), r.segs[0].Start, r.segs[len(r.segs)-1].End, m)
	}
}

// enterSegment moves the iterators to the start of the current segment.
func (r *Rows) enterSegment() {
	r.keyConsumed = false
	if r.seg >= len(r.segs) {
		return
	}
	s := r.segs[r.seg]
	if s.raw != RawNone {
		r.pairs.SeekGE(s.Start)
		return
	}
	r.write.SeekGE(s.Start)
	// Skip the locks before the segment. loadCommittedLocks refills r.commits if necessary, and
	// tells whether r.commits[0] exists.
	for r.loadCommittedLocks() && bytes.Compare(mvcc.LockKey(r.commits[0].UserKey), s.Start) < 0 {
		r.commits = r.commits[1:]
	}
}

// Next moves to the next row. It returns false at the end or if Err is set.
func (r *Rows) Next() bool {
	for r.err == nil && r.seg < len(r.segs) {
		r.steps++
		if r.steps%1024 == 1 {
			if r.err = errs.Interrupted(r.ctx); r.err != nil {
				return false
			}
			r.track.At(r.prefix)
		}
		s := r.segs[r.seg]
		var found, more bool
		switch s.raw {
		case RawNone:
			found, more = r.nextTxn(s)
		case RawV2:
			found, more = r.nextRawV2(s)
		default:
			found, more = r.nextRawV1(s)
		}
		if found && r.err == nil {
			return true
		}
		if !more {
			r.seg++
			r.enterSegment()
		}
	}
	if r.err == nil {
		r.track.End()
	}
	return false
}

// nextTxn reads one transactional key: from the write column family, from a committed lock, or from
// both. found means that the key has a visible row, more that the segment may have further keys.
func (r *Rows) nextTxn(s segment) (found, more bool) {
	// Find the next key of both sources: lockKey among the committed locks, and prefix in the write
	// column family. Each is nil if its source has no more keys in the segment.
	moreWrites := r.skipVersions(r.write, s)
	if !moreWrites {
		if r.err = r.write.Err(); r.err != nil {
			return false, false
		}
	}
	var lockKey []byte
	if r.loadCommittedLocks() {
		if lockKey = mvcc.LockKey(r.commits[0].UserKey); bytes.Compare(lockKey, s.End) >= 0 {
			lockKey = nil
		}
	}
	var prefix []byte
	if moreWrites {
		var ok bool
		if prefix, _, ok = mvcc.SplitKey(r.write.User()); !ok {
			// A malformed key becomes a row with an error. If a lock comes before it, prefix stays
			// nil, and the key waits for the next call.
			key := bytes.Clone(r.write.User())
			if lockKey == nil || bytes.Compare(key, lockKey) < 0 {
				r.write.Next()
				r.prefix, r.keyConsumed = append(r.prefix[:0], key...), false
				r.row = row{user: key[1:],
					err: r.corruptError("read write record", CFWrite, key, "",
						fmt.Errorf("the key is not that of a transactional record"))}
				return true, true
			}
		}
	}
	if prefix == nil && lockKey == nil {
		return false, false
	}
	lockComesFirst := lockKey != nil && bytes.Compare(lockKey, prefix) < 0
	if prefix == nil || lockComesFirst {
		// The next key has only a committed lock, and no stored version.
		const noCommit, notVisible = 0, false
		r.prefix = append(r.prefix[:0], lockKey...)
		return r.setRowFromLock(mvcc.Write{}, noCommit, notVisible), true
	}
	// The next key has write records, and perhaps a committed lock as well.
	hasLock := lockKey != nil && bytes.Equal(lockKey, prefix)
	r.prefix, r.keyConsumed = append(r.prefix[:0], prefix...), true
	w, commit, visible, err := mvcc.Visible(r.v.T, r.versions())
	if r.err == nil {
		r.err = r.write.Err()
	}
	if r.err != nil {
		return false, false
	}
	if err != nil {
		if hasLock {
			r.commits = r.commits[1:]
		}
		r.row = row{err: r.corruptError("read write record", CFWrite,
			mvcc.AppendTS(bytes.Clone(r.prefix), commit), "", err)}
		r.decodeUserKey()
		return true, true
	}
	if hasLock {
		return r.setRowFromLock(w, commit, visible), true
	}
	if !visible {
		return false, true
	}
	r.row = row{commit: commit, start: w.StartTS, value: w.ShortValue,
		inDefaultCF: w.NeedsDefault()}
	r.decodeUserKey()
	return true, true
}

// setRowFromLock consumes the next committed lock. The arguments are the result of mvcc.Visible for
// the stored versions of its key. The newer of the two decides: if that is a visible Put,
// setRowFromLock sets the row, and returns true.
func (r *Rows) setRowFromLock(w mvcc.Write, commit mvcc.TS, visible bool) bool {
	lockWrite, lockCommit, _ := r.commits[0].Visible()
	r.commits = r.commits[1:]
	if lockCommit > commit {
		w, commit, visible = lockWrite, lockCommit, lockWrite.Type == mvcc.WritePut
	}
	if !visible {
		return false
	}
	r.row = row{commit: commit, start: w.StartTS, value: w.ShortValue,
		inDefaultCF: w.NeedsDefault()}
	r.decodeUserKey()
	return true
}

// decodeUserKey sets the user key of the current row. If the key does not decode, the row gets an
// error.
func (r *Rows) decodeUserKey() {
	u, err := mvcc.UserKey(r.prefix)
	if err != nil && r.row.err == nil {
		r.row.err = r.corruptError("read key", CFWrite, r.prefix, "", err)
	}
	r.row.user = u
}

// nearVersions is how many versions are skipped one by one. After that a seek is cheaper.
const nearVersions = 1

// skipVersions moves past the key whose versions were read last. It reports whether the iterator is
// still inside the segment.
func (r *Rows) skipVersions(it *rocks.Stream, s segment) bool {
	ok := it.Valid()
	for n := 0; ok && r.keyConsumed && mvcc.IsVersion(it.User(), r.prefix); n++ {
		if n < nearVersions {
			ok = it.Next()
		} else {
			// Timestamp 0 sorts last. The extra byte makes target the first key after all versions.
			r.target = append(mvcc.AppendTS(append(r.target[:0], r.prefix...), 0), 0)
			ok = it.SeekGE(r.target)
		}
	}
	r.keyConsumed = false
	return ok && bytes.Compare(it.User(), s.End) < 0
}

// versions returns a function for mvcc.Visible, which returns the records of the current key from T
// down. The iterator stays on the last returned record.
func (r *Rows) versions() func() (mvcc.TS, []byte, bool) {
	first := true
	return func() (mvcc.TS, []byte, bool) {
		if !first {
			if ok := r.write.Next(); !ok {
				return 0, nil, false
			}
		}
		first = false
		ok := r.skipNewer(r.write)
		if !ok {
			return 0, nil, false
		}
		_, ts, ok := mvcc.SplitKey(r.write.User())
		if !ok {
			return 0, nil, false
		}
		value, err := r.v.Store.Value(CFWrite, r.write.Kind(), r.write.User(), r.write.Value())
		if err != nil {
			r.err = err
			return 0, nil, false
		}
		return ts, value, true
	}
}

// skipNewer moves a valid iterator past the versions of the current key that are newer than T.
// It returns false if the key has no further version.
func (r *Rows) skipNewer(it *rocks.Stream) bool {
	ok := true
	for n := 0; ok && mvcc.IsVersion(it.User(), r.prefix); n++ {
		if _, ts, split := mvcc.SplitKey(it.User()); split && ts <= r.v.T {
			return true
		}
		if n < nearVersions {
			ok = it.Next()
		} else {
			r.target = mvcc.AppendTS(append(r.target[:0], r.prefix...), r.v.T)
			ok = it.SeekGE(r.target)
		}
	}
	return false
}

// corruptError returns the error for a bad record, with the command that shows its key.
func (r *Rows) corruptError(op, cf string, key []byte, reason string, err error) error {
	next := hint.Say("look at the key with: `mvcc --db-key %s %D`", humanize.Hex(key),
		r.v.Store.Layout.Dir)
	return &errs.Error{Class: errs.ErrCorrupt, Op: op, Path: r.v.Store.Layout.KVDir, CF: cf,
		Key: bytes.Clone(key), Reason: reason, Err: err, Advice: next}
}

// UserKey returns the raw user key of the row. It is valid until the next call of Next. If Value
// returns an error, UserKey may be the database key without its first byte.
func (r *Rows) UserKey() []byte { return r.row.user }

// CommitTS returns the commit timestamp of the row, or the timestamp of API V2 raw data. It is 0
// for raw data without versions.
func (r *Rows) CommitTS() mvcc.TS { return r.row.commit }

// StartTS returns the start timestamp of the row's transaction; 0 for raw data.
func (r *Rows) StartTS() mvcc.TS { return r.row.start }

// Expire returns when a raw pair expires, in seconds since 1970; 0 means never.
func (r *Rows) Expire() uint64 { return r.row.expire }

// Value reads the row's value. It is valid until the next call of Next. An error of class
// errs.ErrCorrupt means that only this row cannot be read; the error says what to do next. Next
// continues with the following row.
func (r *Rows) Value() ([]byte, error) {
	if r.row.err != nil || !r.row.inDefaultCF {
		return r.row.value, r.row.err
	}
	r.target = mvcc.AppendTS(append(r.target[:0], r.prefix...), r.row.start)
	key := r.target
	v, found, err := r.values.Get(key)
	if !found && err == nil {
		return nil, r.corruptError("read value", CFDefault, key,
			fmt.Sprintf("the value of the version committed at %s is missing", r.row.commit), nil)
	}
	// Add advice to damage that has none yet.
	if errors.Is(err, errs.ErrCorrupt) && errs.Advice(err) == nil {
		err = r.corruptError("read value", CFDefault, key, "", err)
	}
	return v, err
}

// Err returns the error that ended the iteration early: class errs.ErrInterrupted, errs.ErrIO or
// errs.ErrCorrupt.
func (r *Rows) Err() error { return r.err }

// Close closes the iterators.
func (r *Rows) Close() error {
	var err error
	for _, it := range []*rocks.Stream{r.write, r.pairs} {
		if it != nil {
			err = errors.Join(err, it.Close())
		}
	}
	if r.values != nil {
		err = errors.Join(err, r.values.Close())
	}
	if r.moreCommits != nil {
		err = errors.Join(err, r.moreCommits.close())
	}
	return err
}
