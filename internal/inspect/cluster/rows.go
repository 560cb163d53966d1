package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file reads and counts the rows of a Snapshot. Each range is read from its best replica;
// these replicas form layer 0. If a store reports damage, a patcher takes the affected rows from
// layer 1, the second best replicas, and so on.
//
// A "hole" is a damaged span for which the next layer has a replica. For example, store 1 serves
// the keys a to z, and has a damaged block from f to h. The reader gets the rows from f to h from
// store 2, and all others from store 1. The Snapshot notes the flaw Spare for the hole, because
// store 2 may be older. Without a second replica there is no hole, and the flaw is Unreadable.

// noLimit is the RowQuery.Limit that reads all rows.
const noLimit = 0

// CutQuery asks for pieces of spans whose SSTs have at least Size bytes.
type CutQuery struct {
	Spans []Span
	Size  int64
}

// Piece is a part of a span. It begins where the piece before it ends.
type Piece struct {
	Upper []byte
	Size  int64
}

// RowQuery asks for the rows that clients read.
type RowQuery struct {
	Query
	// Limit ends the stream after so many rows; 0: no limit. Rows do not count if they cannot be
	// read, or come after damage.
	Limit int
}

// Tally sums up rows.
type Tally struct {
	// Rows includes the Unreadable ones. Bytes is the size of keys and values.
	Rows, Unreadable, Bytes int64
	Newest                  mvcc.TS
	// First and Last are user keys.
	First, Last []byte
	// Damaged: the span has damaged blocks.
	Damaged bool `json:",omitempty"`
}

// Add counts the next row.
func (t *Tally) Add(r *Row) {
	if t.Rows++; t.Rows == 1 {
		t.First = bytes.Clone(r.Key)
	}
	if r.Err != nil {
		t.Unreadable++
	}
	t.Bytes, t.Newest = t.Bytes+int64(len(r.Key)+len(r.Value)), max(t.Newest, r.CommitTS)
	t.Last = append(t.Last[:0], r.Key...)
}

// Cut divides the spans into chunks whose SSTs have about size bytes, so that several threads can
// read them. It leaves out absent keys.
func (c *Cluster) Cut(ctx context.Context, size int64, spans ...Span) (out []Chunk, err error) {
	uncut := c.chunks(bestLayer, spans...)
	pieces, err := scatter(ctx, c, uncut, func(ctx context.Context, m *Member,
		spans []Span) ([][]Piece, error) {
		return askCut.Of(ctx, m, CutQuery{spans, size})
	})
	for i, k := range uncut {
		for _, p := range pieces[i] {
			k.End, k.Size = p.Upper, p.Size
			out = append(out, k)
			k.Start = p.Upper
		}
	}
	return out, err
}

// Count counts the rows of the spans beside the data. The results belong to the returned chunks.
func (s *Snapshot) Count(ctx context.Context, spans ...Span) ([]Chunk, []Tally, error) {
	chunks := s.chunks(bestLayer, spans...)
	tallies, err := scatter(ctx, s.Cluster, chunks, func(ctx context.Context, m *Member,
		spans []Span) ([]Tally, error) {
		return askCount.Of(ctx, m, Query{s.T, spans})
	})
	if err != nil {
		return nil, nil, err
	}
	// A store counts only its own rows. Count each damaged chunk again with a Reader, which takes
	// the damaged rows from other replicas.
	var again []Chunk
	var places []int
	for i, t := range tallies {
		if t.Damaged || t.Unreadable > 0 {
			again, places = append(again, chunks[i]), append(places, i)
			tallies[i] = Tally{}
		}
	}
	r := s.Read(ctx, again)
	defer r.Close()
	for _, i := range places {
		if err := r.Next(func(row *Row) error { tallies[i].Add(row); return nil }); err != nil {
			return nil, nil, err
		}
	}
	return chunks, tallies, nil
}

