package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file runs beside the data of one store, and answers three calls of the control host:
//   - cut divides key spans into pieces of similar size.
//   - writeRows streams the rows that a client would read at a timestamp.
//   - count counts these rows.
//
// writeRows and count both use Local.read, each with its own rowSink.

// cut divides each span into pieces with at least q.Size bytes of SSTs; the last piece may be
// smaller. It cuts only at the ends of SSTs.
//
// The sizes are estimates: all bytes of an SST count for the piece that has its last key. A Piece
// has only an upper bound, and begins where the piece before it ends.
func (l *Local) cut(_ context.Context, q CutQuery) ([][]Piece, error) {
	var ends []Piece // the last row and the size of each SST
	for _, cf := range []string{scan.CFWrite, scan.CFDefault} {
		for _, f := range l.store.DB.CF(cf).Files() {
			if at, ok := l.raw.RowBorder(f.Largest.User); ok {
				ends = append(ends, Piece{at, int64(f.Size)})
			}
		}
	}
	slices.SortFunc(ends, func(a, b Piece) int { return bytes.Compare(a.Upper, b.Upper) })
	out := make([][]Piece, len(q.Spans))
	for i, s := range q.Spans {
		at := sort.Search(len(ends), func(i int) bool {
			return bytes.Compare(ends[i].Upper, s.Start) >= 0
		})
		size := int64(0)
		for ; at < len(ends) && s.Has(ends[at].Upper); at++ {
			size += ends[at].Size
			if size >= q.Size && !bytes.Equal(ends[at].Upper, s.Start) {
				out[i] = append(out[i], Piece{ends[at].Upper, size})
				s.Start, size = ends[at].Upper, 0
			}
		}
		out[i] = append(out[i], Piece{s.End, size})
	}
	return out, nil
}

// rowSink takes the rows of spans.
type rowSink interface {
	// addDamage names a span in which damage may hide rows. It is called before addRow gets any row
	// after the start of that span.
	addDamage(Span) error
	addRow(*Row) error
	// EndSpan comes after each span.
	EndSpan() error
}

// read passes the rows of the spans to a sink. Ascending spans share their iterators.
func (l *Local) read(ctx context.Context, q Query, to rowSink) error {
	v, err := l.View(q.T)
	if err != nil {
		return err
	}
	for spans := q.Spans; len(spans) > 0; {
		n := 1
		for n < len(spans) && bytes.Compare(spans[n-1].End, spans[n].Start) <= 0 {
			n++
		}
		if err := l.readAscending(ctx, v, spans[:n], to); err != nil {
			return err
		}
		spans = spans[n:]
	}
	return nil
}

