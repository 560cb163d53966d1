package compare

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file finds the keys at which the replicas of a region differ, without fetching all rows. It
// narrows them down in three rounds. Each round asks each store about all regions at once, for:
//   - Round 1: the sum of each replica, which the store may know from an earlier pass.
//   - Round 2: for the regions that differ, one hash of each bucket of keys.
//   - Round 3: the records of the buckets that differ. The replicas then vote on each such key.
//
// A tally has the replicas of one region, and collects their differences. The region is compared at
// one raft log index, "the region's index". The replicas in tally.atIndex have reached it, and must
// be equal. Those in tally.lagging have not, so only the rows that they have are compared.
//
// Garbage means the old versions that GC may delete. Each store runs GC by itself, so the hashes
// leave garbage out. Without a safe point, every old version counts as garbage, although clients
// may still read it. If the garbage differs in that case, round 3 also reads the keys that have
// any.

const (
	keysPerBucket = 16
	// bucketMemory bounds the hashes of the second round. With many regions, there are more
	// keys in a bucket.
	bucketMemory = 64 << 20
)

// job is the comparison of one Area of a region: a span, read either as transactional rows or as
// RawKV pairs. Its results go into the tally of the region.
type job struct {
	*tally
	Area
}

// jobs divides the keys of a region into the areas that rounds 2 and 3 must look at. It covers the
// keys that are in the ranges of all replicas at the region's index.
//
// If these replicas have equal sums, only the areas that a lagging replica overlaps need a look. If
// garbage is true, old versions must be compared, too, so no area is left out.
func (t *tally) jobs(garbage bool) (out []*job) {
	common := t.atIndex[0].Span() // the keys that all replicas at the index have
	agree := true                 // their sums of the records that GC must keep are equal
	keys := int64(0)              // the most keys that one of them has
	for _, p := range t.atIndex {
		keys = max(keys, p.sum.Keys)
		common = common.Within(p.Span())
		agree = agree && p.sum.Kept == t.atIndex[0].sum.Kept
	}
	// Cut at the borders of the lagging replicas. Each then has all of an area or nothing of it, so
	// that a smaller range makes no bucket differ.
	borders := [][]byte{common.Lower, common.Upper}
	for _, p := range t.lagging {
		if s := common.Within(p.Span()); !s.Empty() {
			borders = append(borders, s.Lower, s.Upper)
		}
	}
	slices.SortFunc(borders, bytes.Compare)
	for i := 1; i < len(borders) && !common.Empty(); i++ {
		s := cluster.Span{Lower: borders[i-1], Upper: borders[i]}
		// With a lagging replica, the hashes cover all records, garbage included (Exact). Its
		// newest version may be garbage on the others, and must still be equal.
		hasLagging := slices.ContainsFunc(t.lagging, func(p *replica) bool { return p.overlaps(s) })
		if agree && !hasLagging && !garbage {
			continue
		}
		a := Area{Span: s, Buckets: 1 + int(keys/keysPerBucket), Exact: hasLagging,
			Garbage: garbage && !hasLagging}
		for _, part := range t.splitByForm(a, agree) {
			out = append(out, &job{tally: t, Area: part})
		}
	}
	return slices.DeleteFunc(out, func(j *job) bool { return j.Empty() })
}

// splitByForm decides how the keys of an area are read: as transactional rows, as pairs of RawKV,
// or once in each way. It returns a copy of the area for each way. The argument is the copy for
// transactions. agree tells whether the replicas at the region's index have equal sums.
func (t *tally) splitByForm(transactions Area, agree bool) []Area {
	pairs := transactions
	pairs.Raw = t.c.cluster.Raw
	switch pairs.Raw {
	case scan.RawV1TTL: // TiKV refuses transactions then
		return []Area{pairs}
	case scan.RawV2: // its pairs have a range of their own in the default column family
		pairs.Span = pairs.Within(cluster.Span{Lower: []byte{mvcc.DataPrefix, 'r'},
			Upper: []byte{mvcc.DataPrefix, 'r' + 1}})
		return []Area{pairs, transactions}
	}
	// With API V1, RawKV clients and transactions can write into the same region.
	pairs.Raw, pairs.Garbage = scan.RawV1, false
	onlyRaw := 0 // stores without transactions
	for _, p := range t.all() {
		if p.store.Raw == scan.RawV1 {
			onlyRaw++
		}
	}
	if onlyRaw == len(t.all()) {
		return []Area{pairs}
	}
	if onlyRaw > 0 { // on such a store, a key is a raw one even if it looks like a version
		return []Area{pairs, transactions}
	}
	// All stores have transactions. Raw pairs can still lie between their values, and are then
	// called stray. BareKeys above 0 shows that a store has some.
	if t.c.options.NoStrayPairs && t.c.cluster.Raw == scan.RawNone {
		return []Area{transactions}
	}
	pairs.OnlyStray = true
	if slices.ContainsFunc(t.all(), func(p *replica) bool { return p.store.BareKeys > 0 }) {
		return []Area{pairs, transactions}
	}
	if agree { // the sums cover the pairs
		return []Area{transactions}
	}
	pairs.Buckets = 1 // most likely there are none, but BareKeys does not see them all
	return []Area{pairs, transactions}
}

