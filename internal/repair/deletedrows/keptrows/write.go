package keptrows

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Request has the facts that only the control host knows.
type Request struct {
	// Info describes the store after cluster.Open. Sufficient has the keys for which this store
	// alone has all deleted versions: no other store has one that it is missing. It is nil if the
	// other stores could not be asked.
	Info       *cluster.Info
	Sufficient []cluster.Span
	// IsDeclined is that of the Note.
	IsDeclined bool
}

// Source is a fenced store that has not changed yet. Its view has all unapplied log entries.
type Source struct {
	Store *scan.Store
	Rows  *cluster.Local
	Tx    *journal.Tx
	T     mvcc.TS
	Plan  Plan
	// HasRoom tells whether the disk still has room for the repair.
	HasRoom func(context.Context) (bool, error)
}

// Write completes the undo files durably, unless an earlier run has. After an error it has added
// nothing. It returns the files that the repair must hold, by journal.Tx.Hold.
func Write(ctx context.Context, from Source, r Request) (links []string, _ error) {
	s := from.Store
	if r.IsDeclined {
		if err := AddToNote(s.FS, from.Tx, Note{IsDeclined: true}); err != nil {
			return nil, err
		}
	}
	dir := dirOf(s.FS, from.Tx)
	if there, err := fsys.Exists(s.FS, s.FS.PathJoin(dir, indexName)); err != nil {
		return nil, err
	} else if there { // the earlier run may have been killed before this step
		return nil, errors.Join(fsys.SyncDir(s.FS, dir), fsys.SyncDir(s.FS, from.Tx.UndoDir()))
	}
	defer progress.Begin(s.FS, "keeping the deleted rows").End()
	db := s.DB
	w := &writer{Source: from, ctx: ctx, dir: dir, index: index{Format: indexFormat,
		ClusterID: r.Info.ClusterID, StoreID: r.Info.StoreID,
		APIVersion: int32(s.Ident.APIVersion), Raw: r.Info.Raw, Replicas: r.Info.Replicas,
		Sufficient: r.Sufficient, LoggedSeq: max(db.State.LastSeq, db.Log.LastSequence),
		AppliedSeq: from.Rows.AppliedSeq(), LastSeq: db.LastSeq, IsLinked: from.Plan.linked != nil}}
	err := w.write()
	if err != nil {
		_ = progress.Unrefused(s.FS).RemoveAll(dir) // without its index, it counts as absent anyway
	} else if w.IsLinked {
		links = w.listLinks(s, from.Plan.linked)
	}
	return links, err
}

// writer is one call of Write.
type writer struct {
	Source
	index
	ctx   context.Context
	dir   string
	steps int
}

func (w *writer) write() error {
	fs := w.Store.FS
	if err := fs.RemoveAll(w.dir); err != nil {
		return errs.IO("remove", w.dir, err)
	}
	if err := fsys.MakeDir(fs, w.dir); err != nil {
		return err
	}
	for r := range w.Store.RegionFinder().Regions() {
		w.Live = keyrange.Append(w.Live,
			keyrange.Span{Start: r.State.Region.StartKey, End: r.State.Region.EndKey})
	}
	steps := []func(*output) error{w.copyLocks, w.copySchemas, w.copyVersions}
	if w.IsLinked {
		steps = []func(*output) error{w.copyLocks, w.copySchemas, w.copyEntries}
	}
	for _, step := range steps {
		out := w.newOutput()
		if err := out.finish(step(out)); err != nil {
			return err
		}
	}
	if w.IsLinked {
		w.nameFiles(w.Plan.linked)
	}
	if err := fsys.SyncDir(fs, w.dir); err != nil {
		return err
	}
	if hasRoom, err := w.HasRoom(w.ctx); !hasRoom {
		return cmp.Or(err, errs.IO("write", w.dir, syscall.ENOSPC))
	}
	path := fs.PathJoin(w.dir, indexName)
	f, err := fsys.CreatePrivate(fs, path+".tmp")
	if err != nil {
		return err
	}
	if err := fsys.Finish(f, w.index.write(f)); err != nil {
		return errs.IO("write", path+".tmp", err)
	}
	if err := fsys.RenameSync(fs, path+".tmp", path); err != nil {
		return err
	}
	return fsys.SyncDir(fs, w.Tx.UndoDir())
}

// eachRecord calls fn at each record of a stream, and closes the stream.
func (w *writer) eachRecord(in *rocks.Stream, fn func() error) (err error) {
	for ok := in.First(); ok && err == nil; ok = in.Next() {
		if err = w.checkInterrupt(); err == nil {
			err = fn()
		}
	}
	return errors.Join(err, in.Close())
}

func (w *writer) checkInterrupt() error {
	const interval = 1024
	if w.steps++; w.steps%interval != 0 {
		return nil
	}
	return errs.Interrupted(w.ctx)
}

// copyLocks copies all locks: only all stores together know which of them have committed.
func (w *writer) copyLocks(out *output) error {
	all := scan.SpanOf(nil, nil)
	in, err := w.Store.DB.CF(scan.CFLock).NewStream(all.Start, all.End, nil)
	if err != nil {
		return err
	}
	return w.eachRecord(in, func() error {
		row := in.User()
		record, err := w.Store.Value(scan.CFLock, in.Kind(), row, in.Value())
		if err != nil {
			return err
		}
		locks, _, _ := mvcc.ParseLocks(record) // a reader fails at such a record, now and later
		hasData := false
		for _, l := range locks {
			hasData = hasData || l.Type == mvcc.LockPut || l.Type == mvcc.LockDelete
			if l.NeedsDefault() {
				out.wantValue(row, l.StartTS)
			}
		}
		if hasData {
			if err := w.keepPrevious(out, row); err != nil {
				return err
			}
		}
		if err := out.add(scan.CFLock, put(row, in.Seq()), record); err != nil {
			return err
		}
		return out.endRow()
	})
}

