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

// records reads the data column families in parallel. It checks the MVCC invariants in live
// regions, counts records outside them, and looks for keys that are neither data nor local state.
func (c *checker) records(ctx context.Context) error {
	if c.s.DB == nil {
		return nil
	}
	if c.o.Quick {
		c.skip("block checksums, raft log entries, data outside regions, MVCC invariants, Titan " +
			"values: left out by a quick check")
		return nil
	}
	if err := c.localKeys(); err != nil {
		return err
	}
	if !c.regionsRead {
		return nil
	}
	mode, err := c.s.RawMode()
	if err != nil {
		// The table that RawMode reads is damaged. The other tables and the MANIFEST are enough.
		mode = c.rawMode()
	}
	g, ctx := base.NewGroup(ctx)
	g.SetLimit(c.s.Threads(c.o.Threads, scan.CFWrite, scan.CFDefault, scan.CFLock))
	for _, w := range c.shards(c.unchecked(mode), mode) {
		g.Go(func() error { return w.runAfterTables(ctx) })
	}
	err = g.Wait()
	c.stray(&c.bare)
	return err
}

// localKeys checks the keys that are no data keys: only TiKV's own records belong there.
func (c *checker) localKeys() error {
	for _, name := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		stray := &problem.StrayKeys{CF: name}
		for _, b := range []scan.Span{{Upper: []byte{'z'}}, {Lower: []byte{'z' + 1}}} {
			v, err := c.s.DB.CF(name).NewStream(b.Lower, b.Upper, nil)
			if err != nil {
				c.fail("column family "+name, err)
				continue
			}
			for ok := v.First(); ok; ok = v.Next() {
				kind, _, _, local := raftstate.ParseLocalKey(v.User())
				if !local || name != scan.CFDefault || kind != raftstate.KeyStoreIdent &&
					kind != raftstate.KeyBootstrapRegion && kind != raftstate.KeyStoreRecoverState {
					count(stray, v.User())
				}
			}
			if err := cmp.Or(v.Err(), v.Close()); err != nil {
				c.fail("column family "+name, err)
			}
		}
		c.stray(stray)
	}
	return nil
}

// next returns the smallest user key of the three cursors, as a prefix. It reports keys that do not
// decode and skips them.
func (w *shard) next() (prefix []byte, ok bool) {
	take := func(p []byte) {
		if !ok || bytes.Compare(p, prefix) < 0 {
			prefix, ok = p, true
		}
	}
	for w.in(w.writes) {
		if p, _, txn := mvcc.SplitKey(w.writes.User()); txn {
			take(p)
			break
		}
		w.badKey(scan.CFWrite, w.writes, scan.ErrNotTxn)
		w.writes.Next()
	}
	for w.in(w.defaults) {
		if p, _, txn := mvcc.SplitKey(w.defaults.User()); txn {
			take(p)
			break
		}
		count(&w.stray, w.defaults.User())
		w.strayPair()
		w.defaults.Next()
	}
	for w.in(w.locks) {
		_, err := mvcc.UserKey(w.locks.User())
		if err == nil {
			take(w.locks.User())
			break
		}
		w.badKey(scan.CFLock, w.locks, err)
		w.locks.Next()
	}
	return prefix, ok
}

// badKey reports a record that belongs to no user key.
func (w *shard) badKey(cf string, it *rocks.Stream, err error) {
	w.sum.begin(it.User())
	w.sum.always(0, it.Value())
	w.sum.to = nil // the next key may be a lower one, of another column family
	w.badRecord(cf, it.User(), err)
}

func (w *shard) badRecord(cf string, key []byte, err error) {
	w.noteGap(cf, key, err)
	w.add(&problem.BadRecord{Store: w.c.store(), CF: cf, Key: text.Hex(key), Reason: err.Error(),
		Dir: w.c.res.Dir})
}

