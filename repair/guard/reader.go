package guard

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// reader reads the rows of one range, forward only. A record that cannot be read is no row.
type reader struct {
	q         plan.RowQuery
	in        plan.RowRange
	unchecked []plan.Span // the rows for which it looks whether long values are there
	log       scan.LogOverlay
	cursor    *scan.Cursor
	err       error
}

func newReader(ctx context.Context, s *scan.Store, q plan.RowQuery, in plan.RowRange) *reader {
	r := &reader{q: q, in: in, unchecked: s.Unchecked()}
	keys := scan.Selection{Log: &r.log, SkipDamage: true}
	keys.Lower, keys.Upper = scan.Bounds(in.Span)
	switch {
	case in.Raw && q.Raw.Unversioned():
		keys.Raw, keys.OnlyStray = scan.RawV1, q.Raw == plan.RawStray
	case in.Raw:
		keys.Raw, keys.Lower = scan.RawV2, scan.MaxKey(keys.Lower, []byte{mvcc.DataPrefix, 'r'})
		keys.Upper = scan.MinKey(keys.Upper, []byte{mvcc.DataPrefix, 'r' + 1})
	}
	if in.Last > in.Applied {
		r.log = scan.LogOverlay{Spans: []plan.Span{in.Span}, History: true,
			Keep: func(q raftstate.Request) bool { return in.Raw == (q.CF == scan.CFDefault) }}
		region, _ := s.Region(in.RegionID)
		r.note(raftlog.Readable(s.Raft, in.RegionID, r.log.Begin(region, in.Applied),
			raftlog.After(in.Last), func(error) {}, func(e raftstate.Entry) error {
				r.log.Add(e)
				return nil
			}))
	}
	r.cursor = s.NewCursor(ctx, keys)
	return r
}

func (r *reader) note(err error) {
	if r.err == nil && !base.Unreadable(err) {
		r.err = err
	}
}

func (r *reader) close() error { return cmp.Or(r.err, r.cursor.Close()) }

// rows yields the rows of a part of the range. The key and the versions of a row are valid until
// the next one.
func (r *reader) rows(part plan.Span) iter.Seq[*plan.Row] {
	return func(yield func(*plan.Row) bool) {
		var x plan.Row
		for row := range r.cursor.Rows(scan.Bounds(part)) {
			x.Key, x.Versions, x.Locks = row.Key[1:], x.Versions[:0], nil
			r.addStored(&x, row)
			r.addLogged(&x, row)
			r.addLocks(&x, row)
			if r.err != nil || len(x.Versions)+len(x.Locks) > 0 && !yield(&x) {
				return
			}
		}
	}
}

// version decodes a record; ok is false if the query does not select it. long tells whether its
// value is in the default column family.
func (r *reader) version(row *scan.Row, rec scan.Record) (v plan.RowVersion, long, ok bool) {
	v = plan.RowVersion{Commit: rec.TS, Logged: rec.Logged}
	switch {
	case r.in.Raw && r.q.Raw.Unversioned():
		return v, false, true
	case !rec.Stamped || rec.TS > r.q.Until:
		return v, false, false
	case r.in.Raw:
		_, _, v.Deleted, _ = mvcc.ParseRawV2(rec.Value)
		return v, false, mvcc.IsRawV2Prefix(row.Key)
	}
	w, err := mvcc.PeekWrite(rec.Value)
	v.Start, v.Deleted = w.StartTS, w.Type == mvcc.WriteDelete
	return v, w.NeedsDefault(), err == nil && (w.Type == mvcc.WritePut || v.Deleted ||
		r.q.Primaries && w.Type == mvcc.WriteLock)
}

// addStored adds the versions that the data has.
func (r *reader) addStored(x *plan.Row, row *scan.Row) {
	obsolete := false // no reader gets the versions that follow
	for _, rec := range row.Versions {
		v, long, ok := r.version(row, rec)
		if !ok || rec.Logged {
			continue
		}
		if long && !obsolete && plan.HasKey(r.unchecked, x.Key) {
			found, err := r.cursor.HasValue(v.Start)
			v.NoValue = !found
			r.note(err)
		}
		x.Versions = append(x.Versions, v)
		if obsolete = r.in.Raw || v.Commit <= r.q.SafePoint; obsolete && !r.in.History {
			return
		}
	}
}

// addLogged adds the versions that the log entries write.
func (r *reader) addLogged(x *plan.Row, row *scan.Row) {
	for _, rec := range row.Versions {
		if !rec.Logged {
			continue
		}
		v, _, ok := r.version(row, rec)
		i, there := slices.BinarySearchFunc(x.Versions, v.Commit,
			func(v plan.RowVersion, ts mvcc.TS) int { return cmp.Compare(ts, v.Commit) })
		if ok && there {
			x.Versions[i].NoValue = false
		} else if ok {
			x.Versions = slices.Insert(x.Versions, i, v)
		}
	}
}

// addLocks adds the prewrites in the data and in the log entries, once for each transaction.
func (r *reader) addLocks(x *plan.Row, row *scan.Row) {
	for _, rec := range row.Locks {
		l, err := mvcc.ParseLock(rec.Value)
		writes := l.Type == mvcc.LockPut || l.Type == mvcc.LockDelete
		if err == nil && l.StartTS <= r.q.Until && (writes || r.q.Primaries && !l.Pessimistic()) &&
			!locks(x, l.StartTS) {
			x.Locks = append(x.Locks, plan.RowLock{Start: l.StartTS, Async: l.AsyncCommit,
				Primary: bytes.Clone(l.Primary)})
		}
	}
}

// locks tells whether a transaction has prewritten a row.
func locks(x *plan.Row, start mvcc.TS) bool {
	return slices.ContainsFunc(x.Locks, func(l plan.RowLock) bool { return l.Start == start })
}