func put(key []byte, seq uint64) ikey.Key {
	return ikey.Key{User: key, Seq: seq, Kind: ikey.KindPut}
}

// keepPrevious keeps the version at T of a row, by a copy or by links.
func (w *writer) keepPrevious(out *output, row []byte) error {
	if !w.IsLinked {
		return w.copyPrevious(out, row)
	}
	w.Plan.linked.NoteChanged(row)
	return nil
}

// copyPrevious copies the version that a reader at T finds in a row, if any.
func (w *writer) copyPrevious(out *output, row []byte) error {
	commit, record, err := out.atT.Find(row)
	if errs.Unreadable(err) { // a version that is left can still define a table
		err = out.addNote(row, newer.HiddenByDamage)
	}
	if err != nil || commit == 0 {
		return err
	}
	if record == nil {
		record = mvcc.Write{Type: mvcc.WriteDelete, StartTS: commit}.Append(nil)
	}
	// It is visible, so no copied range tombstone may hide it.
	return out.addVersion(row, put(mvcc.AppendTS(bytes.Clone(row), commit), w.LastSeq+1), record)
}

// finishRow copies the version at T of a row, which may be nil, and the long values of all its
// copied versions.
func (w *writer) finishRow(out *output, row []byte) error {
	if row != nil && !keyrange.IsIndexKey(row[1:]) {
		if err := w.copyPrevious(out, row); err != nil {
			return err
		}
	}
	return out.endRow()
}

// copyVersions copies all versions after T, with their previous ones.
func (w *writer) copyVersions(out *output) (err error) {
	in, err := w.Store.AllWritesAfter(w.T)
	if err != nil {
		return err
	}
	var current, lastKey []byte // current is the row of the last visible version
	var isCopied bool
	copyRecord := func() error {
		row, commit, ok := mvcc.SplitKey(in.User())
		if !ok || commit <= w.T {
			return nil
		}
		isNewest := !bytes.Equal(in.User(), lastKey)
		lastKey, isCopied = append(lastKey[:0], in.User()...), isCopied && !isNewest
		if isCopied || in.Kind() != ikey.KindPut {
			return nil
		}
		isCopied = true
		if current != nil && !bytes.Equal(row, current) {
			if err := w.finishRow(out, current); err != nil {
				return err
			}
			current = nil
		}
		if !isNewest || in.Covered() {
			return out.addHidden(in.User(), in.Value())
		}
		if current == nil {
			current = bytes.Clone(row)
		}
		return out.addVersion(row, put(in.User(), in.Seq()), in.Value())
	}
	for ; in.Valid() && err == nil; in.Next() {
		if err = w.checkInterrupt(); err == nil {
			err = copyRecord()
		}
	}
	if err = errors.Join(err, in.Err(), in.Close()); err != nil {
		return err
	}
	return w.finishRow(out, current)
}

// copyRowsAtT copies the version at T of each row of a stream.
func (w *writer) copyRowsAtT(out *output, in *rocks.Stream) error {
	var current []byte
	return w.eachRecord(in, func() error {
		row, _, ok := mvcc.SplitKey(in.User())
		if !ok || bytes.Equal(row, current) {
			return nil
		}
		current = append(current[:0], row...)
		return w.finishRow(out, current)
	})
}

// copySchemas copies TiDB's schema at T, in each keyspace.
func (w *writer) copySchemas(out *output) error {
	out.skipsSaved = false // the undo files link only the files of changed rows
	keyspaces, err := w.Store.Keyspaces()
	if err != nil {
		return err
	}
	for _, prefix := range keyspaces {
		for _, bounds := range []func() ([]byte, []byte){tidb.TableRange, tidb.DatabaseRange} {
			lower, upper := bounds()
			keys := cluster.Span{Start: mvcc.LockKey(slices.Concat(prefix, lower)),
				End: mvcc.LockKey(slices.Concat(prefix, upper))}
			in, err := w.Store.DB.CF(scan.CFWrite).NewStream(keys.Start, keys.End, nil)
			if err != nil {
				return err
			}
			if err := w.copyRowsAtT(out, in); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyEntries copies the write records that are in no saved file: those of log entries, and all
// range tombstones.
func (w *writer) copyEntries(out *output) (err error) {
	writes := w.Store.DB.CF(scan.CFWrite)
	if out.rangeDels, err = writes.RangeDels(nil, nil); err != nil || w.LastSeq == w.LoggedSeq {
		return err
	}
	var current []byte
	copyRecord := func(k ikey.Key, value []byte) error {
		row, commit, isTxn := mvcc.SplitKey(k.User)
		if !isTxn || k.Kind != ikey.KindPut {
			return out.add(scan.CFWrite, k, value)
		}
		if !bytes.Equal(row, current) {
			current = append(current[:0], row...)
			if err := out.endRow(); err != nil {
				return err
			}
		}
		if commit > w.T {
			w.Plan.linked.NoteChanged(row)
		}
		return out.addVersion(row, k, value)
	}
	in := writes.Log().Iter()
	for ok := in.First(); ok && err == nil; ok = in.Next() {
		if err = w.checkInterrupt(); err == nil && in.Key().Seq > w.LoggedSeq {
			err = copyRecord(in.Key(), in.Value())
		}
	}
	return errors.Join(err, in.Err(), in.Close())
}
