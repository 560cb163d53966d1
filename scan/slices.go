package scan

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Slice is a key range of a View, reduced to the keys that live regions have (segments). Slices let
// a caller read many ranges with one iterator: make each with SliceOf, and pass all to SliceRows.
// Rows.Slice then tells to which range the current row belongs.
type Slice struct{ segments []segment }

// RowBorder returns a key, at key or a little before it, at which the data can be split without
// dividing the versions of a row. It returns false if there is none.
func (mode RawMode) RowBorder(key []byte) ([]byte, bool) {
	if mode == RawV1 || mode == RawV1TTL {
		return bytes.Clone(key), true // each key is a row of its own
	}
	b, ok := mvcc.RowBorder(key)
	return bytes.Clone(b), ok
}

// SliceOf returns the rows of [lower, upper), database keys, as one slice.
func (v *View) SliceOf(lower, upper []byte) Slice {
	return Slice{segments: v.segments(lower, upper)}
}

// SliceRows returns one iterator over the rows of all slices, which must be in key order.
func (v *View) SliceRows(all []Slice) (*Rows, error) {
	var segs []segment
	var sliceOf []int // for each element of segs, the index of its slice in all
	for i, s := range all {
		segs = append(segs, s.segments...)
		for range s.segments {
			sliceOf = append(sliceOf, i)
		}
	}
	r, err := v.openRows(segs)
	if err != nil {
		return nil, err
	}
	r.sliceOf = sliceOf
	return r, nil
}

// Slice is the position of the slice, among those given to SliceRows, that holds the present row.
func (r *Rows) Slice() int { return r.sliceOf[r.seg] }
