// Package rowrestore moves rows between the replicas of a region if no replica is intact. The store
// of the kept replica computes checksums of its rows. The other stores send their rows where the
// checksums differ. The kept replica then takes the records that it lacks.
package rowrestore

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// row has the records of one user key in one replica.
type row struct {
	key []byte // database key without a timestamp
	// writes are the write records, the newest first. put keeps that order.
	writes []version
	lock   []byte // nil: none
	// values has the records of the default column family that are in memory, as from a raft log,
	// by start_ts. The method value reads the others from the store.
	values map[mvcc.TS][]byte
}

// version is a record of the write column family. A hot row has very many, so it keeps only those
// fields of mvcc.Write that a join needs.
type version struct {
	ts  mvcc.TS
	raw []byte

	StartTS                                       mvcc.TS
	Type                                          byte
	OverlappedRollback, hasLongValue, isProtected bool
}

func newVersion(ts mvcc.TS, raw []byte, w mvcc.Write) version {
	return version{ts, raw, w.StartTS, w.Type, w.OverlappedRollback, w.NeedsDefault(),
		w.Protected()}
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

// parseLock returns the lock of a row; false if it has none, or a shared one.
func (x *row) parseLock() (mvcc.Lock, bool) {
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
	x.writes[i] = newVersion(ts, raw, w)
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

// openCursor returns a cursor for the rows that a store has in a span. If log is not nil, the
// cursor also shows the records of these unapplied entries.
func openCursor(s *scan.Store, data keyrange.Span, log *scan.LogOverlay) *scan.Cursor {
	lower, upper := scan.Bounds(data)
	return s.NewCursor(context.Background(), scan.Selection{Lower: lower, Upper: upper, Log: log})
}

// rowsIn yields copies of the rows of a span. If log is not nil, each row also gets the values that
// the unapplied entries write for it. rowsIn skips malformed keys.
func rowsIn(c *scan.Cursor, span keyrange.Span, log *scan.LogOverlay) iter.Seq[*row] {
	return func(yield func(*row) bool) {
		for from := range c.Rows(scan.Bounds(span)) {
			x, isRow := newRow(from.Key), from.Lock() != nil
			x.lock = bytes.Clone(from.Lock())
			for v := range c.Versions {
				if v.Stamped { // the key ends with a timestamp
					x.put(v.TS, bytes.Clone(v.Value))
					isRow = true
				}
			}
			if log != nil {
				x.takeValues(log)
			}
			if c.Err() != nil || isRow && !yield(x) {
				return
			}
		}
	}
}

// takeValues adds the values that log entries have for the versions and the lock.
func (x *row) takeValues(log *scan.LogOverlay) {
	take := func(start mvcc.TS) {
		if v, ok := log.Value(mvcc.AppendTS(x.key, start)); ok {
			x.setValue(start, v)
		}
	}
	for _, v := range x.writes {
		take(v.StartTS)
	}
	if l, ok := x.parseLock(); ok {
		take(l.StartTS)
	}
}

// value returns the row's record in the default column family for a start_ts. It looks in x.values,
// and then in s unless s is nil. The result is nil if the value is missing or unreadable.
func (x *row) value(s *scan.Store, start mvcc.TS) ([]byte, error) {
	if v, ok := x.values[start]; ok || s == nil {
		return v, nil
	}
	key := mvcc.AppendTS(x.key, start)
	v, kind, ok, err := s.DB.CF(scan.CFDefault).Get(key)
	if err != nil {
		return nil, errs.IgnoreUnreadable(err)
	}
	if !ok {
		return nil, nil
	}
	// With Titan, v may only point into a blob file.
	v, err = s.Value(scan.CFDefault, kind, key, v)
	if err != nil {
		return nil, errs.IgnoreUnreadable(err)
	}
	return append([]byte{}, v...), nil // not nil, even if the value is empty
}

// readUnapplied returns the records that the readable unapplied entries of a region write in the
// given spans. That includes entries which TiKV will never apply, as after a hole in the log or a
// merge that cannot finish. Their commit records still show which commits clients were told of.
//
// It ignores the entries whose indexes are in q.Void. After the store's own log, it reads
// q.Entries, which continue that log.
func readUnapplied(s *scan.Store, r scan.Region, spans []keyrange.Span,
	q report.DiffQuery) (*scan.LogOverlay,
	error) {
	raft, err := s.RaftStateOf(r.ID)
	if errs.Unreadable(err) { // as in the report, the replica then has no log
		s.Met(err)
		err = nil
	}
	if err != nil || r.Apply == nil {
		return nil, err
	}
	// Ignore deletions, except those of locks. The other replica may still need a version that an
	// entry deletes.
	log := &scan.LogOverlay{Spans: keyrange.Union(spans), Keep: func(q raftstate.Request) bool {
		return q.Op == raftstate.OpPut || q.CF == scan.CFLock
	}}
	first := log.Begin(r, r.Apply.AppliedIndex)
	if raft != nil {
		last := raftstate.Derive(raft, r.Apply).Last
		err = raftlog.Readable(s.Raft, r.ID, first, raftlog.After(last), s.Met,
			func(e raftstate.Entry) error {
				if slices.ContainsFunc(q.Void, func(v report.Indexes) bool {
					return v.First <= e.Index && e.Index <= v.Last
				}) {
					e = raftstate.Entry{Index: e.Index} // it does nothing, but is no hole
				}
				log.Add(e)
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
		log.Add(e)
	}
	return log, nil
}

func sortedRows(rows map[string]*row) []*row {
	return slices.SortedFunc(maps.Values(rows),
		func(a, b *row) int { return bytes.Compare(a.key, b.key) })
}

// SpanOf returns the span of the rows from the database key first to last, both included. The span
// has encoded keys, without the prefix 'z'. A key without that prefix leaves its side open.
func SpanOf(first, last []byte) (s keyrange.Span) {
	if border, ok := mvcc.RowBorder(first); ok {
		s.Start = bytes.Clone(border[1:])
	}
	if border, ok := mvcc.RowBorder(last); ok {
		// Nine bytes of 0xFF sort after each timestamp, which has eight.
		s.End = append(bytes.Clone(border[1:]), bytes.Repeat([]byte{0xFF}, 9)...)
	}
	return s
}