// versions checks all records of one user key.
//
// Write records come by commit_ts, default rows by start_ts, both newest first. The next record is
// always the newer of the two; if they are equal, the write record. Because start_ts ≤ commit_ts,
// every version comes before its row.
//
// A row that no version or lock needs is an orphan. If a needed row has not come before an older
// row or the end, it is missing. So the memory holds only transactions that overlap in time,
// however many versions the key has.
func (w *shard) versions(ctx context.Context) error {
	w.wants, w.owners, w.newest, w.supersededAt, w.tainted = w.wants[:0], w.owners[:0], true, 0,
		false
	if w.locks.Valid() && bytes.Equal(w.locks.User(), w.key) {
		w.lock()
		w.locks.Next()
		defer func() { w.held = nil }()
	}
	return w.rest(ctx)
}

// rest checks the remaining records of the key, from the current positions of the cursors.
func (w *shard) rest(ctx context.Context) error {
	for {
		inW, inD := w.writes.Valid() && mvcc.IsVersion(w.writes.User(), w.key),
			w.defaults.Valid() && mvcc.IsVersion(w.defaults.User(), w.key)
		var wts, dts mvcc.TS
		if inW {
			_, wts, _ = mvcc.SplitKey(w.writes.User())
		}
		if inD {
			_, dts, _ = mvcc.SplitKey(w.defaults.User())
		}
		switch {
		case !inW && !inD:
			w.missing(0, true)
			return nil
		case inW && (!inD || wts >= dts):
			if err := w.step(ctx, 1, w.writes.User()); err != nil {
				return err
			}
			w.write(wts)
			w.writes.Next()
		default:
			if err := w.step(ctx, 1, w.defaults.User()); err != nil {
				return err
			}
			w.row(dts)
			w.defaults.Next()
		}
	}
}

// lock checks the lock of the key.
func (w *shard) lock() {
	w.counts.Locks++
	value, ok := w.value(scan.CFLock, w.locks)
	if !ok {
		w.tainted = true
		return
	}
	sum := w.sum.always(0, value)
	locks, _, err := mvcc.ParseLocks(value)
	if err != nil {
		w.tainted = true
		w.badRecord(scan.CFLock, w.locks.User(), err)
		return
	}
	w.held = locks
	for _, l := range locks {
		if l.NeedsDefault() {
			w.wants = append(w.wants, want{start: l.StartTS, lock: true, sum: sum})
		} else {
			// A pipelined transaction may have written a value first and something else later.
			w.owners = append(w.owners, l.StartTS)
		}
	}
}

// write checks a write record.
func (w *shard) write(commit mvcc.TS) {
	w.counts.Writes++
	value, ok := w.value(scan.CFWrite, w.writes)
	if !ok {
		w.tainted = true
		return
	}
	p, err := mvcc.PeekWrite(value)
	if err != nil {
		w.tainted = true
		w.sum.always(commit, value)
		w.badRecord(scan.CFWrite, w.writes.User(), err)
		return
	}
	sum := w.sum.version(commit, p.Type, value)
	// An import writes start_ts = commit_ts (tikv/tikv components/sst_importer/src/sst_writer.rs),
	// a transaction start_ts < commit_ts.
	if p.Type == mvcc.WriteRollback && p.StartTS != commit || p.StartTS > commit {
		w.add(&problem.TimestampOrder{Store: w.c.store(), Key: w.user(),
			Type:     mvcc.TypeName(p.Type),
			CommitTS: commit, StartTS: p.StartTS})
		w.tainted = true // its row, if it has one, cannot be found in order
		w.doubt(w.key)
		if p.Type == mvcc.WritePut || p.Type == mvcc.WriteDelete {
			w.newest, w.supersededAt = false, commit
		}
		return
	}
	w.besideLock(p, commit)
	if p.NeedsDefault() {
		w.wants = append(w.wants, want{start: p.StartTS, commit: commit,
			supersededAt: w.supersededAt,
			newest:       w.newest, sum: sum})
	}
	if p.Type == mvcc.WritePut || p.Type == mvcc.WriteDelete {
		w.newest, w.supersededAt = false, commit
	}
}

