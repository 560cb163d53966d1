package compare

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// These calls are the store's side of a comparison. They narrow down a difference in three rounds,
// so that few rows cross the network:
//   - askSums returns one checksum for each replica.
//   - askDigests spreads the keys of a replica over buckets, and returns a hash for each bucket.
//   - askRecords sends the records of the buckets whose hashes differ between the stores.
//
// Each store runs GC at its own pace, so healthy replicas differ in old versions. The SumRule of a
// query therefore has the GC safe point, and also the current time for raw pairs with a TTL.
//
// With Checked, the control host refuses an answer whose size does not fit the query.
var (
	askSums = rpc.New("compare/sums", (*local).sumReplicas).Checked(func(q SumQuery, a *Sums) bool {
		return a != nil && len(a.Replicas) == len(q.Regions)
	})
	askDigests = rpc.New("compare/digests", (*local).hashAreas).Checked(
		func(q Query, a *Digests) bool {
			return a != nil && slices.EqualFunc(q.Areas, a.Areas,
				func(area Area, sums []byte) bool { return len(sums) == 8*area.Buckets })
		})
	askRecords = rpc.NewStream("compare/records", rpc.Writes((*local).writeRecords))
)

// SumQuery asks a store for the checksums of its replicas of some regions.
type SumQuery struct {
	scan.SumRule
	Regions []uint64
	// OnlyRecent leaves out the versions up to the safe point. A store that cannot do that sends
	// the entire sums, which cover more.
	OnlyRecent bool `json:",omitempty"`
}

// Sums answer a SumQuery.
type Sums struct {
	Replicas []scan.Sum
	// Damaged are the rows that may have records in damaged blocks, sorted and disjoint.
	Damaged []cluster.Span
}

// Query asks a store for the digests, or for the records, of some parts of its replicas.
type Query struct {
	scan.SumRule
	// Until is the newest timestamp that digests cover. An Area with Exact ignores it.
	Until mvcc.TS
	Areas []Area
}

// Area is a span of a replica, and one form of keys in it: transactional keys, or a form of RawKV.
type Area struct {
	cluster.Span
	Raw scan.RawMode
	// OnlyStray selects only the RawKV pairs that lie among transactional data.
	OnlyStray bool `json:",omitempty"`
	// Buckets is the number of buckets. The hash of a key chooses its bucket.
	Buckets int
	// Exact makes digests cover all records, also those that GC may delete.
	Exact bool `json:",omitempty"`
	// Wanted has one bit for each bucket. askRecords sends the keys of the buckets whose bits are
	// set. With Garbage, it also sends all keys with Puts or Deletes that GC may delete.
	Wanted  []byte `json:",omitempty"`
	Garbage bool   `json:",omitempty"`
}

// Digests answer a Query.
type Digests struct {
	// Areas have 8 bytes for each bucket: the sum of the hashes of its keys.
	Areas [][]byte
	// Damaged are the rows that may have records in damaged blocks, sorted and disjoint.
	Damaged []cluster.Span
}

func (a *Area) bucketOf(key []byte) int { return int(xxh3.Hash(key) % uint64(a.Buckets)) }

func (a *Area) wants(key []byte) bool {
	bucket := a.bucketOf(key)
	return bucket/8 < len(a.Wanted) && a.Wanted[bucket/8]&(1<<(bucket%8)) != 0
}

// local answers a comparison beside the data.
type local struct {
	*cluster.Local
	s       *scan.Store
	threads int
}

// Attach makes an opened store answer the calls of this file, and those of package cluster.
func Attach(to *rpc.Local, s *scan.Store, threads int) *cluster.Local {
	l := &local{cluster.Attach(to, s, threads), s, max(1, threads)}
	to.Attach(l)
	return l.Local
}

var families = []string{scan.CFWrite, scan.CFDefault, scan.CFLock}

