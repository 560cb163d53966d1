package scan

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// RegionFinder finds the live regions of a store by database key.
type RegionFinder struct {
	spans []regionSpan // by start key
}

// regionSpan is the range of one live region, without the 'z' of data keys. An empty end means the
// end of the key space.
type regionSpan struct {
	start, end  []byte
	id, version uint64
	region      *Region // nil if the store was opened with NoRegions
}

// Region returns the region with an id.
func (s *Store) Region(id uint64) (Region, bool) {
	i, ok := slices.BinarySearchFunc(s.Regions, id, func(r Region, id uint64) int {
		return cmp.Compare(r.ID, id)
	})
	if !ok {
		return Region{}, false
	}
	return s.Regions[i], true
}

// RegionFinder returns a finder for the current regions of the store. It refers to s.Regions.
func (s *Store) RegionFinder() RegionFinder { return s.FinderOfSome(Region.Live) }

// FinderOfSome is RegionFinder for those regions for which keep returns true.
func (s *Store) FinderOfSome(keep func(Region) bool) RegionFinder {
	f := FinderOf(s.Regions)
	f.spans = slices.DeleteFunc(f.spans, func(x regionSpan) bool { return !keep(*x.region) })
	slices.SortStableFunc(f.spans, compareStarts)
	return f
}

func compareStarts(a, b regionSpan) int { return bytes.Compare(a.start, b.start) }

// FinderOf returns a finder for regions that are sorted by start key. The finder refers to the
// elements of regions.
func FinderOf(regions []Region) RegionFinder {
	f := RegionFinder{spans: make([]regionSpan, 0, len(regions))}
	for i := range regions {
		r := &regions[i]
		f.spans = append(f.spans, regionSpan{r.State.Region.StartKey, r.State.Region.EndKey, r.ID,
			r.State.Region.Epoch.Version, r})
	}
	return f
}

// LeanFinder returns a finder for a store that was opened with NoRegions. It holds only ranges and
// ids, so Find never finds a Region.
func (s *Store) LeanFinder() (RegionFinder, error) {
	var f RegionFinder
	err := s.EachRegion(func(r Region) error {
		if r.Live() {
			f.spans = append(f.spans, regionSpan{start: bytes.Clone(r.State.Region.StartKey),
				end: bytes.Clone(r.State.Region.EndKey), id: r.ID,
				version: r.State.Region.Epoch.Version})
		}
		return nil
	})
	f.spans = slices.Clip(f.spans)
	slices.SortStableFunc(f.spans, compareStarts)
	// A region mostly ends where the next one starts: share one copy of the key.
	for i := range f.spans {
		if i+1 < len(f.spans) && bytes.Equal(f.spans[i].end, f.spans[i+1].start) {
			f.spans[i].end = f.spans[i+1].start
		}
	}
	return f, err
}

// LiveRegions returns the regions that own data on this store, by start key.
func (s *Store) LiveRegions() []Region {
	out := make([]Region, 0, len(s.Regions))
	for _, r := range s.Regions {
		if r.Live() {
			out = append(out, r)
		}
	}
	slices.SortStableFunc(out, func(a, b Region) int {
		return bytes.Compare(a.State.Region.StartKey, b.State.Region.StartKey)
	})
	return out
}

// Regions yields the regions by start key. The finder must not be a LeanFinder.
func (f RegionFinder) Regions() iter.Seq[*Region] {
	return func(yield func(*Region) bool) {
		for _, s := range f.spans {
			if !yield(s.region) {
				return
			}
		}
	}
}

// Ranges yields the start and the end of each region, as in its descriptor, by start key.
func (f RegionFinder) Ranges() iter.Seq2[[]byte, []byte] {
	return func(yield func(start, end []byte) bool) {
		for _, s := range f.spans {
			if !yield(s.start, s.end) {
				return
			}
		}
	}
}

// Overlapped maps each region to one with a higher version that has some of its keys. TiKV would
// destroy the older replica, and delete these keys with it.
func (f RegionFinder) Overlapped() map[uint64]uint64 {
	out := map[uint64]uint64{}
	for i, a := range f.spans {
		for _, b := range f.spans[i+1:] {
			if len(a.end) > 0 && bytes.Compare(b.start, a.end) >= 0 {
				break
			}
			if a.version < b.version {
				out[a.id] = b.id
			} else if b.version < a.version {
				out[b.id] = a.id
			}
		}
	}
	return out
}

// indexOf returns the index of the last region that starts at or before a data key, or -1.
func (f RegionFinder) indexOf(key []byte) int {
	return sort.Search(len(f.spans), func(i int) bool {
		return bytes.Compare(f.spans[i].start, key[1:]) > 0
	}) - 1
}

