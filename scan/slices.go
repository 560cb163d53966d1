package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Slice is a part of the rows of a View that one thread can read while others read the next ones.
type Slice struct {
	Size     int64 // of the tables that end in it
	segments []segment
}

// Bounds are the first database key of the slice and the one behind it.
func (s Slice) Bounds() (lower, upper []byte) {
	return s.segments[0].lower, s.segments[len(s.segments)-1].upper
}

// RowBorder is where, at a key or a little before it, one part of the data may end and the next
// begin; false: nowhere.
func (mode RawMode) RowBorder(key []byte) ([]byte, bool) {
	if mode == RawV1 || mode == RawV1TTL {
		return bytes.Clone(key), true // each key is a row of its own
	}
	b, ok := mvcc.RowBorder(key)
	return bytes.Clone(b), ok
}

// Slices cuts the rows of [lower, upper), raw user keys, nil meaning open, at the ends of tables.
// The tables of a slice have at least size bytes together.
func (v *View) Slices(lower, upper []byte, size int64) []Slice {
	return v.slices(v.segments(v.dbBound(lower), v.dbBound(upper)), size)
}

// SliceOf returns the rows of [lower, upper), database keys, as one slice. Its Size is not set.
func (v *View) SliceOf(lower, upper []byte) Slice {
	return Slice{segments: v.segments(lower, upper)}
}

// SliceRows opens the rows of slices that ascend.
func (v *View) SliceRows(all []Slice) (*Rows, error) {
	var segs []segment
	var of []int
	for i, s := range all {
		segs = append(segs, s.segments...)
		for range s.segments {
			of = append(of, i)
		}
	}
	r, err := v.rows(segs)
	if err != nil {
		return nil, err
	}
	r.sliceOf = of
	return r, nil
}

// Slice is the position of the slice, among those given to SliceRows, that holds the present row.
func (r *Rows) Slice() int { return r.sliceOf[r.seg] }

func (v *View) slices(segs []segment, least int64) []Slice {
	type end struct {
		key  []byte
		size int64
	}
	var ends []end
	if len(segs) > 0 {
		lower, upper := segs[0].lower, segs[len(segs)-1].upper
		for _, name := range []string{CFWrite, CFDefault} {
			for _, f := range v.Store.DB.CF(name).Files() {
				at, ok := v.Raw.RowBorder(f.Largest.User)
				if ok && bytes.Compare(f.Largest.User, lower) >= 0 && bytes.Compare(f.Smallest.User,
					upper) < 0 {
					ends = append(ends, end{at, int64(f.Size)})
				}
			}
		}
	}
	slices.SortFunc(ends, func(a, b end) int { return bytes.Compare(a.key, b.key) })
	var out []Slice
	var cur Slice
	var size int64
	cut := func() {
		if cur.Size += size; len(cur.segments) > 0 {
			out = append(out, cur)
			cur = Slice{}
		}
		size = 0
	}
	for _, e := range ends {
		for len(segs) > 0 && bytes.Compare(segs[0].upper, e.key) <= 0 {
			cur.segments, segs = append(cur.segments, segs[0]), segs[1:]
		}
		if size += e.size; size < least {
			continue
		}
		if len(segs) > 0 && bytes.Compare(segs[0].lower, e.key) < 0 {
			head := segs[0]
			head.upper, segs[0].lower = e.key, e.key
			cur.segments = append(cur.segments, head)
		}
		cut()
	}
	cur.segments = append(cur.segments, segs...)
	cut()
	return out
}
