package guard

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// reader reads the rows of one range, forward only. It opens a column family when it is first
// needed. A record that cannot be read is no row.
type reader struct {
	s            *scan.Store
	q            plan.RowQuery
	in           plan.RowRange
	lower, upper []byte
	unchecked    []plan.Span // the rows for which it looks whether long values are there

	logged  []record // of the log entries, by key
	ingests bool
	streams map[string]*rocks.Stream
	key     []byte // of the current row
	long    []int  // its versions whose values are in the default column family
	err     error
}

// record is a version or a lock.
type record struct {
	key []byte // of the database, without a timestamp
	plan.RowVersion
	long bool // the value is in the default column family
	lock *plan.RowLock
}

func bounds(in plan.Span) (lower, upper []byte) {
	return scan.Region{State: raftstate.RegionLocalState{
		Region: raftstate.Region{StartKey: in.Start, EndKey: in.End}}}.Bounds()
}

func newReader(s *scan.Store, q plan.RowQuery, in plan.RowRange) *reader {
	r := &reader{s: s, q: q, in: in, unchecked: s.Unchecked(),
		streams: map[string]*rocks.Stream{}}
	r.lower, r.upper = bounds(in.Span)
	if in.Raw && q.Raw == plan.RawVersioned {
		r.lower = scan.MaxKey(r.lower, []byte{mvcc.DataPrefix, 'r'})
		if end := []byte{mvcc.DataPrefix, 'r' + 1}; bytes.Compare(end, r.upper) < 0 {
			r.upper = end
		}
	}
	if in.Last > in.Applied {
		r.readLog()
	}
	return r
}

func (r *reader) readLog() {
	r.note(raftlog.Readable(r.s.Raft, r.in.RegionID, r.in.Applied+1, raftlog.After(r.in.Last),
		func(error) {}, func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			if err != nil {
				return nil
			}
			for _, q := range cmd.Requests {
				r.ingests = r.ingests || q.Op == raftstate.OpIngest
				key := append([]byte{mvcc.DataPrefix}, q.Key...)
				if q.Op != raftstate.OpPut || bytes.Compare(key, r.upper) >= 0 {
					continue
				}
				if x, ok := r.decode(q.CF, key, q.Value); ok {
					x.Logged, x.long = true, false
					r.logged = append(r.logged, x)
				}
			}
			return nil
		}))
	slices.SortStableFunc(r.logged, func(a, b record) int { return bytes.Compare(a.key, b.key) })
}

func (r *reader) note(err error) {
	if r.err == nil && !base.Unreadable(err) {
		r.err = err
	}
}

func (r *reader) close() error {
	for _, v := range r.streams {
		if v != nil {
			r.note(cmp.Or(v.Err(), v.Close()))
		}
	}
	return r.err
}

// seek returns the stream of a column family at or after a key; nil if no record follows.
func (r *reader) seek(cf string, key []byte) *rocks.Stream {
	v, opened := r.streams[cf]
	if !opened && bytes.Compare(key, r.upper) < 0 {
		var err error
		if v, err = r.s.DB.CF(cf).NewStream(key, r.upper, nil); err == nil {
			v.First()
		}
		r.note(err)
		r.streams[cf] = v
	}
	if v == nil || !v.Valid() || !v.SeekGE(key) {
		return nil
	}
	return v
}

// decode returns a record; false if the query does not select it. Its key aliases key.
func (r *reader) decode(cf string, key, value []byte) (x record, ok bool) {
	switch {
	case r.in.Raw != (cf == scan.CFDefault):
		return x, false
	case r.in.Raw && r.q.Raw == plan.RawPairs:
		return record{key: key}, true
	case cf == scan.CFLock:
		l, err := mvcc.ParseLock(value)
		writes := l.Type == mvcc.LockPut || l.Type == mvcc.LockDelete
		return record{key: key, lock: &plan.RowLock{Start: l.StartTS, Async: l.AsyncCommit,
				Primary: bytes.Clone(l.Primary)}},
			err == nil && l.StartTS <= r.q.Until && (writes || r.q.Primaries && !l.Pessimistic())
	}
	if x.key, x.Commit, ok = mvcc.SplitKey(key); !ok || x.Commit > r.q.Until {
		return x, false
	}
	if r.in.Raw {
		_, _, x.Deleted, _ = mvcc.ParseRawV2(value)
		return x, mvcc.IsRawV2Prefix(x.key)
	}
	w, err := mvcc.PeekWrite(value)
	x.Start, x.Deleted, x.long = w.StartTS, w.Type == mvcc.WriteDelete, w.NeedsDefault()
	return x, err == nil && (w.Type == mvcc.WritePut || x.Deleted ||
		r.q.Primaries && w.Type == mvcc.WriteLock)
}

