package check

import (
	"bytes"
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Sums returns the sum of each of some replicas. It reads only those that the store does not
// remember from Check, Records or an earlier call.
func Sums(ctx context.Context, s *scan.Store, threads int, rule scan.SumRule,
	replicas []scan.Region, meter *scan.Meter) ([]scan.Sum, error) {
	known, out := s.Sums(), make([]scan.Sum, len(replicas))
	var unknown []scan.Region
	places := map[uint64]int{}
	for i, r := range replicas {
		var ok bool
		if out[i], ok = known.Of(r, rule); !ok {
			unknown, places[r.ID] = append(unknown, r), i
		}
	}
	if len(unknown) == 0 {
		return out, nil
	}
	mode, err := s.RawMode()
	c := surveyor(s, threads, nil)
	if base.Unreadable(err) {
		mode = c.rawMode()
	} else if err != nil {
		return nil, err
	}
	c.o.Meter, unknown = meter, (&scan.Store{Regions: unknown}).LiveRegions()
	c.sumUp(rule, unknown)
	spans, _ := spansOf(unknown)
	shards := c.shards(slices.DeleteFunc(spans, func(s checkSpan) bool { return !s.live }), mode)
	g, ctx := base.NewGroup(ctx)
	g.SetLimit(s.Threads(threads, scan.CFWrite, scan.CFDefault, scan.CFLock))
	for _, w := range shards {
		g.Go(func() error { return w.run(ctx) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	sums := sumsOf(shards)
	for _, r := range unknown {
		out[places[r.ID]] = sums[r.ID]
		known.Keep(r, rule, sums[r.ID])
	}
	return out, nil
}

// sumUp makes the shards add up the records of some regions, which are sorted by start key.
func (c *checker) sumUp(rule scan.SumRule, regions []scan.Region) {
	c.summing = &summing{rule, scan.FinderOf(regions)}
}

type summing struct {
	scan.SumRule
	regions scan.RegionFinder
}

func sumsOf(shards []*shard) map[uint64]scan.Sum {
	out := map[uint64]scan.Sum{}
	for _, w := range shards {
		for id, part := range w.sum.regions {
			sum := out[id]
			sum.Add(*part)
			out[id] = sum
		}
	}
	return out
}

// keepSums lets the store remember the sums of the first pass, for the regions that it has read to
// their end.
func (c *checker) keepSums() {
	if c.summing == nil || c.firstPass == nil {
		return
	}
	known, sums := c.s.Sums(), sumsOf(c.firstPass.shards)
	failed := slices.DeleteFunc(slices.Clone(c.firstPass.shards),
		func(w *shard) bool { return w.again == nil })
	for _, r := range c.s.Regions {
		lower, upper := r.Bounds()
		if r.Live() && !c.isPassed(r) && !slices.ContainsFunc(failed,
			func(w *shard) bool { return w.meets([]scan.Span{{Lower: lower, Upper: upper}}) }) {
			known.Keep(r, c.summing.SumRule, sums[r.ID])
		}
	}
}

// summer adds the records that a shard meets to the sums of their regions. The zero value adds
// nothing.
type summer struct {
	*summing
	regions map[uint64]*scan.Sum

	to  *scan.Sum // of the current key; nil: it has none
	end []byte    // of the region of to
	key uint64    // hash of the current key
	// hidden: the key has had a Put or a Delete at or before the safe point.
	hidden bool
}

// begin moves on to a key, which has no timestamp.
func (m *summer) begin(key []byte) {
	if m.summing == nil {
		return
	}
	if m.to == nil || bytes.Compare(key, m.end) >= 0 {
		r, ok := m.summing.regions.Find(key)
		m.to = nil
		if !ok {
			return
		}
		if m.regions == nil {
			m.regions = map[uint64]*scan.Sum{}
		}
		if m.regions[r.ID] == nil {
			m.regions[r.ID] = new(scan.Sum)
		}
		_, m.end = r.Bounds()
		m.to = m.regions[r.ID]
	}
	m.key, m.hidden = xxh3.Hash(key), false
	m.to.Keys++
}

// add adds a record of the current key to a part of the sum, which may be nil.
func (m *summer) add(part *uint64, ts mvcc.TS, record []byte) {
	if part != nil {
		*part += xxh3.HashSeed(record, m.key^uint64(ts))
	}
}

// always adds a record that no GC deletes, such as a lock. It returns the part for its values.
func (m *summer) always(ts mvcc.TS, record []byte) *uint64 {
	if m.to == nil {
		return nil
	}
	m.add(&m.to.Kept, ts, record)
	return &m.to.Kept
}

// version adds the next older version of the current key. It returns the part for its value.
func (m *summer) version(ts mvcc.TS, kind byte, record []byte) (part *uint64) {
	if m.to == nil {
		return nil
	}
	switch {
	case ts > m.SafePoint:
		part = &m.to.Kept
	case kind == mvcc.WritePut && !m.hidden:
		part, m.hidden = &m.to.Kept, true
	case kind == mvcc.WritePut || kind == mvcc.WriteDelete:
		part, m.hidden = &m.to.Garbage, true
	}
	m.add(part, ts, record)
	return part
}

// pair adds a raw pair. Each store deletes expired pairs by itself.
func (m *summer) pair(mode scan.RawMode, ts mvcc.TS, stored []byte) {
	if m.to == nil {
		return
	}
	if _, expire, deleted, err := mode.Parse(stored); err == nil &&
		(deleted || expire != 0 && expire <= m.Now) {
		if mode.Versioned() {
			m.version(ts, mvcc.WriteDelete, nil)
		}
		return
	}
	m.version(ts, mvcc.WritePut, stored)
}
