package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file is the store's half of Newer.Each. The stream has the records of stream.go, by key and
// the newest first. Four uvarints follow each record but the last one, which has kindEnd:
//
//	record | RecordSize | ValueSize | Existed | unapplied

// newerQuery asks a store for its committed versions after a time.
type newerQuery struct {
	After mvcc.TS
	NewerOptions
}

// writeNewer answers askNewer. It merges the write records with the locks of committed
// transactions.
func (l *Local) writeNewer(ctx context.Context, q newerQuery, out io.Writer) (err error) {
	phase := progress.Begin(l.store.FS, "reading versions newer than T")
	defer phase.End()
	view, err := l.view(mvcc.MaxTS)
	if err != nil {
		return err
	}
	all := spanOf(nil, nil)
	w := &newerWriter{newerQuery: q, out: newEncoder(out), appliedSeq: l.appliedSeq,
		values:  versionValues{store: l.store, keys: all},
		rowsAtT: l.store.NewRowProbe(q.After)}
	if w.records, err = l.openRecentWrites(q); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, w.records.Close(), w.values.close(), w.rowsAtT.Close()) }()
	sendLock := func(user []byte, write mvcc.Write, commit mvcc.TS) error {
		key := mvcc.DataKey(user, commit)
		if err := w.sendRecordsUpTo(ctx, key); err != nil {
			return err
		}
		const unapplied = false // wherever the lock is, its transaction is known to have committed
		return w.send(key, write.Append(nil), unapplied)
	}
	if err := view.EachCommit(all.Lower, all.Upper, sendLock); err != nil {
		return err
	}
	if err := w.sendRecordsUpTo(ctx, all.Upper); err != nil {
		return err
	}
	if err := w.sendPrevious(); err != nil {
		return err // a complete stream would claim that the last row has no previous version
	}
	return cmp.Or(w.out.endSpan(), w.out.Flush())
}

// openRecentWrites opens the write column family without the SSTs that cannot have a wanted
// version.
func (l *Local) openRecentWrites(q newerQuery) (*rocks.Pass, error) {
	bounds, err := l.store.TimeBounds(scan.CFWrite)
	if bounds == nil { // an error that comes with bounds is about lost SSTs
		return nil, err
	}
	writes, skipped := l.store.DB.CF(scan.CFWrite), map[uint64]bool{}
	for _, f := range writes.Files() {
		if b := bounds.Of(f.Number); q.OnlyPending || b.Trust && b.Max <= q.After {
			skipped[f.Number] = true
		}
	}
	keys := spanOf(nil, nil)
	if q.OnlyPending && l.store.DB.LastSeq == l.appliedSeq {
		keys.Lower = keys.Upper // no log entry has written anything
	}
	return writes.NewPassWithout(skipped, keys.Lower, keys.Upper, nil)
}

// newerWriter is one call of writeNewer.
type newerWriter struct {
	newerQuery
	out        encoder
	records    *rocks.Pass // at the first write record that is not sent yet
	appliedSeq uint64      // of the Local
	values     versionValues
	rowsAtT    *scan.RowProbe

	// lastKey is the database key of the last version that was sent, and existed its Existed.
	lastKey []byte
	existed bool
	// measured counts the values that were read for their size, and measuredBytes adds them up.
	measured, measuredBytes int64
}

// sendRecordsUpTo sends the write records up to a database key, including that key.
func (w *newerWriter) sendRecordsUpTo(ctx context.Context, last []byte) error {
	var key, record []byte
	for p, n := w.records, 0; p.Valid() && bytes.Compare(p.User(), last) <= 0; n++ {
		if n%recordsPerCheck == 0 {
			if err := base.Interrupted(ctx); err != nil {
				return err
			}
		}
		if _, ts, ok := mvcc.SplitKey(p.User()); !ok || ts <= w.After {
			p.Next()
			continue
		}
		// A pass also yields the records that RocksDB hides. The first one of a key counts.
		visible := p.Kind() == ikey.KindPut && !p.Covered()
		key, record = append(key[:0], p.User()...), append(record[:0], p.Value()...)
		unapplied := true
		for ; p.Valid() && bytes.Equal(p.User(), key); p.Next() {
			unapplied = unapplied && p.Seq() > w.appliedSeq
		}
		if visible && (unapplied || !w.OnlyPending) {
			if err := w.send(key, record, unapplied); err != nil {
				return err
			}
		}
	}
	return w.records.Err()
}

