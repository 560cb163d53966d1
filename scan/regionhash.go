package scan

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RegionHash is the hash of everything that a client can read of one region.
// With it, replicas on different stores can be compared without sending their rows.
type RegionHash struct {
	Rows  int64  `json:"rows"`
	Locks int64  `json:"locks"`
	Hash  string `json:"hash"` // XXH3, 128 bits, hex
	// SameRows is true if the hash was made with a HashRule. Two hashes can be compared only if
	// they agree in this field.
	SameRows bool `json:"same_rows,omitempty"`
	// Expiring has the raw pairs with a TTL. With SameRows, Rows and Hash leave them out.
	Expiring ExpiringHash `json:"expiring,omitzero"`
}

// ExpiringHash is the hash of raw pairs with a TTL. It keeps their expiries apart, because healthy
// replicas may differ in them: see replicastate.ExpiryTolerance.
type ExpiringHash struct {
	Pairs    int64  `json:"pairs"`
	Hash     string `json:"hash"`          // of the keys, timestamps and values
	Expiries string `json:"expiries_hash"` // of the expiries, in key order
	// Earliest and Latest are expiries, in seconds since 1970.
	Earliest uint64 `json:"earliest_unix_seconds"`
	Latest   uint64 `json:"latest_unix_seconds"`
}

// HashRule makes a hash cover the same rows that the examination compares. It has two effects.
//
// The hash leaves out data that each store deletes at its own pace, without the raft log: the rows
// of dropped tables and indexes, and expired RawKV pairs. Healthy replicas can differ in these.
//
// The hash also covers more than it does without a rule: RawKV pairs among transactional data, and
// the expiry times of pairs with a TTL.
type HashRule struct {
	// Tables are the tables and indexes that exist. The rows of all others are left out, unless
	// they were committed after Collected.
	Tables replicastate.LiveTables
	// Collected is the time up to which GC may have deleted versions.
	Collected mvcc.TS
	// Now is in seconds since 1970. Raw pairs that may have expired by then do not count.
	Now uint64
}

// leavesOut tells whether the current row does not count. r may be nil.
func (r *HashRule) leavesOut(rows *Rows) bool {
	if r == nil {
		return false
	}
	isRawPair := rows.segs[rows.seg].raw != RawNone
	if isRawPair {
		return replicastate.MayHaveExpired(rows.Expire(), r.Now)
	}
	return rows.CommitTS() <= r.Collected && r.Tables.Dropped(rows.UserKey())
}

// RegionHashesBy returns the hash at t of each live region that wanted accepts. It covers the
// visible rows (key, commit_ts, value) in key order, and the lock records as they are stored.
// Replicas may differ in files, garbage collection and log positions, but not in this hash. A value
// that cannot be read is an error. rule chooses the rows that count, and may be nil.
//
// Stored results have these hashes, so they must never change.
func (s *Store) RegionHashesBy(ctx context.Context, t mvcc.TS, rule *HashRule,
	wanted func(uint64) bool, m *Meter) (map[uint64]RegionHash, error) {
	v, err := s.NewPlainView(t)
	if err != nil {
		return nil, err
	}
	threads := runtime.GOMAXPROCS(0)
	var mu sync.Mutex
	out := map[uint64]RegionHash{}
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(threads)
	// One goroutine reads a run of neighbouring regions. Runs differ in size, so several for each
	// thread balance the load.
	for _, part := range groupNeighbours(s.LiveRegions(), wanted, 4*threads) {
		g.Go(func() error {
			sums, err := v.hashRegions(ctx, part, rule, m)
			mu.Lock()
			defer mu.Unlock()
			for id, sum := range sums {
				out[id] = RegionHash{Rows: sum.rows, Locks: sum.locks, Hash: hexOf(sum.h),
					SameRows: rule != nil, Expiring: sum.expiring.result()}
			}
			return err
		})
	}
	return out, g.Wait()
}

// groupNeighbours splits the wanted regions into parts of at most len(regions)/n+1 regions. No
// other region lies between the regions of a part.
func groupNeighbours(regions []Region, wanted func(uint64) bool, n int) (out [][]Region) {
	most := len(regions)/n + 1
	for from := 0; from < len(regions); {
		to := from
		for to < len(regions) && to-from < most && wanted(regions[to].ID) {
			to++
		}
		if to > from {
			out = append(out, regions[from:to])
		}
		from = max(to, from+1)
	}
	return out
}

