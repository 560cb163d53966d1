package rewind_test

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// GCEntry is one point entry of a write-CF compaction, in the order RocksDB merges them: ascending
// keys, so one key's versions newest first, and for the same key and commit_ts the newest sequence
// number first.
//
// Kind is RocksDB's kind of record, so KindDelete is a tombstone. An MVCC Delete has KindPut, like
// the other write records: their type is in Value.
type GCEntry struct {
	Key      []byte // 'z'|enc(user key), without the timestamp
	CommitTS mvcc.TS
	Kind     byte // KindPut, KindDelete or KindBlobIndex
	Value    []byte
}

// DefaultRow names a row of the default CF.
type DefaultRow struct {
	Key     []byte // 'z'|enc(user key)
	StartTS mvcc.TS
}

// GCResult is the output of one compaction, and the deletions that follow from it.
type GCResult struct {
	Kept        []GCEntry    // the output files, tombstones included
	DefaultRows []DefaultRow // deleted from the default CF
	// WorkerKeys are passed to TiKV's GC worker. It deletes all their versions up to the safe point
	// from the entire database.
	WorkerKeys   [][]byte
	FilteredPuts int // Puts among the versions removed by the filter
}

// GCFilter models the garbage collection that TiKV does while it compacts SSTs of the write CF. For
// each key, it looks at the versions at or below the safe point. It keeps the newest Put or Delete,
// and drops all others.
//
// The filter sees only the SSTs of one compaction. That is why a rewind must not just hide versions
// behind RocksDB tombstones. For example, a key has Puts at 10 and 30, and a rewind to 20 hides the
// second. Later the safe point passes 30, and a compaction reads both Puts, but not the SST with
// the tombstone. It drops the Put at 10, and the row is lost.
//
// entries is the input of the compaction, in merge order. bottommost says that no SST below
// overlaps it. A blob index is kept unread. Dropping an older version leaves no tombstone, but
// dropping a newer Rollback or Lock does. RocksDB's snapshots are not modelled.
//
// Source: tikv src/server/gc_worker/compaction_filter.rs (WriteCompactionFilter::do_filter),
// rocksdb db/compaction/compaction_iterator.cc, master.
func GCFilter(entries []GCEntry, safePoint mvcc.TS, bottommost bool) (GCResult, error) {
	var res GCResult
	f := gcFilter{safePoint: safePoint, bottommost: bottommost, res: &res}
	for i, e := range entries {
		if i > 0 && entries[i-1].CommitTS == e.CommitTS && bytes.Equal(entries[i-1].Key, e.Key) {
			// The newer entry of the same internal key hides this one before the filter could see
			// it.
			continue
		}
		if e.Kind == mvcc.KindDelete {
			if !bottommost {
				res.Kept = append(res.Kept, e)
			}
			continue
		}
		if err := f.add(e); err != nil {
			return GCResult{}, err
		}
	}
	f.endKey()
	return res, nil
}

// gcFilter is the state of GCFilter between two entries.
type gcFilter struct {
	safePoint  mvcc.TS
	bottommost bool
	res        *GCResult

	// key is the current key, which the next two fields describe. add resets all three at the first
	// version ≤ safePoint of another key. started is false before the first such version.
	key                 []byte
	removeOlder         bool // the first Put or Delete ≤ safe point was met
	versionsBelowDelete int  // older versions met after a bottommost Delete; -1: no such Delete
	started             bool
}

// add keeps or drops one entry that is no tombstone, and records the outcome in f.res.
func (f *gcFilter) add(e GCEntry) error {
	if e.CommitTS > f.safePoint || e.Kind != mvcc.KindPut {
		f.res.Kept = append(f.res.Kept, e)
		return nil
	}
	if !f.started || !bytes.Equal(f.key, e.Key) {
		f.endKey()
		f.started, f.key, f.removeOlder, f.versionsBelowDelete = true, e.Key, false, -1
	} else if f.versionsBelowDelete >= 0 {
		f.versionsBelowDelete++
	}
	w, err := mvcc.PeekWrite(e.Value)
	if err != nil {
		return err
	}
	// Keep the newest Put or Delete. Drop the Rollbacks and Locks above it, and all older versions.
	older := f.removeOlder
	drop := older
	if !older {
		switch w.Type {
		case mvcc.WriteRollback, mvcc.WriteLock:
			drop = true
		case mvcc.WritePut:
			f.removeOlder = true
		case mvcc.WriteDelete:
			f.removeOlder = true
			if f.bottommost {
				f.versionsBelowDelete = 0
			}
		}
	}
	if !drop {
		f.res.Kept = append(f.res.Kept, e)
		return nil
	}
	if w.Type == mvcc.WritePut {
		f.res.FilteredPuts++
	}
	if w.NeedsDefault() {
		f.res.DefaultRows = append(f.res.DefaultRows, DefaultRow{Key: e.Key, StartTS: w.StartTS})
	}
	// A dropped Rollback or Lock leaves a tombstone, unless no file below overlaps.
	if !older && !f.bottommost {
		f.res.Kept = append(f.res.Kept, GCEntry{Key: e.Key, CommitTS: e.CommitTS,
			Kind: mvcc.KindDelete})
	}
	return nil
}

// endKey hands a key over to the GC worker when a Delete is all that this compaction has of it.
func (f *gcFilter) endKey() {
	if f.started && f.versionsBelowDelete == 0 {
		f.res.WorkerKeys = append(f.res.WorkerKeys, f.key)
	}
	f.versionsBelowDelete = -1
}
