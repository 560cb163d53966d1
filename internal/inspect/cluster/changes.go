package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// ChangeQuery asks for the rows whose values differ between From and T.
type ChangeQuery struct {
	Query
	From mvcc.TS
	// Strict makes a value that cannot be read an error. Otherwise, the value counts as empty,
	// and is among the Faults of its store.
	Strict bool
}

// Changes calls fn for the rows of the spans that differ between an earlier snapshot of the cluster
// and s. A new row has was == nil, and a deleted row now == nil. Only Key and Value are set. The
// stores compare the rows, so only the changes travel. strict is ChangeQuery.Strict.
func (s *Snapshot) Changes(ctx context.Context, from *Snapshot, spans []Span, strict bool,
	fn func(was, now *Row) error) error {
	request := func(ctx context.Context, m *Member, spans []Span, w io.Writer) error {
		return askChanges.Copy(ctx, m, ChangeQuery{Query{s.T, spans}, from.T, strict}, w)
	}
	// A changed row arrives as two records: kindOld with its earlier value, and then kindPut.
	var old Row
	hasOld := false
	return readAll(ctx, s.chunks(bestLayer, spans...), request, func(kind byte, r *Row) error {
		switch {
		case kind == kindOld:
			old.Value, hasOld = append(old.Value[:0], r.Value...), true
			return nil
		case kind == kindDelete:
			return fn(r, nil)
		case hasOld:
			old.Key, hasOld = r.Key, false
			return fn(&old, r)
		default:
			return fn(nil, r)
		}
	})
}

// writeChanges writes the rows of each span that have changed. A deleted row comes with its earlier
// value.
func (l *Local) writeChanges(ctx context.Context, q ChangeQuery, w io.Writer) error {
	ph := progress.Begin(l.store.FS, "comparing rows").Needs(progress.Bytes, 0, "")
	defer ph.End()
	out := NewEncoder(w)
	for _, s := range q.Spans {
		if err := l.writeSpanChanges(ctx, q, s, ph.Meter, out); err != nil {
			return err
		}
	}
	return out.Flush()
}

// rowsAtTime iterates over the rows at one of the two times of a ChangeQuery. Row is the current
// row.
type rowsAtTime struct {
	Row
	rows *scan.Rows
	// more tells that Row is valid. next clears it at the end.
	more   bool
	strict bool
	// unread counts the values that cannot be read.
	unread *atomic.Int64
}

func (s *rowsAtTime) next() (err error) {
	if s.more = s.rows.Next(); !s.more {
		return s.rows.Err()
	}
	s.Key = s.rows.UserKey()
	if s.Value, err = s.rows.Value(); errs.Unreadable(err) && !s.strict {
		s.unread.Add(1)
		return nil
	}
	return err
}

// writeSpanChanges merges the rows of one span at q.From and at q.T, and writes those that differ.
// A changed row takes two records: kindOld, then kindPut.
func (l *Local) writeSpanChanges(ctx context.Context, q ChangeQuery, s Span, m *scan.Meter,
	out Encoder) (err error) {
	var views [2]*scan.View
	for i, t := range []mvcc.TS{q.From, q.T} {
		if views[i], err = l.View(t); err != nil {
			return err
		}
	}
	written, err := views[1].SliceOfChanges(ctx, views[0], s.Start, s.End, m)
	if err != nil {
		return err
	}
	var sides [2]rowsAtTime
	for i, v := range views {
		var rows *scan.Rows
		if rows, err = v.SliceRows([]scan.Slice{written}); err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, rows.Close()) }()
		rows.Watch(ctx, nil)
		sides[i] = rowsAtTime{rows: rows, strict: q.Strict, unread: &l.unreadValues}
		if err := sides[i].next(); err != nil {
			return err
		}
	}
	was, now := &sides[0], &sides[1]
	for was.more || now.more {
		if err := writeNextChange(was, now, out); err != nil {
			return err
		}
	}
	return out.EndSpan()
}

// writeNextChange takes the smallest key that is left, writes its row if that differs, and advances
// the sides that have the key.
func writeNextChange(was, now *rowsAtTime, out Encoder) error {
	order := bytes.Compare(was.Key, now.Key)
	// A side that has ended sorts last.
	if !now.more {
		order = -1
	} else if !was.more {
		order = 1
	}
	switch {
	case order < 0: // the row was deleted
		return errors.Join(out.writeRecord(kindDelete, &was.Row), was.next())
	case order > 0: // the row was added
		return errors.Join(out.writeRecord(kindPut, &now.Row), now.next())
	case !bytes.Equal(was.Value, now.Value):
		_ = out.writeRecord(kindOld, &Row{Value: was.Value}) // the next write repeats an error
		return errors.Join(out.writeRecord(kindPut, &now.Row), was.next(), now.next())
	}
	return errors.Join(was.next(), now.next())
}
