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

// A comparison narrows down the keys that differ in three rounds. Each round is one call to each
// store, for all regions:
//
//  1. the sum of each replica, which the store may know from an earlier pass;
//  2. for the regions that differ, one hash of each bucket of keys;
//  3. the records of the buckets that differ.
//
// Each store collects garbage by itself, so the hashes leave it out. Without a safe point, every
// old version counts as garbage, although clients may still read it. So if the garbage differs
// then, the third round also reads the keys that have any.

const (
	keysPerBucket = 16
	// bucketMemory bounds the hashes of the second round. With many regions, there are more
	// keys in a bucket.
	bucketMemory = 64 << 20
)

// job is the comparison of one area of a region.
type job struct {
	*tally
	Area
}

// jobs returns the areas in which all replicas at the region's index have data. If these agree, it
// returns only the areas of the replicas at earlier indexes. garbage is Area.Garbage.
func (t *tally) jobs(garbage bool) (out []*job) {
	whole, agree, keys := t.level[0].Span(), true, int64(0)
	for _, p := range t.level {
		keys = max(keys, p.sum.Keys)
		whole, agree = whole.Within(p.Span()), agree && p.sum.Kept == t.level[0].sum.Kept
	}
	// A replica has all of an area or nothing, so that its borders make no bucket differ.
	borders := [][]byte{whole.Lower, whole.Upper}
	for _, p := range t.late {
		if s := whole.Within(p.Span()); !s.Empty() {
			borders = append(borders, s.Lower, s.Upper)
		}
	}
	slices.SortFunc(borders, bytes.Compare)
	for i := 1; i < len(borders) && !whole.Empty(); i++ {
		s := cluster.Span{Lower: borders[i-1], Upper: borders[i]}
		// A replica at an earlier index can show differences in all its records.
		late := slices.ContainsFunc(t.late, func(p *replica) bool { return p.has(s) })
		if agree && !late && !garbage {
			continue
		}
		a := Area{Span: s, Buckets: 1 + int(keys/keysPerBucket), Exact: late,
			Garbage: garbage && !late}
		for _, part := range t.splitByForm(a, agree) {
			out = append(out, &job{tally: t, Area: part})
		}
	}
	return slices.DeleteFunc(out, func(j *job) bool { return j.Empty() })
}

// splitByForm returns one area for each form of keys that the replicas may have in an area. agree
// tells whether the replicas at the region's index have equal sums.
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
		if p.on.Raw == scan.RawV1 {
			onlyRaw++
		}
	}
	if onlyRaw == len(t.all()) {
		return []Area{pairs}
	}
	if onlyRaw > 0 { // on such a store, a key is a raw one even if it looks like a version
		return []Area{pairs, transactions}
	}
	if t.c.o.NoStrayPairs && t.c.cluster.Raw == scan.RawNone {
		return []Area{transactions}
	}
	pairs.OnlyStray = true
	if slices.ContainsFunc(t.all(), func(p *replica) bool { return p.on.BareKeys > 0 }) {
		return []Area{pairs, transactions}
	}
	if agree { // the sums cover the pairs
		return []Area{transactions}
	}
	pairs.Buckets = 1 // most likely there are none, but BareKeys does not see them all
	return []Area{pairs, transactions}
}

// has tells whether the range of a replica meets a span.
func (p *replica) has(s cluster.Span) bool { return !s.Within(p.Span()).Empty() }

// queries returns the query of each store that has a replica in the jobs.
func (c *comparison) queries(jobs []*job) map[*cluster.Member]*Query {
	out := map[*cluster.Member]*Query{}
	for _, j := range jobs {
		for _, p := range j.all() {
			if out[p.on] == nil {
				out[p.on] = &Query{SumRule: c.o.Rule(), Until: c.o.until()}
			}
			a := j.Area
			a.Span = a.Within(p.Span()) // before a split or a merge, a replica had another range
			out[p.on].Areas = append(out[p.on].Areas, a)
		}
	}
	return out
}

