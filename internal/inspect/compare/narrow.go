package compare

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// This file finds the keys at which the replicas of a region differ, without fetching all rows. It
// narrows them down in three rounds. Each round asks each store about all regions at once, for:
//   - Round 1: the sum of each replica, which the store may know from an earlier pass.
//   - Round 2: for the regions that differ, one hash of each bucket of keys.
//   - Round 3: the records of the buckets that differ. The replicas then vote on each such key.
//
// A regionDiff has the replicas of one region, and collects their differences. The region is
// compared at one raft log index, "the region's index". The replicas in regionDiff.atIndex have
// reached it, and must be equal. Those in regionDiff.lagging have not, so only the rows that they
// have are compared.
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
// RawKV pairs. Its results go into the regionDiff of the region.
type job struct {
	*regionDiff
	Area
}

// narrow runs the three rounds, and adds each key that differs to its regionDiff.
func (c *comparison) narrow(ctx context.Context, diffs []*regionDiff) error {
	const onlyRecent = true
	if c.options.RecentFirst {
		if err := c.fetchSums(ctx, diffs, onlyRecent); err != nil {
			return err
		}
		diffs = slices.DeleteFunc(slices.Clone(diffs), (*regionDiff).endIfRecentAgree)
	}
	// Round 1: the sums.
	if err := c.fetchSums(ctx, diffs, !onlyRecent); err != nil {
		return err
	}
	if slices.ContainsFunc(diffs, (*regionDiff).hasLocatedGaps) { // they may be in dropped tables
		if err := c.readSchema(ctx); err != nil {
			return err
		}
	}
	jobs, toHash := listJobs(diffs)
	// Round 2: a hash for each bucket of each replica.
	limitBuckets(toHash)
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
	return c.compareInParallel(ctx, jobs)
}

// listJobs returns the jobs that the sums leave open, and those among them that need round 2. A
// region in which only the garbage differs skips that round.
func listJobs(diffs []*regionDiff) (jobs, toHash []*job) {
	for _, t := range diffs {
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
	return jobs, toHash
}

// limitBuckets gives the jobs fewer buckets if the hashes, of 8 bytes each, exceed bucketMemory.
func limitBuckets(jobs []*job) {
	size := 0
	for _, j := range jobs {
		size += 8 * j.Buckets * len(j.all())
	}
	for _, j := range jobs {
		j.Buckets = max(1, j.Buckets/(1+size/bucketMemory))
	}
}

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
func (c *comparison) fetchSums(ctx context.Context, diffs []*regionDiff, onlyRecent bool) error {
	asked := map[*cluster.Member][]*replica{}
	for _, t := range diffs {
		for _, p := range t.atIndex {
			asked[p.store] = append(asked[p.store], p)
		}
	}
	var mu sync.Mutex
	return c.cluster.Each(ctx, func(ctx context.Context, _ int, m *cluster.Member) error {
		q := SumQuery{SumRule: c.options.Rule(), OnlyRecent: onlyRecent}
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

// compareInParallel spreads round 3 over threads. The jobs of one region share their regionDiff, so
// they go to one thread.
func (c *comparison) compareInParallel(ctx context.Context, jobs []*job) error {
	spans := map[*cluster.Member][]cluster.Span{}
	for m, q := range c.queries(jobs) {
		for _, a := range q.Areas {
			spans[m] = append(spans[m], a.Span)
		}
	}
	threads, _, err := c.cluster.Threads(ctx, min(c.options.Threads, len(jobs)), spans)
	if err != nil {
		return err
	}
	lanes, lane := make([][]*job, threads), 0
	var last *regionDiff
	for _, j := range jobs {
		if j.regionDiff != last {
			last, lane = j.regionDiff, (lane+1)%len(lanes)
		}
		lanes[lane] = append(lanes[lane], j)
	}
	g, ctx := fsys.NewGroup(ctx)
	for _, mine := range lanes {
		g.Go(func() error { return c.compareRecords(ctx, mine) })
	}
	return g.Wait()
}
