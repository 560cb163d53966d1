package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Cuts returns the keys that split column families into n parts of about the same size.
// All versions of a row are in the same part. It can return fewer keys, if there are few rows.
// Only the SSTs count that are wanted.
func (s *Store) Cuts(n int, mode RawMode, wanted func(rocks.LevelFile) bool,
	families ...string) (out [][]byte) {
	type weight struct {
		key  []byte
		size uint64
	}
	var all []weight
	var sum, at uint64
	add := func(key []byte, size uint64) {
		if key, ok := mode.RowBorder(key); ok {
			all = append(all, weight{key, size})
			sum += size
		}
	}
	var total uint64
	for _, name := range families {
		for _, f := range s.DB.CF(name).Files() {
			if wanted(f) {
				total += f.Size
			}
		}
	}
	for _, name := range families {
		cf := s.DB.CF(name)
		for _, f := range cf.Files() {
			// The end of an SST is enough if it is smaller than a part.
			if wanted(f) && (f.Size <= total/uint64(n) || !cutsInside(cf, f, n, add)) {
				add(f.Largest.User, f.Size)
			}
		}
	}
	slices.SortFunc(all, func(a, b weight) int { return bytes.Compare(a.key, b.key) })
	for _, w := range all {
		if at += w.size; at*uint64(n) >= sum*uint64(len(out)+1) && len(out) < n-1 &&
			(len(out) == 0 || bytes.Compare(w.key, out[len(out)-1]) > 0) {
			out = append(out, w.key)
		}
	}
	return out
}

// cutsInside calls add with borders between blocks of a table. It returns false if there are none.
func cutsInside(cf *rocks.CF, f rocks.LevelFile, n int, add func(key []byte, size uint64)) bool {
	r, done, err := cf.Table(f.FileMeta)
	if err != nil {
		return false
	}
	bs := r.BlockBounds()
	step := max(1, len(bs)/(2*n))
	for i := step - 1; i < len(bs); i += step {
		add(bs[i].Separator, uint64(step)*bs[i].Size)
	}
	_ = done() // closes an idle file at most
	return len(bs) > 0
}
