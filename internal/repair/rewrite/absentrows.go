package rewrite

import (
	"cmp"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The data loss of a rewind depends on whether each changed row existed at T. Rewriter.Read looks
// that up in the old SSTs. It remembers the answers, so that counting the loss need not decompress
// the same blocks again.

// absentRows are the rows that have a record after T, but no value at T.
type absentRows struct {
	// at is T if hashes has all these rows. It is 0 if they do not fit into memory.
	at     mvcc.TS
	hashes []uint64 // of their database keys, without timestamps
	sort   sync.Once
}

// memoryWithoutLimit stands for an Options.Memory of 0, where a share of it is needed.
const memoryWithoutLimit = 512 << 20

// mostAbsentRows returns how many rows absentRows may have. They take a 128th of the memory.
func (w *Rewriter) mostAbsentRows() int64 {
	const bytesEach = 8
	return int64(limits.Of(int(cmp.Or(w.options.Memory, memoryWithoutLimit) / 128 / bytesEach)))
}

// noteAbsent remembers that a changed row has no value at T.
func (r *shardReader) noteAbsent(row []byte) {
	if w := r.rewriter; w.absentCount.Add(1) <= w.mostAbsentRows() {
		r.effect.absent.hashes = append(r.effect.absent.hashes, xxh3.Hash(row))
	}
}

// ExistedAt tells whether a reader at t finds a row, without reading a file. row is its database
// key without a timestamp, and must have a write record that the rewind deletes. isKnown is false
// if t is not the T of the rewind, or if the rewind deletes too many new rows to remember them.
func (e *Effect) ExistedAt(t mvcc.TS, row []byte) (existed, isKnown bool) {
	a := e.absent
	if a == nil || a.at == 0 || a.at != t {
		return false, false
	}
	a.sort.Do(func() { slices.Sort(a.hashes) })
	_, isAbsent := slices.BinarySearch(a.hashes, xxh3.Hash(row))
	return !isAbsent, true
}