// span returns the region that holds a data key (with the leading 'z'), or nil. If regions overlap,
// it returns the one that starts last.
func (f RegionFinder) span(key []byte) *regionSpan {
	if i := f.indexOfAnyKey(key); f.holds(i, key) {
		return &f.spans[i]
	}
	return nil
}

// indexOfAnyKey is indexOf, but returns -1 if the key is not a data key.
func (f RegionFinder) indexOfAnyKey(key []byte) int {
	if len(key) == 0 || key[0] != 'z' {
		return -1
	}
	return f.indexOf(key)
}

// isIndexOf reports whether indexOfAnyKey(key) is i, without a search. For a negative i, it
// always returns false.
func (f RegionFinder) isIndexOf(i int, key []byte) bool {
	isDataKey := len(key) > 0 && key[0] == 'z'
	if !isDataKey || i < 0 || i >= len(f.spans) {
		return false
	}
	if bytes.Compare(key[1:], f.spans[i].start) < 0 {
		return false
	}
	isLast := i+1 == len(f.spans)
	return isLast || bytes.Compare(key[1:], f.spans[i+1].start) < 0
}

// holds reports whether a data key is below the end of span i.
func (f RegionFinder) holds(i int, key []byte) bool {
	return i >= 0 && (len(f.spans[i].end) == 0 || bytes.Compare(key[1:], f.spans[i].end) < 0)
}

// Find returns the region that holds a data key.
func (f RegionFinder) Find(key []byte) (Region, bool) {
	if sp := f.span(key); sp != nil && sp.region != nil {
		return *sp.region, true
	}
	return Region{}, false
}

// ID returns the id of the region that holds a data key, or 0.
func (f RegionFinder) ID(key []byte) uint64 {
	if sp := f.span(key); sp != nil {
		return sp.id
	}
	return 0
}

// Version returns the version in the epoch of the region that holds a data key, or 0.
func (f RegionFinder) Version(key []byte) uint64 {
	if sp := f.span(key); sp != nil {
		return sp.version
	}
	return 0
}

// Touching returns the ids of the regions of which an SST with these boundaries may hold data.
func (f RegionFinder) Touching(smallest, largest ikey.Key) (ids []uint64) {
	f.EachTouching(smallest, largest, func(id uint64, _, _ []byte) { ids = append(ids, id) })
	return ids
}

// EachTouching is Touching with the start key and the end key of each region.
func (f RegionFinder) EachTouching(smallest, largest ikey.Key,
	fn func(id uint64, start, end []byte)) {
	lo, hi := smallest.User, largest.User
	// The end of a range tombstone is exclusive, and usually it is the border of two regions.
	endExclusive := largest.Seq == ikey.MaxSeq && largest.Kind == ikey.KindRangeDelete
	// Only data keys, which begin with 'z', belong to regions. The borders of regions lack the 'z'.
	if len(hi) == 0 || hi[0] < 'z' || len(lo) == 0 || lo[0] > 'z' {
		return
	}
	if lo[0] < 'z' {
		lo = []byte{'z'}
	}
	for i := max(f.indexOf(lo), 0); i < len(f.spans); i++ {
		sp := &f.spans[i]
		if hi[0] == 'z' {
			order := bytes.Compare(sp.start, hi[1:])
			startsAtExcludedEnd := order == 0 && endExclusive
			if order > 0 || startsAtExcludedEnd {
				break
			}
		}
		if len(sp.end) == 0 || bytes.Compare(sp.end, lo[1:]) > 0 {
			fn(sp.id, sp.start, sp.end)
		}
	}
}

// RegionOfUser returns the id of the live region that holds a raw user key, or 0.
func (s *Store) RegionOfUser(user []byte) (uint64, error) {
	mode, err := s.RawMode()
	if err != nil {
		return 0, err
	}
	if mode == RawV1 || mode == RawV1TTL {
		return s.RegionOf(append([]byte{mvcc.DataPrefix}, user...)), nil
	}
	return s.RegionOf(mvcc.LockKey(user)), nil
}

// RegionOf returns the id of the live region that holds a database key, or 0.
func (s *Store) RegionOf(key []byte) uint64 {
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		if lower, upper := r.Bounds(); bytes.Compare(key, lower) >= 0 &&
			bytes.Compare(key, upper) < 0 {
			return r.ID
		}
	}
	return 0
}

// OnlyVoterHere tells whether no other store has a voter of the region. Then every entry of the log
// is committed.
func (s *Store) OnlyVoterHere(r Region) bool {
	return !slices.ContainsFunc(r.State.Region.Peers, func(p raftstate.Peer) bool {
		return p.StoreID != s.Ident.StoreID && p.Role != raftstate.Learner
	})
}