// readAscending reads sorted, disjoint spans with one iterator. The sink gets the damage and the
// end of each span, even if the span has no rows.
func (l *Local) readAscending(ctx context.Context, v *scan.View, spans []Span,
	to rowSink) (err error) {
	parts := make([]scan.Slice, len(spans))
	for i, s := range spans {
		parts[i] = v.SliceOf(s.Start, s.End)
	}
	rows, err := v.SliceRows(parts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	rows.Watch(ctx, nil)
	d := damageWatch{local: l}
	var r Row
	for at := 0; at < len(spans); {
		// Fetch the next row first, and pass it on last. On the way to the row, the iterator may
		// find a damaged block, and the sink must learn of that before it gets the row. rowSpan is
		// the index of the span with the row, or len(spans) if no row is left.
		rowSpan := len(spans)
		if rows.Next() {
			rowSpan = rows.Slice()
		} else if err := rows.Err(); err != nil {
			return err
		}
		// End the spans before that of the row; after the last row, end all that are left.
		for ; at < len(spans); at++ {
			if err := d.report(spans[at], to); err != nil {
				return err
			}
			if at == rowSpan {
				break
			}
			if err := to.EndSpan(); err != nil {
				return err
			}
			d.told = false
		}
		if at == len(spans) {
			break
		}
		r = Row{Key: rows.UserKey(), CommitTS: rows.CommitTS(), StartTS: rows.StartTS(),
			Expire: rows.Expire()}
		if r.Value, r.Err = rows.Value(); r.Err != nil && !errs.Unreadable(r.Err) {
			return r.Err
		}
		if err := to.addRow(&r); err != nil {
			return err
		}
	}
	return nil
}

// damageWatch tells a rowSink about damage that can hide rows. The iterators find damaged blocks
// while they read, so report must be called before each row.
type damageWatch struct {
	local    *Local
	gapsSeen int  // the number of gaps in the database when spans was computed
	filled   bool // spans has been computed at least once
	// spans are the damaged rows of the store. report computes them again after each new gap.
	spans []Span
	told  bool // the sink knows the damage of the current span
}

// report passes the damage within a span to a sink, unless the sink knows all of it.
func (d *damageWatch) report(s Span, to rowSink) error {
	newGaps := len(d.local.store.DB.GapsSince(d.gapsSeen))
	if newGaps > 0 || !d.filled {
		d.gapsSeen += newGaps
		d.spans = d.local.spansWithHiddenRows()
		d.filled, d.told = true, false
	}
	if d.told {
		return nil
	}
	d.told = true
	for _, damaged := range keyrange.Overlapping(d.spans, s) {
		if err := to.addDamage(damaged.Within(s)); err != nil {
			return err
		}
	}
	return nil
}

// spansWithHiddenRows returns the spans in which known damage may hide that a row exists.
func (l *Local) spansWithHiddenRows() []Span {
	spans := l.Damaged(scan.CFWrite)
	if l.raw == scan.RawNone {
		return spans
	}
	// Raw pairs are only in the default column family. With API V2, their keys begin with r.
	rawKeys := scan.SpanOf(nil, nil)
	if l.raw == scan.RawV2 {
		rawKeys = scan.RawV2Keys
	}
	for _, damaged := range l.Damaged(scan.CFDefault) {
		spans = append(spans, damaged.Within(rawKeys))
	}
	return keyrange.NonEmptyUnion(spans)
}

// writeRows writes the rows of each span.
func (l *Local) writeRows(ctx context.Context, q RowQuery, w io.Writer) error {
	to := &rowStream{Encoder: NewEncoder(w), rowsLeft: q.Limit, spansLeft: len(q.Spans)}
	err := l.read(ctx, q.Query, to)
	if errors.Is(err, errEnough) {
		err = to.endRemainingSpans()
	}
	return errors.Join(err, to.Flush())
}

// rowStream is the rowSink of writeRows: it encodes the rows for a Reader.
type rowStream struct {
	Encoder
	// rowsLeft is how many more rows RowQuery.Limit allows; 0 or less: no limit. spansLeft counts
	// the spans whose end is not written yet.
	rowsLeft, spansLeft int
}

func (s *rowStream) addDamage(damaged Span) error {
	// Lift the limit. The receiver may drop rows that follow damage, and would then have too few.
	s.rowsLeft = 0
	return s.writeRecord(kindDamage, &Row{Key: damaged.Start, Value: damaged.End})
}

func (s *rowStream) addRow(r *Row) error {
	if err := s.Encoder.WriteRow(r); err != nil {
		return err
	}
	if r.Err != nil {
		return nil // an unreadable row does not count towards the limit
	}
	if s.rowsLeft--; s.rowsLeft == 0 {
		return errEnough
	}
	return nil
}

func (s *rowStream) EndSpan() error {
	s.spansLeft--
	return s.Encoder.EndSpan()
}

// endRemainingSpans completes a stream that has reached its limit of rows.
func (s *rowStream) endRemainingSpans() error {
	for s.spansLeft > 0 {
		if err := s.EndSpan(); err != nil {
			return err
		}
	}
	return nil
}

// countSize is the size of the SSTs that one thread of Count reads at a time.
const countSize = 64 << 20

// count counts the rows of each span. It cuts the spans into pieces, counts the pieces in parallel,
// and adds up their counts.
func (l *Local) count(ctx context.Context, q Query) ([]Tally, error) {
	pieces, err := l.cut(ctx, CutQuery{q.Spans, countSize})
	if err != nil {
		return nil, err
	}
	ph := progress.Begin(l.store.FS, "counting rows").Needs(progress.Bytes, 0, "")
	defer ph.End()
	for _, p := range slices.Concat(pieces...) {
		ph.Total.Add(p.Size)
	}
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(max(1, l.threads))
	counts := make([][]counter, len(q.Spans))
	for i, s := range q.Spans {
		counts[i] = make([]counter, len(pieces[i]))
		for n, p := range pieces[i] {
			piece := Query{q.T, []Span{{Start: s.Start, End: p.Upper}}}
			s.Start = p.Upper
			g.Go(func() error {
				defer l.store.Reserve(piece.Spans, dataFamilies...)()
				err := l.read(ctx, piece, &counts[i][n])
				ph.Rows.Add(counts[i][n].Rows)
				return errors.Join(err, ph.Did(p.Size))
			})
		}
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	out := make([]Tally, len(q.Spans))
	for i := range out {
		t := &out[i]
		for _, c := range counts[i] {
			if t.Rows == 0 {
				t.First = c.First
			}
			if c.Rows > 0 {
				t.Last = c.Last
			}
			t.Rows, t.Bytes = t.Rows+c.Rows, t.Bytes+c.Bytes
			t.Unreadable += c.Unreadable
			t.Newest, t.Damaged = max(t.Newest, c.Newest), t.Damaged || c.Damaged
		}
	}
	return out, nil
}

// counter is the rowSink of Count.
type counter struct{ Tally }

func (c *counter) addDamage(Span) error { c.Damaged = true; return nil }
func (c *counter) addRow(r *Row) error  { c.Add(r); return nil }
func (c *counter) EndSpan() error       { return nil }
