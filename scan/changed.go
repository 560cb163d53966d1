package scan

import (
	"cmp"
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file finds recent versions without reading old SSTs.

// WritesAfter opens [lower, upper) of the write column family without the SSTs that have no record
// after a time. For later records, the stream is exact. The caller must ignore all others.
func (s *Store) WritesAfter(t mvcc.TS, lower, upper []byte) (*rocks.Stream, error) {
	old, err := s.findOldSSTs(t, lower, upper)
	if err != nil {
		return nil, err
	}
	return s.DB.CF(CFWrite).NewStreamWithout(old, lower, upper)
}

// AllWritesAfter is WritesAfter for all keys, with the records that are deleted or overwritten.
func (s *Store) AllWritesAfter(t mvcc.TS) (*rocks.Pass, error) {
	all := SpanOf(nil, nil)
	old, err := s.findOldSSTs(t, all.Start, all.End)
	if err != nil {
		return nil, err
	}
	return s.DB.CF(CFWrite).NewPassWithout(old, all.Start, all.End, nil)
}

// findOldSSTs returns the SSTs of the write column family that have no record after t.
func (s *Store) findOldSSTs(t mvcc.TS, lower, upper []byte) (map[uint64]bool, error) {
	bounds, err := s.TimeBounds(CFWrite)
	if bounds == nil { // an error that comes with bounds is about lost SSTs, which are not skipped
		return nil, err
	}
	old := map[uint64]bool{}
	for _, f := range s.DB.CF(CFWrite).Touching(lower, upper) {
		b := bounds.Of(f.Number)
		old[f.Number] = b.Trust && b.Max <= t
	}
	return old, nil
}

// SliceOfChanges returns a part of [lower, upper) outside of which v has the same rows as another
// view of the store. It reports its progress to m.
func (v *View) SliceOfChanges(ctx context.Context, other *View, lower, upper []byte,
	m *Meter) (changed Slice, _ error) {
	for _, seg := range v.segments(lower, upper) {
		if seg.raw != RawNone { // the properties of these SSTs have no times
			changed.segments = append(changed.segments, seg)
			continue
		}
		rows, err := v.findWrittenRows(ctx, other, seg.Span, m)
		if err != nil {
			return Slice{}, err
		}
		for _, span := range rows.Spans() {
			keys := SpanOf(span.Start, span.End).Within(seg.Span)
			changed.segments = append(changed.segments, segment{Span: keys})
		}
	}
	return changed, nil
}

// findWrittenRows returns the rows with a write record between the times of two views, or with a
// committed lock in one of them.
func (v *View) findWrittenRows(ctx context.Context, other *View, keys Span,
	m *Meter) (rows RowSet, err error) {
	after, until := min(v.T, other.T), max(v.T, other.T)
	in, err := v.Store.WritesAfter(after, keys.Start, keys.End)
	if err != nil {
		return rows, err
	}
	defer func() { err = cmp.Or(err, in.Close()) }()
	track := NewTrack(v.Store.DB.CF(CFWrite), keys.Start, keys.End, m)
	defer track.End()
	for n, more := 0, in.First(); more; n, more = n+1, in.Next() {
		if n%1024 == 0 {
			track.At(in.User())
			if err := errs.Interrupted(ctx); err != nil {
				return rows, err
			}
		}
		if _, ts, ok := mvcc.SplitKey(in.User()); !ok || after < ts && ts <= until {
			rows.Add(in.User(), in.User())
		}
	}
	addLock := func(user []byte, _ mvcc.Write, commit mvcc.TS) error {
		key := mvcc.DataKey(user, commit)
		rows.Add(key, key)
		return nil
	}
	err = errors.Join(in.Err(), v.EachCommit(keys.Start, keys.End, addLock),
		other.EachCommit(keys.Start, keys.End, addLock))
	return rows, err
}
