package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// ChangeQuery asks for the rows whose values differ between From and T.
type ChangeQuery struct {
	Query
	From mvcc.TS
	// Strict makes a value that cannot be read an error. Otherwise, the value counts as empty.
	Strict bool
}

// Changes calls fn for the rows of the spans that differ between an earlier snapshot of the cluster
// and s. was is nil for a new row, and now for a deleted one. Only Key and Value are set. The
// stores compare the rows, so only the changes travel. strict is ChangeQuery.Strict.
func (s *Snapshot) Changes(ctx context.Context, from *Snapshot, spans []Span, strict bool,
	fn func(was, now *Row) error) error {
	var old Row
	var was *Row
	return readAll(ctx, s.chunks(0, spans...),
		func(ctx context.Context, m *Member, spans []Span, w io.Writer) error {
			return askChanges.Copy(ctx, m, ChangeQuery{Query{s.T, spans}, from.T, strict}, w)
		}, func(kind byte, r *Row) error {
			switch kind {
			case kindOld:
				old.Value, was = append(old.Value[:0], r.Value...), &old
				return nil
			case kindDelete:
				return fn(r, nil)
			}
			old.Key = r.Key
			defer func() { was = nil }()
			return fn(was, r)
		})
}

// writeChanges writes the rows of each span that have changed. A deleted row comes with its earlier
// value.
func (l *Local) writeChanges(ctx context.Context, q ChangeQuery, w io.Writer) error {
	ph := progress.Begin(l.s.FS, "comparing rows").Needs(progress.Bytes, 0, "")
	defer ph.End()
	out := newEncoder(w)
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
}

func (s *rowsAtTime) next() (err error) {
	if s.more = s.rows.Next(); !s.more {
		return s.rows.Err()
	}
	s.Key = s.rows.UserKey()
	if s.Value, err = s.rows.Value(); base.Unreadable(err) && !s.strict {
		return nil
	}
	return err
}

// writeSpanChanges merges the rows of one span at q.From and at q.T, and writes those that differ.
// A changed row takes two records: kindOld, then kindPut.
func (l *Local) writeSpanChanges(ctx context.Context, q ChangeQuery, s Span, m *scan.Meter,
	out encoder) (err error) {
	var sides [2]rowsAtTime
	for i, t := range []mvcc.TS{q.From, q.T} {
		v, e := l.view(t)
		if e != nil {
			return e
		}
		rows, e := v.SliceRows([]scan.Slice{v.SliceOf(s.Lower, s.Upper)})
		if e != nil {
			return e
		}
		defer func() { err = cmp.Or(err, rows.Close()) }()
		rows.Watch(ctx, m)
		m = nil // the second side reads the same SSTs
		sides[i] = rowsAtTime{rows: rows, strict: q.Strict}
		if err := sides[i].next(); err != nil {
			return err
		}
	}
	for was, now := &sides[0], &sides[1]; was.more || now.more; {
		order := bytes.Compare(was.Key, now.Key)
		switch {
		case !now.more || was.more && order < 0: // the row exists only at q.From
			err = errors.Join(out.writeRecord(kindDelete, &was.Row), was.next())
		case !was.more || order > 0: // the row exists only at q.T
			err = errors.Join(out.writeRecord(kindPut, &now.Row), now.next())
		default:
			if !bytes.Equal(was.Value, now.Value) {
				_ = out.writeRecord(kindOld, &Row{Value: was.Value})
				err = out.writeRecord(kindPut, &now.Row)
			}
			err = errors.Join(err, was.next(), now.next())
		}
		if err != nil {
			return err
		}
	}
	return out.endSpan()
}