// send sends a write record, if it is a wanted Put or Delete. It skips a record that does not
// decode, and a lock whose write record it has just sent.
func (w *newerWriter) send(key, record []byte, unapplied bool) error {
	row, commit, _ := mvcc.SplitKey(key)
	user, keyErr := mvcc.UserKey(row)
	write, err := mvcc.ParseWrite(record)
	changesRow := write.Type == mvcc.WritePut || write.Type == mvcc.WriteDelete
	if keyErr != nil || err != nil || !changesRow || commit <= w.After ||
		bytes.Equal(key, w.lastKey) {
		return nil
	}
	isIndex := mvcc.DescribeUserKey(user).Kind == mvcc.KeyIndex
	if isIndex && w.Rows {
		return nil
	}
	if isNextRow := !bytes.HasPrefix(w.lastKey, row); isNextRow {
		if w.Rows {
			err = w.sendPrevious()
		} else {
			w.existed, err = w.rowsAtT.Exists(row)
		}
		if err != nil {
			return err
		}
	}
	w.lastKey = append(w.lastKey[:0], key...)

	r := Row{Key: user, CommitTS: commit, StartTS: write.StartTS,
		Deleted: write.Type == mvcc.WriteDelete}
	var valueSize int64
	if w.Rows {
		err = w.values.fill(&r, write)
	} else if !isIndex {
		valueSize, err = w.measureValue(r, write)
	}
	if err != nil {
		return err
	}
	return w.encode(&NewerVersion{Row: r, RecordSize: int64(len(key) + len(record)),
		ValueSize: valueSize, Existed: w.existed, unapplied: unapplied})
}

// sendPrevious ends the versions of the last row: see NewerOptions.Previous.
func (w *newerWriter) sendPrevious() error {
	row, _, hasSent := mvcc.SplitKey(w.lastKey)
	if !w.Previous || !hasSent {
		return nil
	}
	commit, record, err := w.rowsAtT.Find(row)
	if commit == 0 && err == nil || base.IgnoreUnreadable(err) != nil {
		return err
	}
	user, _ := mvcc.UserKey(row) // send has decoded it
	r := Row{Key: user, CommitTS: commit, Deleted: record == nil}
	if err != nil {
		r = Row{Key: user, Err: err}
	} else if record != nil {
		var write mvcc.Write
		if write, r.Err = mvcc.ParseWrite(record); r.Err == nil {
			if err := w.values.fill(&r, write); err != nil {
				return err
			}
		}
	}
	return w.encode(&NewerVersion{Row: r})
}

// encode writes a version to the stream.
func (w *newerWriter) encode(v *NewerVersion) error {
	if err := w.out.writeRow(&v.Row); err != nil {
		return err
	}
	facts := w.out.AvailableBuffer()
	for _, n := range [...]int{int(v.RecordSize), int(v.ValueSize), plan.Btoi(v.Existed),
		plan.Btoi(v.unapplied)} {
		facts = binary.AppendUvarint(facts, uint64(n))
	}
	_, err := w.out.Write(facts)
	return err
}

// measureValue returns NewerVersion.ValueSize.
func (w *newerWriter) measureValue(r Row, write mvcc.Write) (int64, error) {
	if !write.NeedsDefault() {
		return int64(len(write.ShortValue)), nil
	}
	if w.measuredBytes >= w.SizeLimit {
		return w.measuredBytes / max(w.measured, 1), nil
	}
	err := w.values.fill(&r, write)
	w.measured, w.measuredBytes = w.measured+1, w.measuredBytes+int64(len(r.Value))
	return int64(len(r.Value)), err
}
