package scan

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file saves a second read of rows that are known to be good. After a pass over all rows,
// Store.Checked records the "doubts": the rows that the pass could not confirm. Later steps call
// Store.Unchecked, and need to read only the doubts and the rows that have changed since.

// RowSet is a set of rows in bounded memory. If it gets many spans, it joins neighbours, so it can
// have more rows than were added. The zero value is empty.
type RowSet struct {
	spans []keyrange.Span // unsorted, and may overlap
}

// maxSpans bounds the spans of a RowSet.
const maxSpans = 1 << 12

// Add adds the rows that have database keys from first to last, both included.
func (r *RowSet) Add(first, last []byte) {
	data := []byte{mvcc.DataPrefix}
	beforeData := bytes.Compare(last, data) < 0
	afterData := len(first) > 0 && first[0] > mvcc.DataPrefix
	if beforeData || afterData {
		return
	}
	// The keys of a keyrange.Span lack the leading 'z'. A key outside of the data leaves its side
	// open.
	var s keyrange.Span
	if border, ok := mvcc.RowBorder(first); ok {
		s.Start = bytes.Clone(border[1:])
	}
	if border, ok := mvcc.RowBorder(last); ok {
		// A timestamp has 8 bytes, so 9 bytes of 0xFF sort after all versions of the row.
		afterVersions := append(bytes.Clone(border), bytes.Repeat([]byte{0xFF}, 9)...)
		afterLast := append(bytes.Clone(last), 0)
		s.End = MaxKey(afterVersions, afterLast)[1:]
	}
	r.add(s)
}

// Join adds the rows of another set.
func (r *RowSet) Join(o *RowSet) {
	for _, s := range o.spans {
		r.add(s)
	}
}

// add adds a span. At maxSpans, it joins neighbours until at most half as many are left.
func (r *RowSet) add(s keyrange.Span) {
	r.spans = append(r.spans, s)
	limit := limits.Of(maxSpans)
	if len(r.spans) < limit {
		return
	}
	all := keyrange.Union(r.spans)
	r.spans = r.spans[:0]
	for some := range slices.Chunk(all, 2*len(all)/limit+1) {
		r.spans = append(r.spans, keyrange.Span{Start: some[0].Start, End: some[len(some)-1].End})
	}
}

// Spans returns the rows as sorted and disjoint spans.
func (r *RowSet) Spans() []keyrange.Span { return keyrange.Union(r.spans) }

// rowCheck is the result of a pass over all rows. Checked creates it, and each call of Unchecked
// brings it up to date.
type rowCheck struct {
	mu sync.Mutex
	// doubts are the rows that the pass could not confirm, or that have changed since.
	doubts RowSet
	// spans caches doubts.Spans().
	spans []keyrange.Span
	// seen is the position up to which doubts includes the changes.
	seen viewPosition
}

// Checked tells the store that a pass has read all rows of its present view. Outside of doubts, all
// records decode, every version and lock has its value, and no value is in a damaged blob file.
func (s *Store) Checked(doubts RowSet) {
	s.rowCheck = &rowCheck{doubts: doubts, spans: doubts.Spans(), seen: s.viewPosition()}
}

// Unchecked returns the rows that a later step must read again, as sorted and disjoint spans. These
// are the doubts that were passed to Checked, and the rows that have changed since. If Checked was
// not called, the result is one span without bounds: all rows.
func (s *Store) Unchecked() []keyrange.Span {
	c := s.rowCheck
	if c == nil {
		return []keyrange.Span{{}}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := s.viewPosition(); now != c.seen {
		c.seen.addChanges(&c.doubts, s, anyRecord)
		c.seen, c.spans = now, c.doubts.Spans()
	}
	return c.spans
}

// viewPosition marks a moment in the life of an opened store. Its rows change in two ways: an
// overlay adds records, which raises lastSeq, or a reader finds damage, which adds to the gaps.
type viewPosition struct {
	lastSeq uint64
	gaps    int
}

func (s *Store) viewPosition() viewPosition { return viewPosition{s.DB.LastSeq, len(s.DB.Gaps())} }

// recordFilter selects records by their column family and their key.
type recordFilter func(cf string, key []byte) bool

func anyRecord(string, []byte) bool { return true }

// addChanges adds the rows to a set in which a wanted record may have changed since c.
func (c viewPosition) addChanges(rows *RowSet, s *Store, wanted recordFilter) {
	gaps := s.DB.GapsSince(c.gaps)
	if len(gaps) == 0 && c.lastSeq == s.DB.LastSeq {
		return
	}
	for _, g := range gaps {
		rows.Add(g.First, g.Last)
	}
	for _, cf := range []string{CFDefault, CFLock, CFWrite} {
		for _, chunk := range s.DB.CF(cf).Log().Chunks() {
			if err := c.addNewer(rows, cf, chunk, wanted); err != nil {
				// Count all rows as changed. The caller meets the error when it reads them.
				rows.add(keyrange.Span{})
			}
		}
	}
}

// addNewer adds the rows that overlays have changed in a chunk of the logs.
func (c viewPosition) addNewer(rows *RowSet, cf string, chunk *rocks.LogChunk,
	wanted recordFilter) error {
	if in := chunk.Ingested(); in != nil {
		if in.Meta.LargestSeq > c.lastSeq {
			rows.Add(in.Meta.Smallest.User, in.Meta.Largest.User)
		}
		return nil
	}
	for _, d := range chunk.RangeDels() {
		if d.Seq > c.lastSeq {
			rows.Add(d.Start, d.End)
		}
	}
	if !chunk.MayHaveAfter(c.lastSeq) {
		return nil
	}
	it := chunk.Iter()
	for ok := it.First(); ok; ok = it.Next() {
		if k := it.Key(); k.Seq > c.lastSeq && wanted(cf, k.User) {
			rows.Add(k.User, k.User)
		}
	}
	return cmp.Or(it.Err(), it.Close())
}