// overlaps tells whether the range of a replica meets a span.
func (p *replica) overlaps(s cluster.Span) bool { return !s.Within(p.Span()).Empty() }

// queries returns the query of each store that has a replica in the jobs.
func (c *comparison) queries(jobs []*job) map[*cluster.Member]*Query {
	out := map[*cluster.Member]*Query{}
	for _, j := range jobs {
		for _, p := range j.all() {
			if out[p.store] == nil {
				out[p.store] = &Query{SumRule: c.options.Rule(), Until: c.options.until()}
			}
			a := j.Area
			a.Span = a.Within(p.Span()) // before a split or a merge, a replica had another range
			out[p.store].Areas = append(out[p.store].Areas, a)
		}
	}
	return out
}

// fetchSums fetches the sums of the replicas that are at the index of their region.
func (c *comparison) fetchSums(ctx context.Context, tallies []*tally) error {
	asked := map[*cluster.Member][]*replica{}
	for _, t := range tallies {
		for _, p := range t.atIndex {
			asked[p.store] = append(asked[p.store], p)
		}
	}
	var mu sync.Mutex
	return c.cluster.Each(ctx, func(ctx context.Context, _ int, m *cluster.Member) error {
		q := SumQuery{SumRule: c.options.Rule()}
		for _, p := range asked[m] {
			q.Regions = append(q.Regions, p.Region.ID)
		}
		if q.Regions == nil {
			return nil
		}
		a, err := askSums.Of(ctx, m, q)
		if err != nil {
			return err
		}
		for i, p := range asked[m] {
			p.sum = a.Replicas[i]
		}
		mu.Lock()
		defer mu.Unlock()
		c.damaged[m] = a.Damaged
		return nil
	})
}

// findDifferingBuckets fetches the digests of the jobs, and sets Wanted to the buckets that differ.
func (c *comparison) findDifferingBuckets(ctx context.Context, jobs []*job) error {
	queries, answers := c.queries(jobs), make([]*Digests, len(c.cluster.Members))
	err := c.cluster.Each(ctx, func(ctx context.Context, i int, m *cluster.Member) (err error) {
		if q := queries[m]; q != nil {
			answers[i], err = askDigests.Of(ctx, m, *q)
		}
		return err
	})
	if err != nil {
		return err
	}
	// Each store has answered in the order of the jobs. left has the digests that are not used yet.
	left := map[*cluster.Member][][]byte{}
	for i, m := range c.cluster.Members {
		if answers[i] != nil {
			left[m], c.damaged[m] = answers[i].Areas, answers[i].Damaged
		}
	}
	for _, j := range jobs {
		var digests [][]byte
		for _, p := range j.all() {
			if p.overlaps(j.Span) {
				digests = append(digests, left[p.store][0])
			}
			left[p.store] = left[p.store][1:]
		}
		j.markWanted(digests)
	}
	return nil
}

// markWanted sets the bit in Wanted of each bucket whose hash differs between the replicas.
//
// digests has one element for each replica: the hashes of all buckets, 8 bytes each.
func (j *job) markWanted(digests [][]byte) {
	for _, d := range digests {
		for b := range j.Buckets {
			if bytes.Equal(d[8*b:8*b+8], digests[0][8*b:8*b+8]) {
				continue
			}
			if j.Wanted == nil {
				j.Wanted = make([]byte, (j.Buckets+7)/8)
			}
			j.Wanted[b/8] |= 1 << (b % 8)
		}
	}
}

// narrow runs the three rounds, and adds each key that differs to its tally.
func (c *comparison) narrow(ctx context.Context, tallies []*tally) error {
	// Round 1: the sums. A region in which only the garbage differs skips round 2.
	if err := c.fetchSums(ctx, tallies); err != nil {
		return err
	}
	var jobs, toHash []*job
	for _, t := range tallies {
		// "Kept" are the records that GC must keep: all but the garbage.
		keptMayDiffer, compareGarbage := t.compareSums()
		if keptMayDiffer || compareGarbage {
			mine := t.jobs(compareGarbage)
			jobs = append(jobs, mine...)
			if keptMayDiffer {
				toHash = append(toHash, mine...)
			}
		}
	}
	// Round 2: a hash of 8 bytes for each bucket of each replica. Use fewer buckets if the hashes
	// would not fit into bucketMemory.
	size := 0
	for _, j := range toHash {
		size += 8 * j.Buckets * len(j.all())
	}
	for _, j := range toHash {
		j.Buckets = max(1, j.Buckets/(1+size/bucketMemory))
	}
	if err := c.findDifferingBuckets(ctx, toHash); err != nil {
		return err
	}
	// Round 3: the records of the buckets that differ, and of the keys with garbage.
	jobs = slices.DeleteFunc(jobs, func(j *job) bool { return j.Wanted == nil && !j.Garbage })
	if len(jobs) == 0 {
		return nil
	}
	if err := c.readSchema(ctx); err != nil {
		return err
	}
	// The jobs of one region share their tally, so they go to one thread.
	lanes, lane := make([][]*job, c.cluster.Threads(c.options.Threads)), 0
	var last *tally
	for _, j := range jobs {
		if j.tally != last {
			last, lane = j.tally, (lane+1)%len(lanes)
		}
		lanes[lane] = append(lanes[lane], j)
	}
	g, ctx := base.NewGroup(ctx)
	for _, mine := range lanes {
		g.Go(func() error { return c.compareRecords(ctx, mine) })
	}
	return g.Wait()
}

