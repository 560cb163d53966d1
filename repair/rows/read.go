// Package rows moves rows between the copies of a region if no copy is whole. The store of the kept
// copy sums up its rows. The other stores send theirs where the sums differ. The kept copy takes
// what it lacks.
package rows

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// row has the records of one user key in one copy.
type row struct {
	key    []byte // database key without a timestamp
	writes []version
	lock   []byte // nil: none
	// unlocked: an unapplied log entry has deleted the lock.
	unlocked bool
	// values are those that do not have to be read from the store, by start_ts.
	values map[mvcc.TS][]byte
}

// version is a record of the write column family.
type version struct {
	ts  mvcc.TS
	raw []byte
	mvcc.Write
}

// changesRow tells whether a version is a Put or a Delete.
func (v version) changesRow() bool { return v.Type == mvcc.WritePut || v.Type == mvcc.WriteDelete }

// at returns the version with a commit_ts.
func (x *row) at(ts mvcc.TS) (version, bool) {
	i, found := x.search(ts)
	if !found {
		return version{}, false
	}
	return x.writes[i], true
}

func (x *row) search(ts mvcc.TS) (int, bool) {
	return slices.BinarySearchFunc(x.writes, ts, func(v version, ts mvcc.TS) int {
		return cmp.Compare(ts, v.ts)
	})
}

// holder returns the lock of a row; false if it has none, or a shared one.
func (x *row) holder() (mvcc.Lock, bool) {
	if x.lock == nil {
		return mvcc.Lock{}, false
	}
	l, err := mvcc.ParseLock(x.lock)
	return l, err == nil
}

// newRow returns an empty row. Appending to its key makes a copy.
func newRow(key []byte) *row { return &row{key: slices.Clip(bytes.Clone(key))} }

// put adds a version, or replaces the one with the same commit_ts. Versions are sorted, the newest
// first. It ignores a record that does not decode.
func (x *row) put(ts mvcc.TS, raw []byte) {
	w, err := mvcc.ParseWrite(raw)
	if err != nil {
		return
	}
	i, found := x.search(ts)
	if !found {
		x.writes = slices.Insert(x.writes, i, version{})
	}
	x.writes[i] = version{ts, raw, w}
}

func (x *row) setValue(start mvcc.TS, value []byte) {
	if x.values == nil {
		x.values = map[mvcc.TS][]byte{}
	}
	x.values[start] = value
}

// add adds one record of a column family.
func (x *row) add(cf string, ts mvcc.TS, value []byte) {
	switch cf {
	case scan.CFWrite:
		x.put(ts, value)
	case scan.CFDefault:
		x.setValue(ts, value)
	case scan.CFLock:
		x.lock = value
	}
}

// split returns the key of the row that a record belongs to, and its timestamp.
func split(cf string, key []byte) (row []byte, ts mvcc.TS, ok bool) {
	if cf == scan.CFLock {
		return key, 0, true
	}
	return mvcc.SplitKey(key)
}

// reader reads the rows of a copy, one after the other: those in its data, and those in the
// unapplied entries of its log.
type reader struct {
	writes, locks *rocks.Stream
	log           []*row
}

// bounds returns a span as database keys.
func bounds(s plan.Span) (lower, upper []byte) {
	return scan.Region{State: raftstate.RegionLocalState{
		Region: raftstate.Region{StartKey: s.Start, EndKey: s.End}}}.Bounds()
}

func open(s *scan.Store, data plan.Span, log []*row) (r *reader, err error) {
	r = &reader{log: log}
	lower, upper := bounds(data)
	if r.writes, err = s.DB.CF(scan.CFWrite).NewStream(lower, upper, nil); err != nil {
		return nil, err
	}
	if r.locks, err = s.DB.CF(scan.CFLock).NewStream(lower, upper, nil); err != nil {
		r.writes.Close()
		return nil, err
	}
	r.writes.First()
	r.locks.First()
	return r, nil
}

func (r *reader) close() error { return cmp.Or(r.writes.Close(), r.locks.Close()) }

// seek goes forward to the first row at or behind a key.
func (r *reader) seek(key []byte) {
	r.writes.SeekGE(key)
	r.locks.SeekGE(key)
	for len(r.log) > 0 && bytes.Compare(r.log[0].key, key) < 0 {
		r.log = r.log[1:]
	}
}

// next returns the next row; nil at the end.
func (r *reader) next() (*row, error) {
	var first []byte
	see := func(key []byte) {
		if first == nil || bytes.Compare(key, first) < 0 {
			first = key
		}
	}
	for ; r.writes.Valid(); r.writes.Next() {
		if key, _, ok := mvcc.SplitKey(r.writes.User()); ok {
			see(key)
			break
		}
	}
	if r.locks.Valid() {
		see(r.locks.User())
	}
	if len(r.log) > 0 {
		see(r.log[0].key)
	}
	if first == nil {
		return nil, cmp.Or(r.writes.Err(), r.locks.Err())
	}
	x := newRow(first)
	for ; r.writes.Valid(); r.writes.Next() {
		key, ts, ok := mvcc.SplitKey(r.writes.User())
		if !ok || !bytes.Equal(key, x.key) {
			break
		}
		x.put(ts, bytes.Clone(r.writes.Value()))
	}
	if r.locks.Valid() && bytes.Equal(r.locks.User(), x.key) {
		x.lock = bytes.Clone(r.locks.Value())
		r.locks.Next()
	}
	if len(r.log) > 0 && bytes.Equal(r.log[0].key, x.key) {
		later := r.log[0]
		r.log = r.log[1:]
		for _, v := range later.writes {
			x.put(v.ts, v.raw)
		}
		if x.values = later.values; later.lock != nil || later.unlocked {
			x.lock = later.lock
		}
	}
	return x, cmp.Or(r.writes.Err(), r.locks.Err())
}

