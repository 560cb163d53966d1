package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Cuts returns the keys that split column families into n parts of about the same size.
// All versions of a row are in the same part. It can return fewer keys, if there are few rows.
// It counts only the SSTs that wanted accepts.
func (s *Store) Cuts(n int, mode RawMode, wanted func(rocks.LevelFile) bool,
	families ...string) (out [][]byte) {
	var total, sizeSoFar uint64
	for _, name := range families {
		for _, f := range s.DB.CF(name).Files() {
			if wanted(f) {
				total += f.Size
			}
		}
	}
	part := total / uint64(n)
	var all []border
	for _, name := range families {
		cf := s.DB.CF(name)
		for _, f := range cf.Files() {
			if wanted(f) {
				all = append(all, borders(cf, f, part)...)
			}
		}
	}
	slices.SortFunc(all, func(a, b border) int { return bytes.Compare(a.key, b.key) })
	for _, b := range all {
		sizeSoFar += b.size
		// A cut inside an SST makes both parts read the same block. So the end of an SST is
		// accepted from a quarter of a part before the ideal place, and another key only from a
		// quarter after.
		due := part*uint64(len(out)+1) + part/4
		if b.isLast {
			due -= part / 2
		}
		key, ok := mode.RowBorder(b.key)
		if !ok || sizeSoFar < due {
			continue
		}
		afterLastCut := len(out) == 0 || bytes.Compare(key, out[len(out)-1]) > 0
		if afterLastCut && len(out) < n-1 {
			out = append(out, key)
		}
	}
	return out
}

// border is a key in an SST at which Cuts may cut. size counts the bytes since the previous border
// of that SST.
type border struct {
	key  []byte
	size uint64
	// isLast tells that key is the largest key of the SST.
	isLast bool
}

// borders returns the places at which an SST may be cut. Its end is always one. An SST of more than
// part bytes also has borders between its blocks, about every eighth of a part, if it can be
// opened.
func borders(cf *rocks.CF, f rocks.LevelFile, part uint64) (out []border) {
	left := f.Size
	if f.Size > part {
		if r, done, err := cf.Table(f.FileMeta); err == nil {
			var size uint64
			for _, b := range r.BlockBounds() {
				size += b.Size
				if size >= part/8 && size < left {
					out = append(out, border{key: b.Separator, size: size})
					left, size = left-size, 0
				}
			}
			_ = done() // the SST was only read, so an error of closing it does not matter
		}
	}
	return append(out, border{key: f.Largest.User, size: left, isLast: true})
}
