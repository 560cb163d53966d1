package rowrestore

import (
	"bytes"
	"cmp"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// restorePass gives a damaged store its lost records back from its raft logs. If an SST or a WAL is
// lost, the logs may still have the commands that wrote its records. The Restorer has the input:
//   - logged is a temporary database with the last put or delete of each key in these commands.
//   - lost has the keys at which records may be lost. No lost record has a sequence number above
//     lost.Newest.
//
// At each such key, the pass repeats the last logged put or delete. But a store also changes
// without raft, and the pass must not undo these changes:
//
//  1. GC deletes old versions. Suppose that the log has a Put at timestamp 10 and a Delete at 20.
//     If the store has a RocksDB tombstone for version 20, version 10 must not come back: the
//     deleted row would reappear. Without the tombstone, both versions come back, and version 20
//     still hides version 10. A Put also counts as deleted by GC if its long value was deleted on
//     purpose: see valueOf.
//  2. TiKV deletes the rows of a dropped table. Their tombstones keep them from coming back, too.
//     If TiKV has deleted entire SSTs, there are no tombstones, and the rows may come back.
//  3. An earlier rewind has deleted versions and locks. They stay deleted.
//  4. A stored record that is newer than all lost ones stays, whatever wrote it.
//
// A value of the default column family comes back only if a write record or a lock points to it. A
// write record comes back only with its value. A lock comes back even if its value is lost.
//
// Reading the logs of all regions is slow, so a caller may first try with those of the damaged
// regions (onlyDamagedRegions). That is enough to restore the values of stored records, and to
// delete locks. Any other record may have been deleted by a rewind. A rewind shows as logged
// versions that are missing outside of the damage, and the first try sees too few versions to tell.
// So it ends with ErrMayBeRewound at such a record, and the caller repeats the pass with all logs.
type restorePass struct {
	*Restorer
	// rewinds are the earlier rewinds of the store. findRewinds sets them in the first step.
	rewinds []scan.Rewind
	// out collects the changes, which Restore then copies to the store's view.
	out          *rocks.Overlay
	stored       map[string]*rocks.Pass // iterators over the store, by column family
	loggedValues *rocks.Pass            // iterator over the logged default column family
}

// storedRecord is the newest record that a store has for a key.
type storedRecord struct {
	// exists: a reader finds the record. tombstone: it is a point tombstone. Both are false
	// if the key has no record, or if a range tombstone covers it.
	exists, tombstone bool
	// newer: the record is newer than all lost ones.
	newer bool
	value []byte // until the next lookup in the column family
	kind  ikey.Kind
}

// decide compares the records of the logs with the store, and writes the necessary puts and deletes
// to changes.
func (r *Restorer) decide(changes *rocks.DB) (err error) {
	x := &restorePass{Restorer: r, out: changes.NewOverlay(), stored: map[string]*rocks.Pass{}}
	defer func() {
		x.out.Close()
		for _, p := range x.stored {
			err = cmp.Or(err, p.Close())
		}
	}()
	for _, cf := range Families {
		p, err := r.store.DB.CF(cf).NewPass([]byte{mvcc.DataPrefix}, []byte{mvcc.DataPrefix + 1})
		if err != nil {
			return err
		}
		x.stored[cf] = p
	}
	if x.loggedValues, err = r.logged.CF(scan.CFDefault).NewPass(nil, nil); err != nil {
		return err
	}
	defer x.loggedValues.Close()
	// Later steps replace the changes of earlier ones.
	for _, step := range []func() error{
		x.findRewinds,
		x.redoRangeDeletes,
		x.restoreRaw,
		x.restoreReferencedValues,
		x.restoreWrites,
		x.restoreLocks,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// find looks a key up in the store.
func (x *restorePass) find(cf string, key []byte) (storedRecord, error) {
	p := x.stored[cf]
	if !p.Find(key) {
		return storedRecord{}, p.Err()
	}
	have := storedRecord{newer: p.Seq() > x.lost.Newest, kind: p.Kind()}
	switch {
	case p.Covered(): // by a range tombstone: neither flag is set
	case have.kind == ikey.KindDelete || have.kind == ikey.KindSingleDelete:
		have.tombstone = true
	default:
		have.exists, have.value = true, p.Value()
	}
	return have, nil
}

// redo repeats one logged put or delete (kind) in x.out, if the store needs it. have is the record
// that the store has for the key now.
func (x *restorePass) redo(cf string, kind ikey.Kind, key, value []byte, have storedRecord) error {
	if needed, err := x.needsRedo(cf, kind, key, value, have); err != nil || !needed {
		return err
	}
	// An earlier rewind may have deleted the record on purpose, so ask the caller for all logs.
	// Deleting a lock is right with or without a rewind.
	deletesLock := kind != ikey.KindPut && cf == scan.CFLock
	if x.onlyDamagedRegions && !deletesLock {
		return ErrMayBeRewound
	}
	return x.out.Add(cf, kind, key, value)
}

// needsRedo tells whether a logged put or delete may be lost, and would change the store.
func (x *restorePass) needsRedo(cf string, kind ikey.Kind, key, value []byte,
	have storedRecord) (bool, error) {
	switch {
	case !x.lost.has(cf, key) || have.newer:
		return false, nil
	case kind == ikey.KindDelete:
		return have.exists, nil
	case kind == ikey.KindPut && have.exists:
		stored, err := x.store.Value(cf, have.kind, key, have.value)
		if err == nil {
			return !bytes.Equal(stored, value), nil
		}
		if !errs.Unreadable(err) {
			return false, err
		}
		return true, nil // replace the unreadable value
	}
	return true, nil
}

// redoRangeDeletes repeats the logged DeleteRange commands (x.deletedRanges) within the lost spans.
// Their tombstones may be lost, and the deleted records are then visible again.
func (x *restorePass) redoRangeDeletes() error {
	for _, cf := range Families {
		for _, s := range intersect(keyrange.Union(x.deletedRanges[cf]), x.lost.Spans[cf]) {
			if err := x.deleteUnlogged(cf, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// intersect returns the keys that are in both a and b.
func intersect(a, b []keyrange.Span) []keyrange.Span {
	allKeys := []keyrange.Span{{}}
	return keyrange.Outside(a, keyrange.Outside(allKeys, b))
}

// deleteUnlogged deletes the records of a span that no command has written since its deletion.
func (x *restorePass) deleteUnlogged(cf string, s keyrange.Span) error {
	lower, upper := scan.Bounds(s)
	v, err := x.store.DB.CF(cf).NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	for ok := v.First(); ok && err == nil; ok = v.Next() {
		if v.Seq() <= x.lost.Newest { // a record that is newer than all lost ones stays
			err = x.deleteIfUnlogged(cf, v.User())
		}
	}
	return cmp.Or(err, v.Close())
}

// deleteIfUnlogged deletes a record, unless x.logged has its key. x.logged keeps RawKV records in
// separate column families (rawFamily), so there are two places to look.
func (x *restorePass) deleteIfUnlogged(cf string, key []byte) error {
	for _, family := range []string{cf, rawFamily(cf)} {
		f := x.logged.CF(family)
		if f == nil {
			continue
		}
		_, _, logged, err := f.Get(key)
		if err != nil {
			return err
		}
		if logged {
			return nil
		}
	}
	return x.out.Add(cf, ikey.KindDelete, key, nil)
}

// restoreRaw restores the records of RawKV. Those of API V2 have versions, which GC collects.
func (x *restorePass) restoreRaw() error {
	// collected is the last row in which the store has a tombstone for a version. GC has deleted
	// that version, so neither it nor an older one comes back.
	var collected []byte
	versions := x.store.HasRawV2()
	for _, cf := range []string{scan.CFDefault, scan.CFWrite} {
		err := eachNewest(x.logged.CF(rawFamily(cf)), func(p *rocks.Pass) error {
			have, err := x.find(cf, p.User())
			if err != nil {
				return err
			}
			if row, ts, ok := mvcc.SplitKey(p.User()); versions && ok && mvcc.IsRawV2Prefix(row) {
				if have.tombstone {
					collected = append(collected[:0], row...)
				}
				if bytes.Equal(row, collected) || isRewound(x.rewinds, ts) {
					return nil
				}
			}
			return x.redo(cf, p.Kind(), p.User(), p.Value(), have)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// restoreWrites restores the write records, the newest of each row first.
func (x *restorePass) restoreWrites() error {
	// collected is the last row in which GC has deleted a Put or a Delete. Its older versions must
	// not come back: readers would find them in place of the deleted one.
	var collected []byte
	return eachNewest(x.logged.CF(scan.CFWrite), func(p *rocks.Pass) error {
		row, ts, _ := mvcc.SplitKey(p.User())
		if !x.lost.has(scan.CFWrite, p.User()) || isRewound(x.rewinds, ts) {
			return nil
		}
		have, err := x.find(scan.CFWrite, p.User())
		if err != nil {
			return err
		}
		w, parseErr := mvcc.ParseWrite(p.Value())
		if p.Kind() != ikey.KindPut || parseErr != nil { // no version: repeat it as it is logged
			return x.redo(scan.CFWrite, p.Kind(), p.User(), p.Value(), have)
		}
		// afterRewinds clears a gc_fence that points to a version which a rewind has deleted.
		v := newVersion(ts, afterRewinds(x.rewinds, ts, p.Value()), w)
		if have.supersedes(v) {
			return nil
		}
		// The record comes back only if GC has not deleted it, and if it has its value.
		state := valueThere
		switch {
		case have.tombstone || bytes.Equal(row, collected):
			state = valueDeleted
		case v.hasLongValue:
			if state, err = x.restoreValue(row, v.StartTS); err != nil {
				return err
			}
		}
		if state == valueDeleted && v.changesRow() {
			collected = append(collected[:0], row...)
		}
		if state != valueThere {
			return nil
		}
		return x.redo(scan.CFWrite, ikey.KindPut, p.User(), v.raw, have)
	})
}

// supersedes tells whether a stored write record is at least as recent as the logged one. TiKV can
// overwrite a write record, for example to flag an overlapped rollback. The later record has the
// higher rank.
func (r storedRecord) supersedes(logged version) bool {
	stored, err := mvcc.ParseWrite(r.value)
	return r.exists && err == nil && logged.rank() <= newVersion(0, nil, stored).rank()
}

// restoreLocks restores the locks, and deletes those that have ended.
func (x *restorePass) restoreLocks() error {
	return eachNewest(x.logged.CF(scan.CFLock), func(p *rocks.Pass) error {
		have, err := x.find(scan.CFLock, p.User())
		if err != nil || have.newer {
			return err
		}
		kind, value := p.Kind(), p.Value()
		// A shared lock has several holders, and any other lock has one.
		holders, _, _ := mvcc.ParseLocks(value)
		for _, l := range holders {
			if isLockRewound(x.rewinds, l) {
				return nil
			}
			if !l.NeedsDefault() {
				continue
			}
			state, err := x.restoreValue(p.User(), l.StartTS)
			if err != nil {
				return err
			}
			// If the value was deleted on purpose, the lock has ended. If the value is only lost,
			// the lock still comes back, so that the loss can be seen.
			if state == valueDeleted {
				kind, value = ikey.KindDelete, nil
			}
		}
		return x.redo(scan.CFLock, kind, p.User(), value, have)
	})
}