// row checks a row of the default column family.
func (w *shard) row(start mvcc.TS) {
	w.counts.Values++
	var sum *uint64
	if i := slices.IndexFunc(w.wants, func(x want) bool { return x.start == start }); i >= 0 {
		sum = w.wants[i].sum
	}
	wanted := len(w.wants) // a stale lock wants the same row as its version
	w.wants = slices.DeleteFunc(w.wants, func(x want) bool { return x.start == start })
	owned := len(w.wants) < wanted || slices.Contains(w.owners, start)
	if !owned && !w.tainted {
		w.add(&problem.OrphanRow{Store: w.c.store(), Key: w.user(), StartTS: start,
			SafePoint: w.c.o.SafePoint})
	}
	w.missing(start, false)
	if value, ok := w.value(scan.CFDefault, w.defaults); ok {
		w.sum.add(sum, ^start, value)
	}
}

var errNoValue = errors.New("the value of a version or of a lock is missing")

// missing reports needed rows that do not exist: those newer than start, or all at the end of the
// key.
//
// Garbage collection deletes the row before the version (compaction_filter.rs). After a crash, a
// version that a newer Put or Delete supersedes can therefore lack its row. Nobody reads this
// version once the safe point has passed. If the safe point is known, a version that was superseded
// after it is reported as a lost value, because it can still be read.
func (w *shard) missing(start mvcc.TS, all bool) {
	w.wants = slices.DeleteFunc(w.wants, func(x want) bool {
		if !all && x.start <= start {
			return false
		}
		w.doubt(w.key)
		safe := w.c.o.SafePoint
		switch {
		case x.newest || x.lock:
			w.noteGap(scan.CFDefault, mvcc.AppendTS(bytes.Clone(w.key), x.start), errNoValue)
			w.add(&problem.LostValue{Store: w.c.store(), Key: w.user(), Lock: x.lock,
				CommitTS: x.commit, StartTS: x.start})
		case safe != 0 && x.supersededAt > safe:
			w.add(&problem.LostValue{Store: w.c.store(), Key: w.user(), CommitTS: x.commit,
				StartTS: x.start, Until: x.supersededAt, SafePoint: safe})
		default:
			w.add(&problem.MissingValue{Store: w.c.store(), Key: w.user(), CommitTS: x.commit,
				StartTS: x.start, SafePoint: safe})
		}
		return true
	})
}

// user returns the raw user key in hexadecimal, for problems.
func (w *shard) user() string {
	u, err := mvcc.UserKey(w.key)
	if err != nil {
		return text.Hex(w.key)
	}
	return text.Hex(u)
}

// value returns the value at a cursor. false: it cannot be read, and the problem was reported.
func (w *shard) value(cf string, it *rocks.Stream) ([]byte, bool) {
	if it.Kind() != ikey.KindBlobIndex {
		return it.Value(), true
	}
	passes := w.c.survey && w.passesBlob(it)
	if passes && w.sum.to == nil {
		return nil, false
	}
	v, err := w.s.Value(cf, it.Kind(), it.User(), it.Value())
	if err == nil || passes {
		return v, err == nil
	}
	w.c.badBlob.Store(true)
	if w.s.Titan == nil {
		w.c.noTitan(err)
		return nil, false
	}
	if w.reads != nil {
		w.again = err
		return nil, false
	}
	w.c.mu.Lock()
	var file *problem.DamagedFile
	if e, ok := errors.AsType[*base.Error](err); ok {
		file = w.c.paths[e.Path]
	}
	if file != nil {
		file.Values++
	}
	w.c.mu.Unlock()
	if file == nil {
		w.add(&problem.UnreadableValue{Store: w.c.store(), CF: cf, Key: text.Hex(it.User()),
			Reason: err.Error()})
	}
	return nil, false
}
