package rewrite

import (
	"bytes"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// shard is a part of the keys that one thread rewrites.
type shard = scan.Span

const (
	shardBytes           = 16 << 20
	minShards, maxShards = 8, 1024
)

// shards splits the data range into parts with about the same number of bytes to read. The parts do
// not depend on the number of threads, because the SSTs with new records end where shards do.
//
// A rewind does not read "settled" SSTs, which are too old to change, so their bytes do not count.
//
// If no SST is settled, and the lowest level has enough SSTs, each cut moves to a border between
// these SSTs. One shard then reads all of such an SST. So it can write the replacement of the SST
// in the same pass (aheadWriter), and no block is read twice.
func (w *Rewriter) shards() []shard {
	var lowest []*manifest.FileMeta
	cf := w.store.DB.CF(scan.CFWrite)
	for _, files := range cf.Meta.Levels[1:] {
		if len(files) > 0 {
			lowest = files
		}
	}
	var size uint64
	isRead := func(f rocks.LevelFile) bool { return !w.isSettled(f) }
	for _, f := range cf.Files() {
		if isRead(f) {
			size += f.Size
		}
	}
	n := min(max(int(size/shardBytes), minShards), maxShards)
	enoughSSTs := 2*len(lowest) >= n     // one for every two shards
	out := []shard{{Start: []byte{'z'}}} // all data keys begin with 'z'
	for _, at := range w.store.Cuts(n, scan.RawNone, isRead, scan.CFWrite) {
		if len(w.settled) == 0 && enoughSSTs {
			at = sstBorder(lowest, at)
		}
		last := &out[len(out)-1]
		// sstBorder can return nil, or the same border for two cuts. Skip those.
		if bytes.Compare(at, last.Start) > 0 {
			last.End = at
			out = append(out, shard{Start: at})
		}
	}
	out[len(out)-1].End = []byte{'z' + 1}
	return out
}

// sstBorder moves a cut that would divide an SST forward, to the first row of the next SST. It
// returns nil if there is no next SST, and the same cut if it divides none. files are the SSTs of
// one level, in key order.
func sstBorder(files []*manifest.FileMeta, cut []byte) []byte {
	i := sort.Search(len(files), func(i int) bool {
		return bytes.Compare(files[i].Largest.User, cut) >= 0
	})
	if i == len(files) || bytes.Compare(files[i].Smallest.User, cut) >= 0 {
		return cut
	}
	if i+1 == len(files) {
		return nil
	}
	row, _ := mvcc.RowBorder(files[i+1].Smallest.User)
	return row
}
