package rewrite

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Read notes some facts about the changed rows. With them, package keptrows completes the undo
// files without another pass over these rows.

// A rewind is large if it exceeds one of these limits. Nothing then copies its rows in the outage.
const (
	MaxSmallRecords   = 100_000  // deleted write records
	MaxSmallFileBytes = 64 << 20 // Effect.RowFileBytes
)

// IsLarge tells whether the rewind of this store is large. Each run comes to the same result.
func (e *Effect) IsLarge() bool {
	return e.VersionsRemoved > int64(limits.Of(MaxSmallRecords)) ||
		e.RowFileBytes() > int64(limits.Of(MaxSmallFileBytes))
}

// RowFiles returns the files that can hold a version or a value of a changed row.
func (e *Effect) RowFiles() []RowFile { return e.rows.listFiles() }

// RowFileBytes returns their size.
func (e *Effect) RowFileBytes() (n int64) {
	for _, f := range e.RowFiles() {
		n += f.Size
	}
	return n
}

// NoteChanged adds a row for RowFiles, by its database key without a timestamp. The rewind itself
// adds those that lose a version or a lock. No deleted-rows file has index entries.
func (e *Effect) NoteChanged(row []byte) {
	if countIfIndex(row) == 0 {
		e.rows.add(row)
	}
}

// ReplacedSSTs returns the numbers of the write-CF SSTs that the rewind replaces.
func (e *Effect) ReplacedSSTs() []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(e.changed)),
		func(number uint64) bool { return e.changed[number] == 0 })
}

// EstimateLongBytes returns about the size of the long values that the rewind deletes. It reads a
// sample of them.
func (e *Effect) EstimateLongBytes(s *scan.Store) (total int64, err error) {
	const sample = 32
	values := s.Values(scan.SpanOf(nil, nil).End)
	deleted := slices.Concat(e.newRecords(scan.CFDefault))
	count, _ := deleted.Size()
	var seen, size int
	err = deleted.Each(0, func(k ikey.Key, _ []byte) (err error) {
		if seen%(count/sample+1) == 0 {
			var value []byte
			value, _, err = values.Get(k.User)
			size = len(value)
		}
		seen, total = seen+1, total+int64(size)
		return errs.IgnoreUnreadable(err)
	})
	return total, cmp.Or(err, values.Close())
}

// noteAbsent notes that a changed row has no value at T, as far as Effect.ExistedAt has memory.
func (r *shardReader) noteAbsent(row []byte) {
	const overhead = 32 // of a string in a growing list
	if r.rewriter.absentRoom.Add(-int64(len(row)+overhead)) >= 0 {
		r.effect.absent = append(r.effect.absent, string(row))
	}
}

// memoryWithoutLimit stands for an Options.Memory of 0, where a share of it is needed.
const memoryWithoutLimit = 512 << 20

// memoryShare returns an nth of the memory.
func (w *Rewriter) memoryShare(n int64) int64 {
	return cmp.Or(w.options.Memory, memoryWithoutLimit) / n
}

// answerExistedAt sets e.ExistedAt, if the absent rows fit into memory.
func (w *Rewriter) answerExistedAt(e *Effect) {
	if w.absentRoom.Load() < 0 {
		return
	}
	absent := e.absent
	e.ExistedAt = func(t mvcc.TS, row []byte) (existed, isKnown bool) {
		_, isAbsent := slices.BinarySearch(absent, string(row))
		return !isAbsent, t == w.options.T
	}
}
