package losscheck

import (
	"bytes"
	"cmp"
	"context"
	"iter"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Before a plan deletes a replica, the loss check verifies that the remaining replicas have its
// rows. This file reads the rows of one replica for that comparison. It reduces each row to a
// report.Row: the timestamps of its versions, a hash of each value, and its prewritten locks.
//
// A write that is still only in the raft log counts, too. For example, a key has a stored version
// at 10, and an unapplied entry commits one at 20. The row then has both, and the second is marked
// as Logged.
//
// A replica that is ahead may have deleted a row, and GC may have removed the Delete record since.
// That would look like a loss. So rowRange.Deletions can name applied entries, whose Delete records
// the reader takes from the log, too.

// reader reads the rows of one range of a query, beside the data and forward only. It merges the
// stored records with the writes of the log entries that the range names. It skips records that
// cannot be read. newReader sets it up.
type reader struct {
	// query has the settings for all ranges. It selects the versions that clients can read between
	// SafePoint and Until. With Primaries, it only looks for the outcome of transactions at their
	// primary keys, and needs no values.
	query report.RowQuery
	// rowRange has the span to read, and the unapplied entries (Applied, Last] to include. With
	// Raw, it selects the RawKV pairs instead of the transactional rows.
	rowRange report.RowRange
	// readsValues makes the reader hash the value of each version, and notice missing long values.
	readsValues bool
	// valueFormat says how this store encodes the expiry and the deletion flag in a RawKV value.
	valueFormat scan.RawMode
	now         uint64 // in seconds since 1970; 0: no raw pair has expired
	// overlay has the writes of the log entries, which the cursor lays over the data.
	overlay scan.LogOverlay
	// deletionsKnown means that the log shows every row that rowRange.Deletions have deleted.
	deletionsKnown bool
	cursor         *scan.Cursor
	// err is the first error other than damage. noteError sets it, and close returns it.
	err error

	// readPiece keeps its state within a row in the remaining fields. piece is its last result, and
	// heldBack has the version that did not fit into it.
	piece, heldBack []report.RowVersion
	// obsolete is set when no client can read the stored versions that follow.
	obsolete bool
}

// newReader opens a reader for one range of a query. The caller must call close, which also returns
// the errors of the setup.
func (l Local) newReader(ctx context.Context, query report.RowQuery,
	rowRange report.RowRange) *reader {
	s := l.Store
	const yieldStoredToo = true // a write in the log hides no stored record
	r := &reader{query: query, rowRange: rowRange, readsValues: !query.Primaries,
		now:     uint64(max(0, l.Now.Unix())),
		overlay: scan.LogOverlay{Spans: []keyrange.Span{rowRange.Span}, History: yieldStoredToo}}
	if rowRange.Raw {
		format, err := s.RawMode()
		r.noteError(err)
		r.valueFormat = format
	}
	if rowRange.Deletions.Last != 0 && s.Raft != nil {
		r.deletionsKnown = r.overlayDeletions(s, rowRange.Deletions)
	}
	if rowRange.Last > rowRange.Applied {
		r.overlayUnapplied(s)
	}
	r.cursor = s.NewCursor(ctx, r.selection())
	return r
}

// selection returns the keys for the cursor. rowRange.Raw says whether to read RawKV pairs.
// query.Raw says how the cluster encodes their keys, and keys.Raw passes that on to the cursor.
func (r *reader) selection() scan.Selection {
	keys := scan.Selection{Log: &r.overlay, SkipDamage: true}
	keys.Lower, keys.Upper = scan.Bounds(r.rowRange.Span)
	if !r.rowRange.Raw {
		return keys
	}
	if form := r.query.Raw; form.Unversioned() {
		// API V1. Stray pairs are those that lie beside transactional data.
		keys.Raw, keys.OnlyStray = scan.RawV1, form == report.RawStray
		return keys
	}
	keys.Raw = scan.RawV2
	keys.Lower = scan.MaxKey(keys.Lower, scan.RawV2Keys.Start)
	keys.Upper = scan.MinKey(keys.Upper, scan.RawV2Keys.End)
	return keys
}

func (r *reader) noteError(err error) {
	if r.err == nil && !errs.Unreadable(err) {
		r.err = err
	}
}

func (r *reader) close() error { return cmp.Or(r.err, r.cursor.Close()) }

// rows yields the rows of a part of the range. The key of a row is valid until the next row, and a
// piece of its versions until the next piece.
func (r *reader) rows(part keyrange.Span) iter.Seq[*rowWalk] {
	return func(yield func(*rowWalk) bool) {
		var out rowWalk
		nextPiece := r.readPiece
		for row := range r.cursor.Rows(scan.Bounds(part)) {
			// [1:] drops the data prefix of the database key.
			first := report.Row{Key: row.Key[1:], Locks: r.readLocks(row)}
			r.obsolete, r.heldBack = false, r.heldBack[:0]
			first.Versions, first.More = r.readPiece()
			if r.err != nil {
				return
			}
			out = newRowWalk(first, nextPiece)
			if len(first.Versions)+len(first.Locks) > 0 && !yield(&out) {
				return
			}
		}
	}
}

// readPiece returns the next versions of the current row, from the data and from the log entries.
// The stored versions end with the oldest one that a client can read: the first one at or below the
// safe point, or the newest one of a raw pair. With RowRange.History, the older versions follow,
// without the hashes of their values.
func (r *reader) readPiece() (versions []report.RowVersion, more bool) {
	r.piece, r.heldBack = append(r.piece[:0], r.heldBack...), r.heldBack[:0]
	for rec := range r.cursor.Versions {
		isNeeded := rec.Logged || !r.obsolete
		if !isNeeded && !r.rowRange.History {
			continue
		}
		v, ok := r.decodeVersion(&r.cursor.Row, rec, r.readsValues && isNeeded)
		if !ok {
			continue
		}
		if !rec.Logged {
			r.obsolete = r.rowRange.Raw || v.Commit <= r.query.SafePoint
		}
		switch last := len(r.piece) - 1; {
		case last >= 0 && r.piece[last].Commit == v.Commit: // a logged record follows a stored one
			if replacesStored(v, r.piece[last]) {
				r.piece[last] = v
			}
		case len(r.piece) >= limits.Of(versionsAtOnce):
			r.heldBack = append(r.heldBack, v)
			return r.piece, true
		default:
			r.piece = append(r.piece, v)
		}
	}
	return r.piece, false
}

// replacesStored chooses between a logged and a stored version with the same timestamp. The logged
// one wins, unless its value is unknown and the stored one may still have a value.
func replacesStored(logged, stored report.RowVersion) bool {
	valueKnown := logged.Sum != 0
	return valueKnown || stored.NoValue
}

// readLocks returns the prewrites in the data and in the log entries, once for each transaction.
func (r *reader) readLocks(row *scan.Row) (locks []report.RowLock) {
	if len(row.Locks) == 0 {
		return nil
	}
	seen := map[mvcc.TS]bool{}
	for _, rec := range row.Locks {
		l, err := mvcc.ParseLock(rec.Value)
		if err != nil || l.StartTS > r.query.Until {
			continue
		}
		writes := l.Type == mvcc.LockPut || l.Type == mvcc.LockDelete
		// On a primary key, a prewrite that changes no data counts, too.
		onPrimary := r.query.Primaries && !l.Pessimistic()
		if (writes || onPrimary) && !seen[l.StartTS] {
			seen[l.StartTS] = true
			locks = append(locks, report.RowLock{Start: l.StartTS, Async: l.AsyncCommit,
				Primary: bytes.Clone(l.Primary)})
		}
	}
	return locks
}

// decodeVersion decodes a record; ok is false if the query does not select it. With withSum, it
// reads the value, too.
func (r *reader) decodeVersion(row *scan.Row, rec scan.Record,
	withSum bool) (v report.RowVersion, ok bool) {
	v = report.RowVersion{Commit: rec.TS, Logged: rec.Logged}
	switch {
	case r.rowRange.Raw && r.query.Raw.Unversioned():
		return r.decodePair(v, rec, withSum), true
	case !rec.Stamped || rec.TS > r.query.Until: // the key has no timestamp, or is too new
		return v, false
	case r.rowRange.Raw:
		return r.decodePair(v, rec, withSum), mvcc.IsRawV2Prefix(row.Key)
	}
	w, err := mvcc.ParseWrite(rec.Value)
	if err != nil {
		return v, false
	}
	v.Start, v.Deleted = w.StartTS, w.Type == mvcc.WriteDelete
	// A query for primary keys asks whether a transaction has committed. A record of the type Lock
	// shows that, too.
	showsCommit := r.query.Primaries && w.Type == mvcc.WriteLock
	if w.Type != mvcc.WritePut && !v.Deleted && !showsCommit {
		return v, false
	}
	if withSum {
		return r.withValueSum(v, &w), true
	}
	return v, true
}

// withValueSum completes a transactional version with the hash of its value, or with NoValue.
func (r *reader) withValueSum(v report.RowVersion, w *mvcc.Write) report.RowVersion {
	if !w.NeedsDefault() {
		v.Sum = sumOf(v, w.ShortValue)
		return v
	}
	value, found, err := r.cursor.Value(w.StartTS)
	r.noteError(err)
	if !found || err != nil {
		// The value of a version in the log may be in an entry outside the query. So only a stored
		// version counts as one without its value.
		v.NoValue = !v.Logged
		return v
	}
	v.Sum = sumOf(v, value)
	return v
}

// decodePair completes the version of a raw pair. One that has expired counts as deleted: each
// store removes those by itself. The sum leaves out the expiry, which depends on the store's clock.
func (r *reader) decodePair(v report.RowVersion, rec scan.Record, withSum bool) report.RowVersion {
	stored, err := r.cursor.RawValue(rec)
	r.noteError(err)
	v.NoValue = err != nil
	if v.NoValue {
		return v
	}
	value, expiry, deleted, err := r.valueFormat.Parse(stored)
	if err != nil {
		value = stored
	}
	v.Deleted = deleted
	if withSum {
		v.Sum = sumOf(v, value)
	}
	// Only now count the expiry, because sumOf hashes v.Deleted.
	expired := expiry != 0 && r.now != 0 && replicastate.MayHaveExpired(expiry, r.now)
	v.Deleted = deleted || expired
	return v
}

// sumOf hashes the value, the start_ts and the deletion flag of a version. The result is never 0,
// because a Sum of 0 means that the value was not hashed.
func sumOf(v report.RowVersion, value []byte) uint64 {
	return xxh3.HashSeed(value, uint64(v.Start)<<1|uint64(replicastate.Btoi(v.Deleted))) | 1
}
