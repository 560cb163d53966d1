package check

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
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
	limit := w.part.Upper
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
	w.key = w.key[:0]
	for w.writes.Valid() && bytes.Compare(w.writes.User(), limit) < 0 {
		// Take a run of records from one batch, or only the current record if the stream offers no
		// batch. n counts the plain records, which the cursor then skips.
		b, from, to := w.writes.Stretch(limit)
		n, got := 0, plainRecord
		if b == nil {
			if got = w.checkPlainRecord(w.writes.User(), w.writes.Seq()<<8|uint64(w.writes.Kind()),
				w.writes.Value()); got == plainRecord {
				n = 1
			}
		} else {
			for n = 0; from+n < to; n++ {
				if got = w.checkPlainRecord(b.User(from+n), b.Trailer(from+n),
					b.Value(from+n)); got != plainRecord {
					break
				}
			}
		}
		if n > 0 {
			if err := w.countRecords(ctx, n, w.writes.User()); err != nil {
				return err
			}
			if b == nil {
				w.writes.Next()
			} else {
				w.writes.Skip(from + n)
			}
		}
		switch got {
		case oddKey:
			return nil
		case oddRecord:
			w.needed, w.optionalValues, w.hasBadRecord = w.needed[:0], w.optionalValues[:0], false
			return w.checkRestOfKey(ctx)
		}
	}
	return nil
}

// plainness is the result of checkPlainRecord.
type plainness int

const (
	plainRecord plainness = iota // done: it is hidden, or valid without a default row
	oddRecord                    // it needs the full check of checkWrite
	oddKey                       // its key is not that of a transactional record
)

// checkPlainRecord checks one physical record of the write column family, which may be hidden or a
// tombstone. For a valid record without a default row, it does the same as checkWrite. trailer is
// RocksDB's sequence number and kind.
func (w *shard) checkPlainRecord(user []byte, trailer uint64, value []byte) plainness {
	n := len(user) - 8 // the length of the key without its timestamp
	if n <= 0 || n != len(w.key) || !bytes.Equal(user[:n], w.key) {
		// A new row begins.
		prefix, ts, ok := mvcc.SplitKey(user)
		if !ok {
			return oddKey
		}
		w.key = append(w.key[:0], prefix...)
		w.newest, w.supersededAt, w.latest = true, 0, ts
		w.sum.begin(prefix)
	} else {
		ts := mvcc.KeyTS(user)
		if ts == w.latest {
			return plainRecord // an older record of the same key is hidden
		}
		w.latest = ts
	}
	// Tombstones, and records below a range tombstone, need no check. A blob index needs the full
	// one.
	switch ikey.Kind(trailer) {
	case ikey.KindDelete, ikey.KindSingleDelete:
		return plainRecord
	case ikey.KindPut:
	default:
		return oddRecord
	}
	if w.writes.Covered(user, trailer>>8) {
		return plainRecord
	}
	// Leave a record to checkWrite if it does not decode, if its start_ts does not fit its
	// commit_ts (w.latest), or if it has a value in the default column family.
	p, err := mvcc.PeekWrite(value)
	if err != nil || p.Type == mvcc.WriteRollback && p.StartTS != w.latest ||
		p.StartTS > w.latest || p.NeedsDefault() {
		return oddRecord
	}
	if p.Type == mvcc.WritePut || p.Type == mvcc.WriteDelete {
		w.newest, w.supersededAt = false, w.latest
	}
	w.sum.addVersion(w.latest, p.Type, value)
	w.counts.Writes++
	return plainRecord
}
