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

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RegionHash is the hash of everything that a client can read of one region.
type RegionHash struct {
	Rows  int64  `json:"rows"`
	Locks int64  `json:"locks"`
	Hash  string `json:"hash"` // XXH3, 128 bits, hex
}

// RegionHashes returns the hash at t of each live region that wanted accepts. It covers the visible
// rows (key, commit_ts, value) in key order, and the lock records as they are stored. Replicas may
// differ in files, garbage collection and log positions, but not in this hash. A value that cannot
// be read is an error.
func (s *Store) RegionHashes(ctx context.Context, t mvcc.TS, wanted func(uint64) bool,
	m *Meter) (map[uint64]RegionHash, error) {
	v, err := s.NewPlainView(t)
	if err != nil {
		return nil, err
	}
	threads := s.Threads(runtime.GOMAXPROCS(0), CFWrite, CFDefault)
	var mu sync.Mutex
	out := map[uint64]RegionHash{}
	g, ctx := base.NewGroup(ctx)
	g.SetLimit(threads)
	for _, part := range neighbours(s.LiveRegions(), wanted, 4*threads) {
		g.Go(func() error {
			sums, err := v.hash(ctx, part, m)
			mu.Lock()
			defer mu.Unlock()
			for id, sum := range sums {
				b := sum.h.Sum128().Bytes()
				out[id] = RegionHash{Rows: sum.rows, Locks: sum.locks, Hash: fmt.Sprintf("%x", b)}
			}
			return err
		})
	}
	return out, g.Wait()
}

// neighbours splits the wanted regions into at least n parts, if there are as many. No other region
// lies between the regions of a part.
func neighbours(regions []Region, wanted func(uint64) bool, n int) (out [][]Region) {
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

// hash reads neighbouring regions.
func (v *View) hash(ctx context.Context, regions []Region, m *Meter) (map[uint64]*regionSum,
	error) {
	h := hasher{finder: FinderOf(regions), sums: map[uint64]*regionSum{}}
	for _, r := range regions {
		h.sums[r.ID] = &regionSum{h: xxh3.New()}
	}
	lower, _ := regions[0].Bounds()
	_, upper := regions[len(regions)-1].Bounds()
	rows, err := v.rows(v.segments(lower, upper))
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	rows.Watch(ctx, m)
	for rows.Next() {
		sum := h.at(v.dbBound(rows.UserKey()))
		if sum == nil {
			continue
		}
		value, err := rows.Value()
		if err != nil {
			return nil, err
		}
		sum.rows++
		sum.add(rows.UserKey(), value, uint64(rows.CommitTS()))
	}
	if err := rows.Err(); err != nil {
		return nil, err
	}
	h.end = nil // the locks start again at the first region
	locks := v.Store.NewCursor(ctx, Selection{Lower: lower, Upper: upper, NoVersions: true})
	for locks.Next() {
		l, err := v.Store.parseLock(locks.Key, locks.Lock())
		if err != nil {
			return nil, errors.Join(err, locks.Close())
		}
		if sum := h.at(locks.Key); sum != nil {
			sum.locks++
			sum.add(l.User, l.Raw, 0)
		}
	}
	return h.sums, locks.Close()
}

type regionSum struct {
	h           *xxh3.Hasher
	rows, locks int64
	head        []byte
}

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

type hasher struct {
	finder RegionFinder
	sums   map[uint64]*regionSum
	// end and sum of the last key's region: keys come in order, so the next key is often in it. An
	// empty end means none, and an empty sum that nobody wants the hash of that region.
	end  []byte
	last *regionSum
}

func (h *hasher) at(key []byte) *regionSum {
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