// value returns the value that a transaction has written to a row; nil if the copy lacks it.
func (x *row) value(s *scan.Store, start mvcc.TS) ([]byte, error) {
	if v, ok := x.values[start]; ok || s == nil {
		return v, nil
	}
	key := mvcc.AppendTS(x.key, start)
	v, kind, ok, err := s.DB.CF(scan.CFDefault).Get(key)
	if err == nil && ok {
		v, err = s.Value(scan.CFDefault, kind, key, v)
	}
	if base.Unreadable(err) || err == nil && !ok {
		return nil, nil
	}
	return append([]byte{}, v...), err
}

// logged returns the rows that the readable unapplied entries of a log write in the given spans.
// Entries behind a hole, or behind a merge that cannot be finished, are never applied. But their
// commit records show what clients were told. The question names the entries that do not count, and
// has those that continue the log.
func logged(s *scan.Store, r scan.Region, spans []plan.Span, q plan.Question) ([]*row, error) {
	raft, err := s.RaftStateOf(r.ID)
	if err != nil || r.Apply == nil {
		return nil, err
	}
	l := logRows{spans: spans, rows: map[string]*row{},
		flashback: flashback{on: r.State.Region.IsInFlashback, next: r.Apply.AppliedIndex + 1}}
	if raft != nil {
		d := raftstate.Derive(raft, r.Apply)
		err = raftlog.Readable(s.Raft, r.ID, d.Applied+1, raftlog.After(d.Last), s.Met,
			func(e raftstate.Entry) error {
				if l.reach(e.Index); !slices.ContainsFunc(q.Void, func(v plan.Indexes) bool {
					return v.First <= e.Index && e.Index <= v.Last
				}) {
					l.add(e)
				}
				return nil
			})
	}
	if err != nil {
		return nil, err
	}
	for _, raw := range q.Entries {
		e, err := raftstate.ParseEntry(raw)
		if err != nil {
			return nil, err
		}
		l.add(e)
	}
	return sorted(l.rows), nil
}

// logRows collects the rows that log entries write in some spans.
type logRows struct {
	flashback
	spans []plan.Span
	rows  map[string]*row
}

// add takes the next entry. It ignores one that does not decode.
func (l *logRows) add(e raftstate.Entry) {
	cmd, err := raftstate.Decode(e)
	if err != nil || !l.allows(cmd) {
		return
	}
	for _, q := range cmd.Requests {
		if q.Op != raftstate.OpPut && q.Op != raftstate.OpDelete {
			continue
		}
		key, ts, ok := split(q.CF, append([]byte{mvcc.DataPrefix}, q.Key...))
		if !ok || !slices.ContainsFunc(l.spans, func(s plan.Span) bool { return within(s, key) }) {
			continue
		}
		x := l.rows[string(key)]
		if x == nil {
			x = newRow(key)
			l.rows[string(key)] = x
		}
		if q.Op == raftstate.OpPut {
			x.add(q.CF, ts, bytes.Clone(q.Value))
		} else if q.CF == scan.CFLock {
			x.lock, x.unlocked = nil, true
		}
	}
}

// flashback follows the state of a region's flashback through its log.
//
// Source: tikv/tikv v8.5.7 components/raftstore/src/store/util.rs (check_flashback_state).
type flashback struct {
	on   bool
	next uint64 // index
}

// reach goes on to an entry. Entries that cannot be read may have ended the flashback.
func (f *flashback) reach(index uint64) { f.on, f.next = f.on && index == f.next, index+1 }

// allows takes a command, and tells whether TiKV applies its writes. During a flashback it applies
// only those of the flashback itself.
func (f *flashback) allows(c raftstate.Command) bool {
	if c.Admin != nil {
		f.on = c.Admin.Type == raftstate.AdminPrepareFlashback ||
			f.on && c.Admin.Type != raftstate.AdminFinishFlashback
	}
	return !f.on || c.OfFlashback()
}

func sorted(rows map[string]*row) []*row {
	out := make([]*row, 0, len(rows))
	for _, x := range rows {
		out = append(out, x)
	}
	slices.SortFunc(out, func(a, b *row) int { return bytes.Compare(a.key, b.key) })
	return out
}

// SpanOf returns the rows that have records from first to last, both included, as database keys.
func SpanOf(first, last []byte) (s plan.Span) {
	if border, ok := mvcc.RowBorder(first); ok {
		s.Start = bytes.Clone(border[1:])
	}
	if border, ok := mvcc.RowBorder(last); ok {
		s.End = append(bytes.Clone(border[1:]), bytes.Repeat([]byte{0xFF}, 9)...) // all timestamps
	}
	return s
}

// within tells whether a span has a row.
func within(s plan.Span, key []byte) bool {
	lower, upper := bounds(s)
	return bytes.Compare(lower, key) <= 0 && bytes.Compare(key, upper) < 0
}