// compareRecords compares the wanted records of the jobs, with one stream from each store.
func (c *comparison) compareRecords(ctx context.Context, jobs []*job) error {
	readers := map[*cluster.Member]*keyReader{}
	for m, q := range c.queries(jobs) {
		s := cluster.NewStream(ctx, m, func(ctx context.Context, w io.Writer) error {
			return askRecords.Copy(ctx, m, *q, w)
		})
		defer s.Close()
		readers[m] = &keyReader{in: s}
	}
	for _, j := range jobs {
		var in []*keyReader
		var err error
		for _, p := range j.all() {
			r := readers[p.store]
			in = append(in, r)
			err = errors.Join(err, r.next())
		}
		if err != nil {
			return err
		}
		if err := j.merge(in); err != nil {
			return err
		}
	}
	for _, r := range readers {
		if err := r.in.End(); err != nil {
			return err
		}
	}
	return nil
}

// merge reads the streams of the replicas in key order, and calls compareKey for each key whose
// records differ.
func (j *job) merge(in []*keyReader) error {
	keys := make([]*keyRecords, len(in))
	var key []byte
	for {
		// Find the smallest key. A stream has an empty key at the end of the area.
		key = key[:0]
		for _, r := range in {
			if len(r.key) > 0 && (len(key) == 0 || bytes.Compare(r.key, key) < 0) {
				key = append(key[:0], r.key...)
			}
		}
		if len(key) == 0 {
			return nil
		}
		for i, r := range in {
			keys[i] = &r.item
			if !bytes.Equal(r.key, key) {
				keys[i] = &keyRecords{}
			}
		}
		if j.Raw != scan.RawNone {
			alignExpiries(keys, j.c.options.Rule().Now)
		}
		if slices.ContainsFunc(keys,
			func(k *keyRecords) bool { return !k.hasSameRecords(keys[0]) }) {
			j.compareKey(key, keys)
		}
		for _, r := range in {
			if bytes.Equal(r.key, key) {
				if err := r.next(); err != nil {
					return err
				}
			}
		}
	}
}

// compareKey lets the replicas vote on a key whose records differ, unless GC or a lag explains the
// difference. all has the records of each replica, in the order of j.all: the lagging replicas
// last.
//
// A ballot holds these records for the vote. Each of its disputes is one lock or version on which
// the replicas disagree.
func (j *job) compareKey(key []byte, all []*keyRecords) {
	// A key outside of the wanted buckets was sent only by the replicas that have garbage there.
	// Then only the versions that several replicas share can be compared.
	b := &ballot{key: key, replicas: j.all(), numAtIndex: len(j.atIndex),
		safePoint:  j.c.gcHorizon(),
		onlyShared: !j.wants(key)}
	for _, k := range all {
		b.records = append(b.records, k.until(j.c.options.until()))
	}
	if !b.onlyShared && !j.hasNewerRecord {
		// An applied index can be false. j.ahead records that the data confirm it: the first
		// replica has a record that no lagging replica has reached. A key of a dropped table does
		// not count for that. Any raw pair that differs does.
		if j.Raw != scan.RawNone {
			j.hasNewerRecord = true
		} else {
			first, lagging := all[0], all[b.numAtIndex:]
			j.hasNewerRecord = !slices.ContainsFunc(lagging, first.isNotAheadOf) &&
				!j.isDropped(j.Raw, b)
		}
	}
	// The loop only fetches the first dispute, if there is one. add votes on all of them.
	for first := range b.disputes() {
		j.add(j.Raw, b, first, b.disputes())
		return
	}
	// There is no dispute. But if GC may have passed the time of the comparison, a lagging replica
	// may have a row of that time which the others have deleted.
	if b.onlyShared || j.Raw != scan.RawNone || !j.c.isReadBelowGC() {
		return
	}
	if d := j.findCollected(b); d != nil {
		b.mayBeCollected = true
		j.add(j.Raw, b, d, slices.Values([]*dispute{d}))
	}
}
