package check

import (
	"bytes"
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A scan.Sum adds up the hashes of a replica's records, so that replicas can be compared without
// sending their rows. Each store runs GC at its own pace, so a sum has two "parts". Kept is for the
// records that GC must keep, and Garbage for the Puts and Deletes that GC may delete.
//
// A shard is a worker that checks the records of some key ranges. On the way, its summer adds each
// record to the sum of its region. sumsOf then combines the results of all shards.

// Sums returns the sums of replicas, in the same order. The store caches the sums from Check,
// Records and earlier calls, so only the other replicas are read.
func Sums(ctx context.Context, s *scan.Store, threads int, rule scan.SumRule,
	replicas []scan.Region, meter *scan.Meter) ([]scan.Sum, error) {
	known, err := s.RenewSums(ctx, rule, (&scan.Store{Regions: replicas}).LiveRegions())
	if err != nil {
		return nil, err
	}
	out := make([]scan.Sum, len(replicas))
	var unknown []scan.Region
	indexOf := map[uint64]int{} // position in out, by region id
	for i, r := range replicas {
		if sum, ok := known.Of(r, rule); ok {
			out[i] = sum
		} else {
			unknown = append(unknown, r)
			indexOf[r.ID] = i
		}
	}
	if len(unknown) == 0 {
		return out, nil
	}
	// Run the usual check of the records on these replicas, only for its sums. Nobody prints the
	// problems of this checker.
	c := newSurveyChecker(s, threads, nil)
	mode, err := s.RawMode()
	if errs.Unreadable(err) {
		mode = c.detectRawMode()
	} else if err != nil {
		return nil, err
	}
	c.options.Meter = meter
	unknown = (&scan.Store{Regions: unknown}).LiveRegions() // sorts them by start key
	c.enableSums(rule, unknown)
	// spansOf also returns the spans between the replicas, which are not needed here.
	spans, _ := spansOf(unknown)
	spans = slices.DeleteFunc(spans, func(s checkSpan) bool { return !s.live })
	shards := c.splitIntoShards(spans, mode)
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(max(1, threads))
	for _, w := range shards {
		g.Go(func() error { return w.run(ctx) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	sums := sumsOf(shards)
	for _, r := range unknown {
		out[indexOf[r.ID]] = sums[r.ID]
		known.Keep(r, rule, sums[r.ID])
	}
	return out, nil
}

// enableSums makes the shards add up the records of some regions, which are sorted by start key.
func (c *checker) enableSums(rule scan.SumRule, regions []scan.Region) {
	c.summing = &summing{rule, scan.FinderOf(regions), c.store.Sums().Border()}
}

// summing says which regions get a sum, and by which rule. All shards share it.
type summing struct {
	scan.SumRule
	regions scan.RegionFinder
	border  mvcc.TS // of scan.Sums
}

// sumsOf adds up the sums of the shards, by region id. A region can span several shards.
func sumsOf(shards []*shard) map[uint64]scan.Sum {
	out := map[uint64]scan.Sum{}
	for _, w := range shards {
		for id, part := range w.sum.sums {
			sum := out[id]
			sum.Add(*part)
			sum.Kept += part.Recent // a shard keeps these two apart
			out[id] = sum
		}
	}
	return out
}

// keepSums caches in the store the sums that the first pass of Records has computed.
// It leaves out each region that overlaps a failed shard, because that sum may be incomplete.
func (c *checker) keepSums() {
	if c.summing == nil || c.firstPass == nil {
		return
	}
	known, sums := c.store.Sums(), sumsOf(c.firstPass.shards)
	failed := slices.DeleteFunc(slices.Clone(c.firstPass.shards),
		func(w *shard) bool { return w.retryReason == nil })
	for _, r := range c.store.Regions {
		// The pass has skipped the replicas that an earlier Check found clean, so it has no sums of
		// them.
		if !r.Live() || c.wasFoundClean(r) {
			continue
		}
		lower, upper := r.Bounds()
		keys := []scan.Span{{Start: lower, End: upper}}
		overlapsRegion := func(w *shard) bool { return w.overlapsAny(keys) }
		if !slices.ContainsFunc(failed, overlapsRegion) {
			known.Keep(r, c.summing.SumRule, sums[r.ID])
		}
	}
}

// summer adds the records that a shard meets to the sums of their regions. The zero value adds
// nothing.
type summer struct {
	*summing
	// sums has this shard's share of each sum, by region id. begin adds the entries.
	sums map[uint64]*scan.Sum

	// current and end are the sum and the end key of the current key's region. begin sets them.
	// While current is nil, nothing is added, and the next begin looks up the region again.
	current *scan.Sum
	end     []byte
	key     uint64 // hash of the current key
	// hidden: the key has had a Put or a Delete at or before the safe point.
	hidden bool
}

// begin moves on to a key, which has no timestamp.
func (m *summer) begin(key []byte) {
	if m.summing == nil {
		return
	}
	if m.current == nil || bytes.Compare(key, m.end) >= 0 {
		r, ok := m.summing.regions.Find(key)
		m.current = nil
		if !ok {
			return
		}
		if m.sums == nil {
			m.sums = map[uint64]*scan.Sum{}
		}
		if m.sums[r.ID] == nil {
			m.sums[r.ID] = new(scan.Sum)
		}
		_, m.end = r.Bounds()
		m.current = m.sums[r.ID]
	}
	m.key, m.hidden = xxh3.Hash(key), false
	m.current.Keys++
}

// noTimestamp is the timestamp with which a summer gets a record whose key has none.
const noTimestamp = 0

// add adds a record of the current key to a part of the sum, which may be nil.
func (m *summer) add(part *uint64, ts mvcc.TS, record []byte) {
	if part != nil {
		*part += scan.RecordHash(m.key, ts, record)
	}
}

// addLock adds the lock of the current key. It returns the part for its values.
func (m *summer) addLock(record []byte) *uint64 {
	if m.current == nil {
		return nil
	}
	m.add(&m.current.Recent, noTimestamp, record)
	return &m.current.Recent
}

// addOutOfOrder adds a record whose key may be higher than the next key, which can come from
// another column family.
func (m *summer) addOutOfOrder(key, record []byte) {
	m.begin(key)
	if m.current != nil {
		m.add(&m.current.Kept, noTimestamp, record)
	}
	m.current = nil // the next key may be in an earlier region, so begin must look it up
}

// undecodable is the kind of a write record that does not decode. No GC deletes it.
const undecodable = 0

// addVersion adds the next older write record of the current key. It returns the part to which the
// caller adds the long value of the version.
func (m *summer) addVersion(ts mvcc.TS, kind byte, record []byte) (part *uint64) {
	if m.current == nil || ts <= m.border {
		return m.addOldVersion(ts, kind, record)
	}
	m.add(&m.current.Recent, ts, record)
	return &m.current.Recent
}

// addOldVersion adds a version to Kept or to Garbage, and returns that part.
//
// For example, the safe point is 25, and a key has Puts at 30, 20 and 10. The first two are Kept,
// and the third is Garbage. Up to the safe point, a Delete is always Garbage. Rollback and Lock
// records up to the safe point are in no part, and the result is nil.
func (m *summer) addOldVersion(ts mvcc.TS, kind byte, record []byte) (part *uint64) {
	if m.current == nil {
		return nil
	}
	m.current.Newest = max(m.current.Newest, ts)
	switch {
	case ts > m.SafePoint || kind == undecodable:
		// GC deletes nothing above the safe point.
		part = &m.current.Kept
	case kind == mvcc.WritePut && !m.hidden:
		// A reader at the safe point sees this Put.
		part, m.hidden = &m.current.Kept, true
	case kind == mvcc.WritePut || kind == mvcc.WriteDelete:
		part, m.hidden = &m.current.Garbage, true
	}
	m.add(part, ts, record)
	return part
}

// addRawPair adds a raw pair. An expired pair counts as deleted, because each store deletes expired
// pairs at its own time. With API V2, a deleted pair still hides its older versions.
func (m *summer) addRawPair(mode scan.RawMode, ts mvcc.TS, stored []byte) {
	if m.current == nil {
		return
	}
	_, expire, deleted, err := mode.Parse(stored)
	expired := expire != 0 && expire <= m.Now
	switch {
	case err != nil, !deleted && !expired: // an undecodable pair counts with its stored bytes
		m.addOldVersion(ts, mvcc.WritePut, stored)
	case mode.Versioned():
		m.addOldVersion(ts, mvcc.WriteDelete, nil)
	}
}