// Rows calls fn for the rows of a span, in key order. If limit is not 0, it ends after so many rows
// that can be read.
func (s *Snapshot) Rows(ctx context.Context, span Span, limit int, fn func(*Row) error) error {
	err := s.readLayer(ctx, bestLayer, span, limit, func(r *Row, _ *Member) error {
		if err := fn(r); err != nil {
			return err
		}
		if r.Err != nil || limit == noLimit {
			return nil
		}
		if limit--; limit == 0 {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// readLayer reads a span from the replicas of a layer.
func (s *Snapshot) readLayer(ctx context.Context, layer int, span Span, limit int,
	fn func(*Row, *Member) error) error {
	r := s.newReader(ctx, layer, s.chunks(layer, span), limit)
	defer r.Close()
	for len(r.chunks) > 0 {
		if err := r.next(fn); err != nil {
			return err
		}
	}
	return nil
}

// Reader reads the rows of chunks, with one call to each store. Only one goroutine may use it.
type Reader struct {
	s       *Snapshot
	ctx     context.Context
	layer   int
	chunks  []Chunk // those that are left
	streams streams
}

// Read starts to read chunks. The caller must close the Reader.
func (s *Snapshot) Read(ctx context.Context, chunks []Chunk) *Reader {
	return s.newReader(ctx, bestLayer, chunks, noLimit)
}

func (s *Snapshot) newReader(ctx context.Context, layer int, chunks []Chunk, limit int) *Reader {
	return &Reader{s, ctx, layer, chunks, openStreams(ctx, chunks,
		func(ctx context.Context, m *Member, spans []Span, w io.Writer) error {
			return askRows.Copy(ctx, m, RowQuery{Query{s.T, spans}, limit}, w)
		})}
}

// Close ends the calls.
func (r *Reader) Close() { r.streams.close() }

// Next calls fn for the rows of the next chunk, in key order. Rows in damaged blocks, and values
// that cannot be read, come from the next best replica if there is one.
func (r *Reader) Next(fn func(*Row) error) error {
	return r.next(func(row *Row, _ *Member) error { return fn(row) })
}

// next is Next, but also passes to fn the store from which each row comes.
func (r *Reader) next(fn func(*Row, *Member) error) error {
	k := r.chunks[0]
	r.chunks = r.chunks[1:]
	p := &patcher{Reader: r, chunk: k, out: fn}
	defer p.close()
	err := r.streams.read(k, func(kind byte, row *Row) error {
		if kind == kindDamage {
			p.addDamage(Span{Start: bytes.Clone(row.Key), End: bytes.Clone(row.Value)})
			return nil
		}
		return p.addRow(row)
	})
	if err != nil || len(p.holes) == 0 {
		return err
	}
	// Fill the holes after the last row.
	return p.fillUntil(p.holes[len(p.holes)-1].End)
}

// patcher merges the rows of one chunk with those of the next layer, where the chunk is damaged.
// The first damage starts one read of the rest of the chunk in that layer.
type patcher struct {
	*Reader
	chunk Chunk
	out   func(*Row, *Member) error
	last  []byte // the user key of the last row outside of holes
	holes []Span // damaged spans that the next layer has, sorted and disjoint
	// replacedValues covers the rows whose unreadable values addRow has taken from the next layer.
	replacedValues Flaw

	// pull and stop control the read of the next layer. They are nil until fillUntil starts it.
	pull func() (*Row, *Member, bool)
	stop func()
	// spare is the row that pull has returned last, nil at the end. spareFrom is its store.
	spare     *Row
	spareFrom *Member
	err       error // that has ended the next layer
}

// close ends the read of the next layer, and notes the replaced values as a flaw.
func (p *patcher) close() {
	if p.stop != nil {
		p.stop()
	}
	if p.replacedValues.Start != nil && p.layer == bestLayer {
		p.s.noteFlaw(p.replacedValues)
	}
}

// nextLayerRanges returns the parts of a span in the next layer.
func (p *patcher) nextLayerRanges(s Span) []servedRange {
	if p.layer+1 == len(p.s.layers) {
		return []servedRange{{Span: s}}
	}
	return keyrange.Overlapping(p.s.layers[p.layer+1], s)
}

// addDamage notes a span with damaged blocks. The parts that the next layer has become holes. In
// layer 0, it also notes the flaws: Spare for the holes, and Unreadable for the rest.
func (p *patcher) addDamage(s Span) {
	for _, other := range p.nextLayerRanges(s) {
		f := Flaw{Span: other.Within(s), Kind: Unreadable, Store: p.chunk.on.StoreID}
		if other.on != nil {
			p.holes = keyrange.NonEmptyUnion(append(p.holes, f.Span))
			f.Kind, f.Store = Spare, other.on.StoreID
		}
		// A deeper layer is also read outside of the holes, where its damage affects no result. So
		// only layer 0 notes flaws.
		if p.layer == bestLayer {
			p.s.noteFlaw(f)
		}
	}
}

// addRow passes a row of the chunk to out, after the next layer's rows in earlier holes. It drops a
// row inside a hole. It replaces a row with an unreadable value, if the next layer can read that
// row.
func (p *patcher) addRow(r *Row) error {
	from := p.chunk.on
	if len(p.holes) > 0 || r.Err != nil {
		key := keySpan(p.s.Key(r.Key))
		if Overlap(p.holes, key) {
			return nil
		}
		// Advance the next layer to this key if it may have the unreadable value, or if the rows of
		// a hole must come first.
		mayReplace := r.Err != nil && p.nextLayerRanges(key)[0].on != nil
		if mayReplace || p.hasHoleBefore(key.Start) {
			if err := p.fillUntil(key.Start); err != nil {
				return err
			}
		}
		if r.Err != nil && p.hasReadableSpare(r.Key) {
			if p.replacedValues.Start == nil {
				p.replacedValues = Flaw{Span: key, Kind: Spare, Store: p.spareFrom.StoreID}
			}
			p.replacedValues.End = key.End
			r, from = p.spare, p.spareFrom
		}
	}
	p.last = append(p.last[:0], r.Key...)
	return p.out(r, from)
}

// hasReadableSpare tells whether the next layer is at a user key, and can read its value.
func (p *patcher) hasReadableSpare(user []byte) bool {
	return p.spare != nil && p.spare.Err == nil && bytes.Equal(p.spare.Key, user)
}

// hasHoleBefore tells whether rows of a hole may have to come before a key.
func (p *patcher) hasHoleBefore(key []byte) bool {
	return len(p.holes) > 0 && bytes.Compare(p.holes[0].Start, key) < 0
}

// fillUntil moves the next layer to a database key, and passes on its rows that are in holes.
func (p *patcher) fillUntil(key []byte) error {
	// The first call starts to read the next layer, after the last row that addRow has passed on.
	if p.pull == nil {
		rest := p.chunk.Span
		if p.last != nil {
			rest.Start = p.s.Key(append(bytes.Clone(p.last), 0))
		}
		p.pull, p.stop = iter.Pull2(func(yield func(*Row, *Member) bool) {
			p.err = p.s.readLayer(p.ctx, p.layer+1, rest, noLimit, func(r *Row, m *Member) error {
				if !yield(r, m) {
					return errEnough
				}
				return nil
			})
		})
		p.spare, p.spareFrom, _ = p.pull()
	}
	for ; p.spare != nil; p.spare, p.spareFrom, _ = p.pull() {
		at := keySpan(p.s.Key(p.spare.Key))
		if bytes.Compare(at.Start, key) >= 0 {
			break
		}
		if Overlap(p.holes, at) && bytes.Compare(p.spare.Key, p.last) > 0 {
			if err := p.out(p.spare, p.spareFrom); err != nil {
				return err
			}
		}
	}
	for len(p.holes) > 0 && bytes.Compare(p.holes[0].End, key) <= 0 {
		p.holes = p.holes[1:]
	}
	return p.err
}
