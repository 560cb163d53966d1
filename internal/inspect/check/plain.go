package check

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

const (
	// timestampLen is the number of bytes that the timestamp takes at the end of a key.
	timestampLen = 8
	// kindBits are the low bits of a RocksDB trailer. The sequence number lies above them.
	kindBits = 8
)

// checkPlainRows is the fast path of the MVCC checks. It handles "plain" rows, which have neither a
// lock nor a value in the default column family. In many stores these are almost all rows. It
// checks their write records in batches, without moving a cursor for each record.
//
// It returns at the first row of another kind. If a record needs the full check, it lets
// checkRestOfKey finish that row, and returns.
//
// All write records below the next default row and the next lock belong to earlier user keys,
// because no encoded user key is a proper prefix of another one.
func (w *shard) checkPlainRows(ctx context.Context) error {
	// w.writes, w.defaults and w.locks are the cursors of the three column families. The plain rows
	// end at limit: the next row with a record in default or lock.
	limit := w.span.End
	if w.defaults.Valid() {
		prefix, _, ok := mvcc.SplitKey(w.defaults.User())
		if !ok {
			return nil // a stray key, which may lie between the versions of a row
		}
		limit = scan.MinKey(limit, prefix)
	}
	if w.locks.Valid() {
		limit = scan.MinKey(limit, w.locks.User())
	}
	w.key = w.key[:0] // the current row: none yet
	for w.writes.Valid() && bytes.Compare(w.writes.User(), limit) < 0 {
		// Check records until one is not plain, and count the plain ones in n. Stretch returns the
		// next records as the positions [from, to) of an SST's batch. Without a batch, as in a
		// memtable, check only the current record.
		batch, from, to := w.writes.Stretch(limit)
		n, got := 0, plainRecord
		if batch == nil {
			trailer := w.writes.Seq()<<kindBits | uint64(w.writes.Kind())
			got = w.checkPlainRecord(w.writes.User(), trailer, w.writes.Value())
			if got == plainRecord {
				n = 1
			}
		} else {
			for i := from; i < to; i++ {
				got = w.checkPlainRecord(batch.User(i), batch.Trailer(i), batch.Value(i))
				if got != plainRecord {
					break
				}
				n++
			}
		}
		// Move the cursor past the plain records.
		if n > 0 {
			if err := w.countRecords(ctx, n, w.writes.User()); err != nil {
				return err
			}
			if batch == nil {
				w.writes.Next()
			} else {
				nextPosition := from + n
				w.writes.Skip(nextPosition)
			}
		}
		switch got {
		case malformedKey:
			return nil // the caller's slow path continues at this key
		case needsFullCheck:
			// The full check lists the values that a row must have (needed) or may have
			// (optionalValues) in the default column family. This row has none so far, so clear
			// the state of the previous row.
			w.needed, w.optionalValues, w.hasBadRecord = w.needed[:0], w.optionalValues[:0], false
			return w.checkRestOfKey(ctx)
		}
	}
	return nil
}

// plainness is the result of checkPlainRecord.
type plainness int

const (
	plainRecord    plainness = iota // done: it is hidden, or valid without a default row
	needsFullCheck                  // it needs the full check of checkWrite
	malformedKey                    // its key is not that of a transactional record
)

// checkPlainRecord checks one physical record of the write column family, which may be hidden or a
// tombstone. For a valid record without a default row, it does the same as checkWrite. trailer is
// RocksDB's sequence number and kind.
//
// The records must come in RocksDB's order. The function tracks the current row in w, so that the
// full check can take over in its middle. It adds each valid version to the checksum w.sum.
func (w *shard) checkPlainRecord(user []byte, trailer uint64, value []byte) plainness {
	n := len(user) - timestampLen // the length of the key without its timestamp
	if n <= 0 || n != len(w.key) || !bytes.Equal(user[:n], w.key) {
		// A new row begins.
		prefix, ts, ok := mvcc.SplitKey(user)
		if !ok {
			return malformedKey
		}
		w.key = append(w.key[:0], prefix...)
		// The row's newest Put or Delete is still to come, so nothing supersedes a version yet.
		w.awaitsNewest, w.supersededAt = true, 0
		w.lastCommitTS = ts
		w.sum.begin(prefix)
	} else {
		ts := mvcc.KeyTS(user)
		if ts == w.lastCommitTS {
			return plainRecord // an older record of the same key is hidden
		}
		w.lastCommitTS = ts
	}
	// Tombstones, and records below a range tombstone, need no check. A blob index needs the full
	// one.
	switch ikey.Kind(trailer) {
	case ikey.KindDelete, ikey.KindSingleDelete:
		return plainRecord
	case ikey.KindPut:
	default:
		return needsFullCheck
	}
	if w.writes.Covered(user, trailer>>kindBits) {
		return plainRecord
	}
	// Leave a record to checkWrite if it does not decode, if its start_ts does not fit its
	// commit_ts (w.lastCommitTS), or if it has a value in the default column family.
	p, err := mvcc.PeekWrite(value)
	if err != nil || !startFitsCommit(p.Type, p.StartTS, w.lastCommitTS) || p.NeedsDefault() {
		return needsFullCheck
	}
	w.supersedeOlderVersions(p.Type, w.lastCommitTS)
	w.sum.addVersion(w.lastCommitTS, p.Type, value)
	w.counts.Writes++
	return plainRecord
}
