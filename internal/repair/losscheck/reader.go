package losscheck

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Before a plan deletes a replica, the guard checks that the remaining replicas have its rows. This
// file reads the rows of one replica for that comparison. It reduces each row to a report.Row: the
// timestamps of its versions, a hash of each value, and its prewritten locks.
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

// rows yields the rows of a part of the range. The key and the versions of a row are valid until
// the next one.
func (r *reader) rows(part keyrange.Span) iter.Seq[*report.Row] {
	return func(yield func(*report.Row) bool) {
		var out report.Row
		for row := range r.cursor.Rows(scan.Bounds(part)) {
			// [1:] drops the data prefix of the database key.
			out.Key, out.Versions, out.Locks = row.Key[1:], out.Versions[:0], nil
			r.addStored(&out, row)
			r.addLogged(&out, row)
			r.addLocks(&out, row)
			if r.err != nil {
				return
			}
			if len(out.Versions)+len(out.Locks) > 0 && !yield(&out) {
				return
			}
		}
	}
}

// addStored adds the versions that the data has, the newest first. It stops after the oldest
// version that a client can read: the first one at or below the safe point, or the newest one of a
// raw pair. With RowRange.History, it adds the older versions, too, but does not hash their values.
func (r *reader) addStored(out *report.Row, row *scan.Row) {
	obsolete := false // no reader gets the versions that follow
	for _, rec := range row.Versions {
		if rec.Logged {
			continue
		}
		v, ok := r.decodeVersion(row, rec, r.readsValues && !obsolete)
		if !ok {
			continue
		}
		out.Versions = append(out.Versions, v)
		obsolete = r.rowRange.Raw || v.Commit <= r.query.SafePoint
		if obsolete && !r.rowRange.History {
			return
		}
	}
}

// addLogged merges the versions that the log entries write into out, newest first. Call it
// after addStored.
func (r *reader) addLogged(out *report.Row, row *scan.Row) {
	for _, rec := range row.Versions {
		if !rec.Logged {
			continue
		}
		v, ok := r.decodeVersion(row, rec, r.readsValues)
		if !ok {
			continue
		}
		i, there := slices.BinarySearchFunc(out.Versions, v.Commit,
			func(v report.RowVersion, ts mvcc.TS) int { return cmp.Compare(ts, v.Commit) })
		switch {
		case !there:
			out.Versions = slices.Insert(out.Versions, i, v)
		case replacesStored(v, out.Versions[i]):
			out.Versions[i] = v
		}
	}
}

// replacesStored chooses between a logged and a stored version with the same timestamp. The logged
// one wins, unless its value is unknown and the stored one may still have a value.
func replacesStored(logged, stored report.RowVersion) bool {
	valueKnown := logged.Sum != 0
	return valueKnown || stored.NoValue
}

// addLocks adds the prewrites in the data and in the log entries, once for each transaction.
func (r *reader) addLocks(out *report.Row, row *scan.Row) {
	for _, rec := range row.Locks {
		l, err := mvcc.ParseLock(rec.Value)
		if err != nil || l.StartTS > r.query.Until {
			continue
		}
		writes := l.Type == mvcc.LockPut || l.Type == mvcc.LockDelete
		// On a primary key, a prewrite that changes no data counts, too.
		onPrimary := r.query.Primaries && !l.Pessimistic()
		if (writes || onPrimary) && !hasLock(out, l.StartTS) {
			out.Locks = append(out.Locks, report.RowLock{Start: l.StartTS, Async: l.AsyncCommit,
				Primary: bytes.Clone(l.Primary)})
		}
	}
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

// hasLock tells whether a transaction has prewritten a row.
func hasLock(x *report.Row, start mvcc.TS) bool {
	return slices.ContainsFunc(x.Locks, func(l report.RowLock) bool { return l.Start == start })
}