// sumReplicas returns the checksums of entire replicas.
func (l *local) sumReplicas(ctx context.Context, q SumQuery) (_ *Sums, err error) {
	ph := progress.Begin(l.s.FS, "hashing replicas").Needs(progress.Bytes, 0, "")
	defer ph.End()
	replicas, out := make([]scan.Region, len(q.Regions)), new(Sums)
	for i, id := range q.Regions {
		replicas[i] = l.Region(id)
	}
	if q.OnlyRecent {
		out.Replicas, err = l.s.RecentSums(ctx, q.SafePoint, replicas)
	}
	if out.Replicas == nil && err == nil {
		out.Replicas, err = check.Sums(ctx, l.s, l.threads, q.SumRule, replicas, ph.Meter)
	}
	out.Damaged = l.Damaged(families...)
	return out, err
}

// hashAreas returns the digest of each bucket of each area. It hashes each key together with its
// records, and adds that hash to the bucket of the key.
func (l *local) hashAreas(ctx context.Context, q Query) (*Digests, error) {
	ph := progress.Begin(l.s.FS, "looking for the keys that differ").Items(len(q.Areas), "regions")
	defer ph.End()
	out := &Digests{Areas: make([][]byte, len(q.Areas))}
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(l.threads)
	for i, a := range q.Areas {
		g.Go(func() error {
			defer l.s.Reserve([]scan.Span{a.Span}, families...)()
			sums := make([]uint64, a.Buckets)
			var buf []byte
			isGarbage := false // the remaining pieces of the current key
			err := l.forEachKey(ctx, a, q.Now, func(key []byte, k *keyRecords) error {
				buf = buf[:0]
				if a.Exact {
					buf = k.append(buf, key)
				} else if !isGarbage {
					// Encode only the records that all replicas must have: the lock, and the
					// versions up to Until that GC must keep. buf stays empty if there are none.
					view := k.until(q.Until).gcViewAt(q.SafePoint)
					buf, isGarbage = view.appendRequired(buf, key), k.more && view.endsRequired()
				}
				isGarbage = isGarbage && k.more
				if len(buf) > 0 {
					sums[a.bucketOf(key)] += xxh3.Hash(buf)
				}
				return nil
			})
			for _, sum := range sums {
				out.Areas[i] = binary.BigEndian.AppendUint64(out.Areas[i], sum)
			}
			return errors.Join(err, ph.Did(1))
		})
	}
	err := g.Wait()
	out.Damaged = l.Damaged(families...)
	return out, err
}

// writeRecords writes the wanted keys of each area in key order, and then an empty key. See
// keyRecords.append for their form.
func (l *local) writeRecords(ctx context.Context, q Query, w io.Writer) error {
	out := bufio.NewWriterSize(w, 64<<10)
	for _, a := range q.Areas {
		continuesKey := false
		err := l.forEachKey(ctx, a, q.Now, func(key []byte, k *keyRecords) error {
			// The first piece cannot show that a long key has no garbage.
			isLong := continuesKey || k.more
			continuesKey = k.more
			wanted := a.wants(key) || a.Garbage && (isLong || k.gcViewAt(q.SafePoint).hasGarbage())
			if !wanted {
				return nil
			}
			_, err := out.Write(k.append(out.AvailableBuffer(), key))
			return err
		})
		const emptyKey = 0 // its length
		endErr := out.WriteByte(emptyKey)
		if err := errors.Join(err, endErr); err != nil {
			return err
		}
	}
	return out.Flush()
}

// forEachKey calls fn for each piece of the keys of an area. key is the database key without a
// timestamp.
func (l *local) forEachKey(ctx context.Context, a Area, now uint64,
	fn func(key []byte, k *keyRecords) error) (err error) {
	c := l.s.NewCursor(ctx, scan.Selection{Lower: a.Start, Upper: a.End, Raw: a.Raw,
		OnlyStray: a.OnlyStray})
	var k keyRecords
	for err == nil && (k.more || c.Next()) {
		if err = k.load(c, a.Raw, now); err == nil {
			err = fn(c.Key, &k)
		}
	}
	return errors.Join(err, c.Close())
}