// hashRegions returns the hashes of neighbouring regions, by id. It hashes the rows first, then raw
// pairs beside transactional data if there is a rule, and then the locks.
func (v *View) hashRegions(ctx context.Context, regions []Region, rule *HashRule,
	m *Meter) (map[uint64]*regionSum, error) {
	h := hasher{finder: FinderOf(regions), sums: map[uint64]*regionSum{}}
	for _, r := range regions {
		h.sums[r.ID] = &regionSum{h: xxh3.New()}
	}
	lower, _ := regions[0].Bounds()
	_, upper := regions[len(regions)-1].Bounds()
	defer v.Store.Reserve([]Span{{Start: lower, End: upper}}, CFWrite, CFDefault)()
	rows, err := v.openRows(v.segments(lower, upper))
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	rows.Watch(ctx, m)
	for rows.Next() {
		sum := h.sumFor(v.dbBound(rows.UserKey()))
		if sum == nil || rule.leavesOut(rows) {
			continue
		}
		value, err := rows.Value()
		if err != nil {
			return nil, err
		}
		if rule != nil && rows.Expire() != 0 {
			sum.addExpiring(rows.UserKey(), value, rows.CommitTS(), rows.Expire())
			continue
		}
		sum.rows++
		sum.add(rows.UserKey(), value, uint64(rows.CommitTS()))
	}
	if err := rows.Err(); err != nil {
		return nil, err
	}
	if rule != nil && v.Raw == RawNone {
		if err := h.addStrayPairs(ctx, v.Store, lower, upper); err != nil {
			return nil, err
		}
	}
	h.end = nil // the locks start again at the first region
	locks := v.Store.NewCursor(ctx, Selection{Lower: lower, Upper: upper, NoVersions: true})
	for locks.Next() {
		l, err := v.Store.parseLock(locks.Key, locks.Lock())
		if err != nil {
			return nil, errors.Join(err, locks.Close())
		}
		if rule != nil && rule.Tables.Dropped(l.User) {
			continue
		}
		if sum := h.sumFor(locks.Key); sum != nil {
			sum.locks++
			sum.add(l.User, l.Raw, noTimestamp)
		}
	}
	return h.sums, locks.Close()
}

// addStrayPairs adds the raw pairs of API V1 beside transactional data.
func (h *hasher) addStrayPairs(ctx context.Context, s *Store, lower, upper []byte) error {
	h.end = nil // the pairs start again at the first region
	pairs := s.NewCursor(ctx, Selection{Lower: lower, Upper: upper, Raw: RawV1, OnlyStray: true})
	for pairs.Next() {
		sum := h.sumFor(pairs.Key)
		pair, ok := pairs.nextRecord(&pairs.versions)
		if sum == nil || !ok {
			continue
		}
		value, err := pairs.RawValue(pair)
		if err != nil {
			return errors.Join(err, pairs.Close())
		}
		sum.rows++
		sum.add(pairs.Key[1:], value, noTimestamp) // the key without its prefix 'z'
	}
	return pairs.Close()
}

func hexOf(h *xxh3.Hasher) string { return fmt.Sprintf("%x", h.Sum128().Bytes()) }

// regionSum is a RegionHash while it is being computed.
type regionSum struct {
	h *xxh3.Hasher
	// rows and locks count the records in h. The callers of add raise them.
	rows, locks int64
	// head is the buffer in which add encodes the lengths and the timestamp.
	head     []byte
	expiring *expiringSum // nil: no pair has a TTL
}

// expiringSum is an ExpiringHash while it is being computed. addExpiring sets all fields.
type expiringSum struct {
	pairs, expiries  regionSum
	earliest, latest uint64
}

// addExpiring hashes a raw pair with a TTL.
func (r *regionSum) addExpiring(key, value []byte, ts mvcc.TS, expiry uint64) {
	if r.expiring == nil {
		r.expiring = &expiringSum{pairs: regionSum{h: xxh3.New()},
			expiries: regionSum{h: xxh3.New()}, earliest: expiry}
	}
	e := r.expiring
	e.pairs.rows++
	e.pairs.add(key, value, uint64(ts))
	e.expiries.add(nil, nil, expiry)
	e.earliest, e.latest = min(e.earliest, expiry), max(e.latest, expiry)
}

func (e *expiringSum) result() ExpiringHash {
	if e == nil {
		return ExpiringHash{}
	}
	return ExpiringHash{Pairs: e.pairs.rows, Hash: hexOf(e.pairs.h), Expiries: hexOf(e.expiries.h),
		Earliest: e.earliest, Latest: e.latest}
}

// noTimestamp is hashed in place of the timestamp of a record that has none.
const noTimestamp = 0

// add hashes one record. The lengths come first, so that different records never give the same
// bytes.
func (r *regionSum) add(key, value []byte, ts uint64) {
	r.head = binary.BigEndian.AppendUint64(r.head[:0], uint64(len(key)))
	r.head = binary.BigEndian.AppendUint64(r.head, uint64(len(value)))
	r.head = binary.BigEndian.AppendUint64(r.head, ts)
	// Write of a hash never returns an error.
	_, _ = r.h.Write(r.head)
	_, _ = r.h.Write(key)
	_, _ = r.h.Write(value)
}

// hasher assigns keys to the hashes of their regions, during one call of hashRegions.
type hasher struct {
	finder RegionFinder
	// sums has the hash of each region, by id.
	sums map[uint64]*regionSum
	// end and last are the end key and the hash of the region that sumFor has found last. Keys
	// ascend, so the next key is often in the same region. A nil end forces a new search.
	end  []byte
	last *regionSum
}

// sumFor returns the hash of the region with a database key; nil if there is none.
func (h *hasher) sumFor(key []byte) *regionSum {
	if h.end != nil && bytes.Compare(key, h.end) < 0 {
		return h.last
	}
	r, ok := h.finder.Find(key)
	if !ok {
		h.end = nil
		return nil
	}
	_, h.end = r.Bounds()
	h.last = h.sums[r.ID]
	return h.last
}