// cursor is on the next selected record of a column family, before a key.
type cursor struct {
	r     *reader
	cf    string
	v     *rocks.Stream // nil: at the end
	upper []byte
	record
}

func (c *cursor) settle() {
	for ; c.v != nil && c.v.Valid(); c.v.Next() {
		value := c.v.Value()
		if c.v.Kind() == ikey.KindBlobIndex {
			value = nil
		}
		if x, ok := c.r.decode(c.cf, c.v.User(), value); ok {
			if c.record = x; bytes.Compare(x.key, c.upper) < 0 {
				return
			}
			break
		}
	}
	c.v = nil
}

// rows yields the rows of a part of the range. The key and the versions of a row are valid until
// the next one.
func (r *reader) rows(ctx context.Context, part plan.Span) iter.Seq[*plan.Row] {
	return func(yield func(*plan.Row) bool) {
		lower, upper := bounds(part)
		lower = scan.MaxKey(lower, r.lower)
		data := []cursor{{cf: scan.CFWrite}, {cf: scan.CFLock}}
		if r.in.Raw {
			data = []cursor{{cf: scan.CFDefault}}
		}
		for i := range data {
			c := &data[i]
			c.r, c.v, c.upper = r, r.seek(c.cf, lower), upper
			c.settle()
		}
		for len(r.logged) > 0 && bytes.Compare(r.logged[0].key, lower) < 0 {
			r.logged = r.logged[1:]
		}
		var x plan.Row
		for n := 0; r.err == nil; n++ {
			if n%4096 == 0 {
				r.note(context.Cause(ctx))
			}
			next := upper
			if len(r.logged) > 0 && bytes.Compare(r.logged[0].key, next) < 0 {
				next = r.logged[0].key
			}
			for i := range data {
				if c := &data[i]; c.v != nil && bytes.Compare(c.key, next) < 0 {
					next = c.key
				}
			}
			if bytes.Equal(next, upper) {
				return
			}
			r.key = append(r.key[:0], next...)
			if r.read(&x, data); !yield(&x) {
				return
			}
		}
	}
}

// read takes all records of the row r.key.
func (r *reader) read(x *plan.Row, data []cursor) {
	x.Key, x.Versions, x.Locks, r.long = r.key[1:], x.Versions[:0], nil, r.long[:0]
	obsolete := false // no reader gets the versions that follow
	for i := range data {
		for c := &data[i]; c.v != nil && bytes.Equal(c.key, r.key); c.settle() {
			if c.lock != nil {
				x.Locks = append(x.Locks, *c.lock)
			} else if !obsolete || r.in.History {
				if c.long && !obsolete && plan.HasKey(r.unchecked, x.Key) {
					r.long = append(r.long, len(x.Versions))
				}
				x.Versions = append(x.Versions, c.RowVersion)
				obsolete = r.in.Raw || c.Commit <= r.q.SafePoint
			}
			c.v.Next()
		}
	}
	slices.SortFunc(r.long, func(a, b int) int { // in the order of their values
		return cmp.Compare(x.Versions[b].Start, x.Versions[a].Start)
	})
	for _, i := range r.long {
		key := mvcc.AppendTS(r.key, x.Versions[i].Start)
		v := r.seek(scan.CFDefault, key)
		x.Versions[i].NoValue = v == nil || !bytes.Equal(v.User(), key)
	}
	for ; len(r.logged) > 0 && bytes.Equal(r.logged[0].key, r.key); r.logged = r.logged[1:] {
		if l := r.logged[0]; l.lock == nil {
			i, there := slices.BinarySearchFunc(x.Versions, l.Commit,
				func(v plan.RowVersion, ts mvcc.TS) int { return cmp.Compare(ts, v.Commit) })
			if there {
				x.Versions[i].NoValue = false
			} else {
				x.Versions = slices.Insert(x.Versions, i, l.RowVersion)
			}
		} else if !locks(x, l.lock.Start) {
			x.Locks = append(x.Locks, *l.lock)
		}
	}
}

// locks tells whether a transaction has prewritten a row.
func locks(x *plan.Row, start mvcc.TS) bool {
	return slices.ContainsFunc(x.Locks, func(l plan.RowLock) bool { return l.Start == start })
}