// sum fetches the sums of the replicas that are at the index of their region.
func (c *comparison) sum(ctx context.Context, tallies []*tally) error {
	asked := map[*cluster.Member][]*replica{}
	for _, t := range tallies {
		for _, p := range t.level {
			asked[p.on] = append(asked[p.on], p)
		}
	}
	var mu sync.Mutex
	return c.cluster.Each(ctx, func(ctx context.Context, _ int, m *cluster.Member) error {
		q := SumQuery{SumRule: c.o.Rule()}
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

// hash fetches the digests of the jobs, and sets Wanted to the buckets that differ.
func (c *comparison) hash(ctx context.Context, jobs []*job) error {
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
	left := map[*cluster.Member][][]byte{}
	for i, m := range c.cluster.Members {
		if answers[i] != nil {
			left[m], c.damaged[m] = answers[i].Areas, answers[i].Damaged
		}
	}
	for _, j := range jobs {
		var digests [][]byte
		for _, p := range j.all() {
			if p.has(j.Span) {
				digests = append(digests, left[p.on][0])
			}
			left[p.on] = left[p.on][1:]
		}
		j.weigh(digests)
	}
	return nil
}

// weigh sets Wanted from the digests of the replicas.
func (j *job) weigh(digests [][]byte) {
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
	if err := c.sum(ctx, tallies); err != nil {
		return err
	}
	var jobs, differ []*job
	for _, t := range tallies {
		if kept, garbage := t.weighSums(); kept || garbage {
			mine := t.jobs(garbage)
			jobs = append(jobs, mine...)
			if kept {
				differ = append(differ, mine...)
			}
		}
	}
	size := 0
	for _, j := range differ {
		size += 8 * j.Buckets * len(j.all())
	}
	for _, j := range differ {
		j.Buckets = max(1, j.Buckets/(1+size/bucketMemory))
	}
	if err := c.hash(ctx, differ); err != nil {
		return err
	}
	jobs = slices.DeleteFunc(jobs, func(j *job) bool { return j.Wanted == nil && !j.Garbage })
	if len(jobs) == 0 {
		return nil
	}
	if err := c.readSchema(ctx); err != nil {
		return err
	}
	// The jobs of one region share their tally, so they go to one thread.
	lanes, lane := make([][]*job, c.cluster.Threads(c.o.Threads)), 0
	var last *tally
	for _, j := range jobs {
		if j.tally != last {
			last, lane = j.tally, (lane+1)%len(lanes)
		}
		lanes[lane] = append(lanes[lane], j)
	}
	g, ctx := base.NewGroup(ctx)
	for _, mine := range lanes {
		g.Go(func() error { return c.read(ctx, mine) })
	}
	return g.Wait()
}

// read compares the wanted records of the jobs, with one stream from each store.
func (c *comparison) read(ctx context.Context, jobs []*job) error {
	readers := map[*cluster.Member]*itemReader{}
	for m, q := range c.queries(jobs) {
		s := cluster.NewStream(ctx, m, func(ctx context.Context, w io.Writer) error {
			return askRecords.Copy(ctx, m, *q, w)
		})
		defer s.Close()
		readers[m] = &itemReader{in: s}
	}
	for _, j := range jobs {
		var in []*itemReader
		var err error
		for _, p := range j.all() {
			in, err = append(in, readers[p.on]), errors.Join(err, readers[p.on].next())
		}
		if err == nil {
			err = j.merge(in)
		}
		if err != nil {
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

// merge judges each key that one of the replicas has sent.
func (j *job) merge(in []*itemReader) error {
	keys := make([]*item, len(in))
	var key []byte
	for {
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
				keys[i] = &item{}
			}
		}
		if j.Raw != scan.RawNone {
			alignExpiries(keys, j.c.o.Rule().Now)
		}
		if slices.ContainsFunc(keys, func(k *item) bool { return !k.same(keys[0]) }) {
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

// compareKey judges a key of which the replicas have different records.
func (j *job) compareKey(key []byte, all []*item) {
	b := &ballot{key: key, replicas: j.all(), level: len(j.level), safePoint: j.c.collected(),
		onlyShared: !j.wants(key)}
	for _, k := range all {
		b.items = append(b.items, k.until(j.c.o.until()))
	}
	if !b.onlyShared {
		j.ahead = j.ahead || j.Raw != scan.RawNone ||
			!slices.ContainsFunc(all[b.level:], all[0].within) && !j.isDropped(j.Raw, b)
	}
	for first := range b.disputes() {
		j.add(j.Raw, b, first, b.disputes())
		return
	}
	if b.onlyShared || j.Raw != scan.RawNone || !j.c.thinsAt() {
		return
	}
	if d := j.findCollected(b); d != nil {
		b.mayBeCollected = true
		j.add(j.Raw, b, d, slices.Values([]*dispute{d}))
	}
}
