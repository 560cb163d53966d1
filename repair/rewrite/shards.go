package rewrite

import (
	"bytes"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

type shard struct{ lower, upper []byte }

// shards splits the data range into parts with about the same number of bytes. If there are enough
// tables, each table of the lowest level is in one part, because ahead needs whole tables.
func (w *Rewriter) shards() []shard {
	var lowest []*manifest.FileMeta
	for _, files := range w.store.DB.CF(scan.CFWrite).Meta.Levels[1:] {
		if len(files) > 0 {
			lowest = files
		}
	}
	out := []shard{{lower: []byte{'z'}}}
	for _, at := range w.store.Cuts(4*w.Threads(), scan.RawNone, nil, scan.CFWrite) {
		if len(lowest) >= 2*w.Threads() {
			at = tableBorder(lowest, at)
		}
		last := &out[len(out)-1]
		if bytes.Compare(at, last.lower) > 0 {
			last.upper = at
			out = append(out, shard{lower: at})
		}
	}
	out[len(out)-1].upper = []byte{'z' + 1}
	return out
}

// tableBorder returns the first row behind the table that has the row at; nil if it is the last
// table. Outside of tables, it returns at.
func tableBorder(files []*manifest.FileMeta, at []byte) []byte {
	i := sort.Search(len(files), func(i int) bool {
		return bytes.Compare(files[i].Largest.User, at) >= 0
	})
	if i == len(files) || bytes.Compare(files[i].Smallest.User, at) >= 0 {
		return at
	}
	if i+1 == len(files) {
		return nil
	}
	row, _ := mvcc.RowBorder(files[i+1].Smallest.User)
	return row
}
