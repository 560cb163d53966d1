package check

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// plain checks rows that have neither a default row nor a lock. In many stores these are almost all
// rows. Their write records need no other column family, so plain checks whole batches without
// moving a cursor for each record.
//
// plain returns at the first row of another kind. If a record needs a closer look, plain passes the
// rest of its row to rest and returns.
//
// The limit is right because no encoded user key is a proper prefix of another one. So a write
// record below the next default row and the next lock belongs to an earlier user key.
func (w *shard) plain(ctx context.Context) error {
	limit := w.at.Upper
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
		b, from, to := w.writes.Stretch(limit)
		n, got := 0, plainRecord
		if b == nil {
			if got = w.plainRecord(w.writes.User(), w.writes.Seq()<<8|uint64(w.writes.Kind()),
				w.writes.Value()); got == plainRecord {
				n = 1
			}
		} else {
			for n = 0; from+n < to; n++ {
				if got = w.plainRecord(b.User(from+n), b.Trailer(from+n),
					b.Value(from+n)); got != plainRecord {
					break
				}
			}
		}
		if n > 0 {
			if err := w.step(ctx, n, w.writes.User()); err != nil {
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
			w.wants, w.owners, w.tainted = w.wants[:0], w.owners[:0], false
			return w.rest(ctx)
		}
	}
	return nil
}

// plainness is the result of plainRecord.
type plainness int

const (
	plainRecord plainness = iota // in order, and it owns nothing
	oddRecord                    // it needs a closer look
	oddKey                       // its key is not that of a transactional record
)

// plainRecord checks one physical write record. For a record that is in order and has no default
// row, it does the same as write.
func (w *shard) plainRecord(user []byte, trailer uint64, value []byte) plainness {
	n := len(user) - 8
	if n <= 0 || n != len(w.key) || !bytes.Equal(user[:n], w.key) {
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
	p, err := mvcc.PeekWrite(value)
	if err != nil || p.Type == mvcc.WriteRollback && p.StartTS != w.latest ||
		p.StartTS > w.latest || p.NeedsDefault() {
		return oddRecord
	}
	if p.Type == mvcc.WritePut || p.Type == mvcc.WriteDelete {
		w.newest, w.supersededAt = false, w.latest
	}
	w.sum.version(w.latest, p.Type, value)
	w.counts.Writes++
	return plainRecord
}
