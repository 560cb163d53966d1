package rewrite

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Read notes some facts about the deleted versions. With them, package keptrows completes the undo
// files without another pass over these versions.

// A rewind is large if it exceeds one of these limits. Nothing then copies its rows in the outage.
const (
	MaxSmallRecords   = 100_000  // deleted write records
	MaxSmallLongBytes = 64 << 20 // DeletedValues.LongBytes
)

// DeletedValues has these facts.
type DeletedValues struct {
	// ValueSSTs and ValueBlobs are the files with the long values of the deleted versions and of
	// all locks. They map the numbers of the files to their sizes.
	ValueSSTs, ValueBlobs map[uint64]uint64
	// LongBytes is the size of these values, and of the long values that they have replaced. Above
	// MaxSmallLongBytes, it leaves out the latter, and counts blobs with their stored size.
	LongBytes int64

	// absent has a record for each changed row without a value at T, by its database key without a
	// timestamp. Index entries are among them only as far as ExistedAt has memory for them.
	absent rocks.Spools
}

func (d *DeletedValues) merge(o *DeletedValues) {
	maps.Copy(d.ValueSSTs, o.ValueSSTs)
	maps.Copy(d.ValueBlobs, o.ValueBlobs)
	d.LongBytes, d.absent = d.LongBytes+o.LongBytes, append(d.absent, o.absent...)
}

// IsLarge tells whether the rewind of this store is large. Each run comes to the same result.
func (e *Effect) IsLarge() bool {
	return e.VersionsRemoved > int64(limits.Of(MaxSmallRecords)) || isTooLong(e.LongBytes)
}

func isTooLong(bytes int64) bool { return bytes > int64(limits.Of(MaxSmallLongBytes)) }

// ReplacedSSTs returns the numbers of the write-CF SSTs that the rewind replaces.
func (e *Effect) ReplacedSSTs() []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(e.changed)),
		func(number uint64) bool { return e.changed[number] == 0 })
}

// noteDeleted notes the files with the long value that a transaction has written to a row. A value
// that cannot be read is in none. Index entries do not count: no deleted-rows file has them.
func (v *valueChecker) noteDeleted(row []byte, startTS mvcc.TS) error {
	if countIfIndex(row) > 0 {
		return nil
	}
	at, err := v.in.Find(v.keyOf(row, startTS))
	if at == nil {
		return errs.IgnoreUnreadable(err)
	}
	if f := at.File(); f != nil {
		v.effect.ValueSSTs[f.Number] = f.Size
	}
	size := len(at.Value())
	if at.Kind() == ikey.KindBlobIndex && v.store.Titan != nil {
		blob, _ := titan.ParseIndex(at.Value()) // after an error, it names no file
		if f, isLive := v.store.Titan.Manifest().Files[blob.File]; isLive {
			v.effect.ValueBlobs[f.Number], size = f.Size, int(blob.Size)
		}
		if !isTooLong(v.longBytes.Load()) {
			var value []byte
			value, err = v.store.Value(scan.CFDefault, at.Kind(), v.key, at.Value())
			size = len(value)
		}
	}
	v.addLongBytes(size)
	return errs.IgnoreUnreadable(err)
}

// noteReplaced counts the long value that a changed row has at T.
func (v *valueChecker) noteReplaced(row []byte, startTS mvcc.TS) error {
	if countIfIndex(row) > 0 || isTooLong(v.longBytes.Load()) {
		return nil
	}
	value, _, err := v.in.Get(v.keyOf(row, startTS))
	v.addLongBytes(len(value))
	return errs.IgnoreUnreadable(err)
}

func (v *valueChecker) addLongBytes(n int) {
	v.effect.LongBytes += int64(n)
	v.longBytes.Add(int64(n))
}

// noteAbsent notes that a changed row has no value at T.
func (r *shardReader) noteAbsent(row []byte) {
	const overhead = 32 // of an element of a map
	w := r.rewriter
	if w.absentRoom.Add(-int64(len(row)+overhead)) >= 0 || countIfIndex(row) == 0 {
		r.absent.Add(ikey.Key{User: row, Kind: ikey.KindPut}, nil)
	}
}

// EachAbsentRow calls fn for the changed rows without a value at T, in order. row is the database
// key without a timestamp. It may leave out index entries.
func (d *DeletedValues) EachAbsentRow(fn func(row []byte) error) error {
	return d.absent.Each(0, func(k ikey.Key, _ []byte) error { return fn(k.User) })
}

// AbsentBytes returns about the size of these rows as records.
func (d *DeletedValues) AbsentBytes() int64 {
	_, bytes := d.absent.Size()
	return bytes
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
	load := sync.OnceValues(func() (map[string]bool, error) {
		rows := map[string]bool{}
		return rows, e.EachAbsentRow(func(row []byte) error {
			rows[string(row)] = true
			return nil
		})
	})
	e.ExistedAt = func(t mvcc.TS, row []byte) (existed, isKnown bool) {
		isAbsent, err := load()
		return !isAbsent[string(row)], err == nil && t == w.options.T
	}
}
