package scan

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sort"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Version is a write record as a file holds it. Newer records or tombstones may hide it.
type Version struct {
	Key []byte // database key without the timestamp; valid during the call
	TS  mvcc.TS
	mvcc.Peeked
}

// Commits tells whether the record proves that its transaction has committed.
func (v *Version) Commits() bool { return v.Type != mvcc.WriteRollback }

// EachVersion calls fn for the write records with a timestamp in (after, until], in no order. It
// reads the write-ahead logs, and only those SSTs whose properties allow such a timestamp. It skips
// what cannot be read.
func (s *Store) EachVersion(after, until mvcc.TS, fn func(*Version)) error {
	return s.eachVersionNear([]keyrange.Span{{}}, after, until, fn)
}

// eachVersionNear is EachVersion without the records of the SSTs outside of some sorted spans.
func (s *Store) eachVersionNear(spans []keyrange.Span, after, until mvcc.TS,
	fn func(*Version)) error {
	inRange := func(v *Version) {
		if v.TS > after && v.TS <= until {
			fn(v)
		}
	}
	if err := s.EachLoggedVersion(inRange); err != nil {
		return err
	}
	bounds, err := s.TimeBounds(CFWrite)
	// An error that comes with bounds is about lost SSTs, which are skipped.
	if bounds == nil {
		return err
	}
	for _, f := range s.DB.CF(CFWrite).Files() {
		if b := bounds.Of(f.Number); b.Trust && (b.Max <= after || b.Min > until) {
			continue
		}
		near := spansNear(spans, f)
		if len(near) == 0 {
			continue
		}
		err := s.EachVersionIn(f, near, func(_ int, v *Version) { inRange(v) })
		if err != nil {
			return err
		}
	}
	return nil
}

// spansNear returns those of some sorted spans in which an SST can have records.
func spansNear(spans []keyrange.Span, f rocks.LevelFile) []keyrange.Span {
	first := sort.Search(len(spans), func(i int) bool {
		_, upper := Bounds(spans[i])
		return bytes.Compare(upper, f.Smallest.User) > 0
	})
	spans = spans[first:]
	return spans[:sort.Search(len(spans), func(i int) bool {
		lower, _ := Bounds(spans[i])
		return bytes.Compare(lower, f.Largest.User) > 0
	})]
}

// EachLoggedVersion calls fn for the write records in the write-ahead logs.
func (s *Store) EachLoggedVersion(fn func(*Version)) error {
	return s.eachRecord(s.DB.CF(CFWrite).Log().Iter(), decodeVersionsFor(fn))
}

// EachVersionIn calls fn for the write records of one SST in some spans, with the index of their
// span. If the spans are sorted, it reads no block twice. It skips what cannot be read.
func (s *Store) EachVersionIn(f rocks.LevelFile, spans []keyrange.Span,
	fn func(int, *Version)) error {
	t, done, err := s.DB.CF(CFWrite).Table(f.FileMeta)
	if errs.Unreadable(err) {
		return nil
	} else if err != nil {
		return err
	}
	b := t.NewBatches()
	for i := 0; i < len(spans) && err == nil; i++ {
		err = s.eachRecordInSpan(b, spans[i], decodeVersionsFor(func(v *Version) { fn(i, v) }))
		// After damage, the next span gets a new reader without the error.
		if errs.Unreadable(b.Err()) {
			b.Close()
			b = t.NewBatches()
		}
		err = cmp.Or(err, b.Err())
	}
	b.Close()
	return errors.Join(err, done())
}

// eachRecordInSpan calls fn for the records that b has in a span. It returns an error only if the
// run is stopped. A read error stays in b.Err.
func (s *Store) eachRecordInSpan(b *sst.Batches, span keyrange.Span,
	fn func(ikey.Key, []byte)) error {
	lower, upper := Bounds(span)
	b.Until = upper
	more := b.SeekGE(lower)
	for more {
		// The records [from, to) of the current batch are in the span.
		from := b.Search(0, lower)
		to := b.Search(from, upper)
		for k := from; k < to; k++ {
			fn(b.Key(k), b.Value(k))
		}
		if to == b.Len() {
			more = b.Next()
		} else {
			more = false
		}
		if err := progress.Stopped(s.FS); err != nil {
			return err
		}
	}
	return nil
}

// decodeVersionsFor returns a function that decodes a write record, and passes it to fn.
// That function ignores other records.
func decodeVersionsFor(fn func(*Version)) func(ikey.Key, []byte) {
	var v Version
	return func(k ikey.Key, value []byte) {
		var ok bool
		v.Key, v.TS, ok = mvcc.SplitKey(k.User)
		if !ok || k.Kind != ikey.KindPut {
			return
		}
		if err := v.Read(value); err == nil {
			fn(&v)
		}
	}
}

// recordsPerStopCheck is how many records a loop reads before it asks whether the run is stopped.
const recordsPerStopCheck = 4096

// eachRecord calls fn for all records of an iterator, and closes it.
func (s *Store) eachRecord(it ikey.Iter, fn func(k ikey.Key, value []byte)) (err error) {
	n := 0
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		fn(it.Key(), it.Value())
		n++
		if n%recordsPerStopCheck == 0 {
			err = progress.Stopped(s.FS)
		}
	}
	return errors.Join(err, it.Err(), it.Close())
}

// FindCommits returns the commit_ts of those transactions that have a commit record in (after,
// until], at any key of the store. starts are their start_ts, sorted. It reads no older SSTs.
func (s *Store) FindCommits(starts []mvcc.TS, after, until mvcc.TS) (map[mvcc.TS]mvcc.TS, error) {
	found := map[mvcc.TS]mvcc.TS{}
	if len(starts) == 0 {
		return found, nil
	}
	err := s.EachVersion(max(starts[0], after), until, func(v *Version) {
		if _, ok := slices.BinarySearch(starts, v.StartTS); ok && v.Commits() {
			found[v.StartTS] = v.TS
		}
	})
	return found, err
}

// Commits finds the commit records of the transactions that hold locks on a store. It searches
// once, at the first call, for all of them. Several goroutines may use it.
type Commits struct {
	found func() (map[mvcc.TS]mvcc.TS, error)
}

// NewCommits returns the search for commits up to until.
func NewCommits(s *Store, until mvcc.TS) *Commits {
	return &Commits{sync.OnceValues(func() (map[mvcc.TS]mvcc.TS, error) {
		starts, err := s.listStarts(until)
		if err != nil {
			return nil, err
		}
		slices.Sort(starts)
		return s.FindCommits(starts, 0, until)
	})}
}

// CommitOf returns the commit_ts of the transaction with a start_ts; 0 if none was found. It
// implements txn.Evidence.
func (c *Commits) CommitOf(start mvcc.TS) (mvcc.TS, error) {
	found, err := c.found()
	return found[start], err
}

// listStarts returns the start_ts of the prewritten locks that can have committed up to until.
func (s *Store) listStarts(until mvcc.TS) ([]mvcc.TS, error) {
	var starts []mvcc.TS
	seen := map[mvcc.TS]bool{}
	err := s.EachLock(func(at LockAt) error {
		for _, l := range at.Locks {
			if !at.Shared && !l.Pessimistic() && l.StartTS < until && !seen[l.StartTS] {
				seen[l.StartTS] = true
				starts = append(starts, l.StartTS)
			}
		}
		return nil
	})
	return starts, err
}
