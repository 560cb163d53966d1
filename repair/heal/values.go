package heal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/repair/relog"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Damage can take one record of a row, and leave another that depends on it. For example, an SST of
// the default column family is lost, and Puts in the write column family still point to its values.
// TiKV fails when it reads such a row. This file cleans up, in the view of the store:
//   - EmptyBlobs saves the readable values of Titan's damaged blob files.
//   - FindBroken restores lost values from the raft logs, and lists the records that stay broken.
//   - DropBroken deletes the listed records.

// brokenRecord is a record that TiKV cannot use: a version without its value, a lock that cannot be
// resolved, or one that does not decode.
type brokenRecord struct {
	// region is the id of the region with the record. It is 0 if there is none, and after
	// FindBrokenIn.
	region uint64
	// userKey is the user key of the record, and at is a database key of its row.
	userKey []byte
	rowKey  []byte
	// bad is set if the record does not decode. Then user is nil, and dropUndecodable has deleted
	// the record already.
	bad *problem.BadRecord
	// delete are the records that DropBroken deletes.
	delete []recordKey
	// commitKey and content are the key and the value of the commit record that DropBroken adds, for a
	// lock whose transaction has committed.
	commitKey    *recordKey
	commitRecord []byte
	lostValueKey []byte // the database key of the value that it lacks; nil: it lacks none
	// losesOnlyLock is set for a lock, unless its value is lost: that counts as a lost version.
	losesOnlyLock bool
	newest        bool // the record is the newest version of its row
}

type recordKey struct {
	cf  string
	key []byte
}

// FindBroken looks for broken records: at the given user keys, in upper-case hex, or in the entire
// store if there are none. If lastReplica is true, no other store has these regions. Then a lock
// that this store cannot decide is broken, too. A record gets its value back if the raft logs have
// it.
func (h *Healing) FindBroken(keys []string, lastReplica bool) error {
	ranges, err := rangesOf(keys)
	if err != nil {
		return err
	}
	h.searchedAll = len(keys) == 0
	finder := h.Store.RegionFinder()
	add := func(b brokenRecord) {
		if b.rowKey == nil {
			b.rowKey = mvcc.LockKey(b.userKey)
		}
		b.region = finder.ID(b.rowKey)
		h.broken = append(h.broken, b)
	}
	defer progress.Begin(h.Store.FS, "looking for missing values").End()
	// uncheckedRanges leaves out the rows that an earlier pass has found sound.
	for _, r := range ranges {
		if err := h.dropUndecodable(h.uncheckedRanges(r), add); err != nil {
			return err
		}
	}
	findVersionsAndLocks := func() error {
		for _, r := range ranges {
			if r.single { // one database key, and not the versions of a row
				continue
			}
			if err := h.findLostValues(r, add); err != nil {
				return err
			}
		}
		return h.findBrokenLocks(keys, lastReplica, add)
	}
	first := len(h.broken)
	if err := findVersionsAndLocks(); err != nil {
		return err
	}
	if n, err := h.restoreValuesFromLogs(h.broken[first:]); n == 0 || err != nil {
		return err
	}
	// Some values are back, so search again. Keep the undecodable records in the list: they are
	// deleted already.
	h.broken = h.broken[:first]
	return findVersionsAndLocks()
}

// restoreValuesFromLogs copies the values that broken records lack from the raft logs into the
// view, and returns their number. It must not bring back a value that GC has deleted. So it skips a
// value that has a RocksDB tombstone, if its row may have a newer version.
func (h *Healing) restoreValuesFromLogs(all []brokenRecord) (int64, error) {
	s := h.Store
	var spans []plan.Span
	for _, b := range all {
		if b.lostValueKey == nil {
			continue
		}
		// A version is old if its row has a newer one. It may also be old if the newer one can be
		// lost: in a hole of the write-ahead logs (Salvaged), or in a damaged SST.
		hasNewer := !b.newest && b.delete[0].cf == scan.CFWrite
		mayBeOld := hasNewer || s.DB.Salvaged || s.DB.CF(scan.CFWrite).GapIn(b.rowKey, b.lostValueKey) != nil
		deleted, err := h.hasTombstone(b.lostValueKey)
		if err != nil {
			return 0, err
		}
		if deleted && mayBeOld {
			continue
		}
		key := b.lostValueKey[1:] // without the data prefix
		spans = append(spans, plan.Span{Start: key, End: append(bytes.Clone(key), 0)})
	}
	if len(spans) == 0 || s.Raft == nil {
		return 0, nil
	}
	// Refill writes the records of these spans again. Needed does so even over a tombstone.
	n, _, err := (&relog.Logs{Store: s}).Refill(rows.Lost{Newest: ikey.MaxSeq, Needed: true,
		Spans: map[string][]plan.Span{scan.CFDefault: plan.Union(spans)}})
	h.Restored += n
	return n, err
}

// EmptyBlobs takes Titan's damaged files out of use: values that can be read move into the SSTs,
// and pointers to the others are deleted. Titan reads an entire file when it collects garbage, and
// TiKV stops if that fails.
func (h *Healing) EmptyBlobs() error {
	if h.Store.Titan == nil {
		return h.checkNoBlobPointers()
	}
	var files []string
	for _, f := range h.Store.Titan.Missing {
		files = append(files, h.Store.Titan.Path(f.Number))
	}
	files, err := base.Existing(h.Store.FS, files)
	h.Remove = append(h.Remove, files...)
	if h.BlobsDamaged() {
		defer progress.Begin(h.Store.FS, "moving values out of damaged blob files").End()
	}
	// blobRanges are the rows that may point into blob files that are damaged or not live.
	if err != nil || len(h.blobRanges) == 0 {
		return err
	}
	for from := allData.lower; from != nil; {
		if from, err = h.moveValues(from); err != nil {
			return err
		}
	}
	return nil
}

// findCollectedBlobs counts a blob file as damaged if Titan has deleted it, and a row of a live
// region points into it.
func (h *Healing) findCollectedBlobs() error {
	if h.Store.Titan == nil || len(h.blobRanges) == 0 {
		return nil
	}
	iter, err := h.recordsIn(scan.CFDefault, h.blobRanges, nil)
	if err != nil {
		return err
	}
	regions := h.Store.RegionFinder()
	for ok := iter.First(); ok; ok = iter.Next() {
		if iter.Kind() != ikey.KindBlobIndex || regions.ID(iter.User()) == 0 {
			continue
		}
		pointer, parseErr := titan.ParseIndex(iter.Value())
		if _, live := h.Store.Titan.Manifest().Files[pointer.File]; !live || parseErr != nil {
			h.damagedBlobs[pointer.File] = true
		}
	}
	return errors.Join(iter.Err(), iter.Close())
}

// checkNoBlobPointers returns an error if SSTs point to blob files, but Titan's directory is not
// known. All large values would look lost.
func (h *Healing) checkNoBlobPointers() error {
	cf := h.Store.DB.CF(scan.CFDefault)
	for _, f := range cf.Files() {
		t, done, err := cf.Table(f.FileMeta)
		if base.Unreadable(err) {
			continue
		}
		if err != nil {
			return err
		}
		_, points := t.Props().All[sst.PropBlobDiscardableSize]
		if err := done(); err != nil {
			return err
		}
		if points {
			// Without Titan, reading any pointer fails. Return that error.
			_, err := h.Store.Value(scan.CFDefault, ikey.KindBlobIndex, nil, nil)
			return err
		}
	}
	return nil
}

// moveValues copies about 16 MiB of values out of damaged blob files into the view, and deletes the
// pointers to unreadable ones. It returns the key at which to go on; nil at the end.
func (h *Healing) moveValues(from []byte) (next []byte, err error) {
	iter, err := h.recordsIn(scan.CFDefault, h.blobRanges, from)
	if err != nil {
		return nil, err
	}
	// record replaces a pointer: with a put of the value, or with a delete if that is unreadable.
	type record struct {
		kind        ikey.Kind
		user, value []byte
	}
	var moved []record
	const batchBytes = 16 << 20
	size := 0
	for ok := iter.First(); ok && err == nil; ok = iter.Next() {
		if size > batchBytes {
			next = bytes.Clone(iter.User())
			break
		}
		if iter.Kind() != ikey.KindBlobIndex {
			continue
		}
		pointer, parseErr := titan.ParseIndex(iter.Value())
		if _, live := h.Store.Titan.Manifest().Files[pointer.File]; live && parseErr == nil &&
			!h.damagedBlobs[pointer.File] {
			continue
		}
		h.damagedBlobs[pointer.File] = true
		r := record{kind: ikey.KindPut, user: bytes.Clone(iter.User())}
		r.value, err = h.Store.Value(scan.CFDefault, iter.Kind(), r.user, iter.Value())
		if base.Unreadable(err) {
			r.kind, err = ikey.KindDelete, nil
		}
		moved, size = append(moved, r), size+len(r.user)+len(r.value)
	}
	if err = errors.Join(err, iter.Err(), iter.Close()); err != nil {
		return nil, err
	}
	ov := h.Store.DB.NewOverlay()
	defer ov.Close()
	regions := h.Store.RegionFinder()
	for _, r := range moved {
		if r.kind == ikey.KindDelete {
			h.noteLostBlob(regions.ID(r.user), r.user)
		}
		if err := ov.Add(scan.CFDefault, r.kind, r.user, r.value); err != nil {
			return nil, err
		}
	}
	return next, nil
}

// findLostValues calls found for every version of a range without its value.
func (h *Healing) findLostValues(r keyRange, found func(brokenRecord)) error {
	unchecked := h.uncheckedRanges(r)
	if len(unchecked) == 0 {
		return nil
	}
	c := h.Store.NewCursor(context.Background(),
		scan.Selection{Lower: unchecked[0].lower, Upper: unchecked[len(unchecked)-1].upper, NoLocks: true})
	for _, part := range unchecked {
		for range c.Rows(part.lower, part.upper) {
			if err := h.findLostValuesInRow(c, found); err != nil {
				return cmp.Or(err, c.Close())
			}
		}
	}
	return c.Close()
}

// findLostValuesInRow is findLostValues for the current row of a cursor.
func (h *Healing) findLostValuesInRow(c *scan.Cursor, found func(brokenRecord)) error {
	prefix := c.Key
	hasNewer := false // the row has a Put or a Delete that is newer than the current record
	for _, v := range c.Versions {
		w, err := mvcc.ParseWrite(v.Value)
		if err != nil || !v.Stamped {
			continue
		}
		if w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
			continue
		}
		commit, old := v.TS, hasNewer
		hasNewer = true
		if !w.NeedsDefault() {
			continue
		}
		if has, err := h.hasValue(c, w.StartTS); err != nil {
			return err
		} else if has {
			continue
		}
		value := mvcc.AppendTS(bytes.Clone(prefix), w.StartTS)
		// GC deletes the value of an old version before the version. That is no damage, and counts
		// only with the option Collected.
		if old && !h.Collected {
			collected, err := h.hasTombstone(value)
			if err != nil {
				return err
			}
			if collected {
				continue
			}
		}
		user, err := mvcc.UserKey(prefix)
		if err != nil {
			return err
		}
		found(brokenRecord{userKey: user, newest: !old, lostValueKey: value,
			delete: []recordKey{{scan.CFWrite, mvcc.DataKey(user, commit)}}})
	}
	return nil
}

// hasTombstone tells whether the files of the store have a tombstone for a value. GC deletes the
// value of an old version some time before the version, and no reader misses it.
func (h *Healing) hasTombstone(key []byte) (bool, error) {
	db := h.Store.DB
	p, err := db.CF(scan.CFDefault).NewPass(key, append(key, 0))
	if err != nil {
		return false, err
	}
	// The highest sequence numbers belong to the overlay. A tombstone there is this repair's own.
	found := p.Valid() && p.Seq() <= db.LastSeq-db.Overlaid() &&
		(p.Kind() == ikey.KindDelete || p.Kind() == ikey.KindSingleDelete)
	return found, p.Close()
}

// hasValue tells whether the current row has a value. A value in a damaged blob file counts only if
// it can be read.
func (h *Healing) hasValue(c *scan.Cursor, start mvcc.TS) (bool, error) {
	// If the blob files were checked, EmptyBlobs has deleted all pointers to unreadable values. So
	// the value need not be read.
	if h.damagedBlobs != nil {
		return c.HasValue(start)
	}
	_, found, err := c.Value(start)
	if found && base.Unreadable(err) && h.Store.Titan != nil {
		return false, nil
	}
	return found, err
}

// findBrokenLocks calls found for each lock that must be deleted. There are five reasons.
//
// resolved: the key has the commit record of the lock's transaction. The lock is back only because
// its deletion is lost.
//
// named: the operator has named the key in keys.
//
// lacksValue: the lock's value is lost, so a commit would make a version without a value.
//
// halfCommitted: see isHalfCommitted. This does not count if a plan decides the transaction.
//
// undecidable: this store cannot tell whether the transaction has committed, and no other store is
// left to tell (lastReplica). This counts only if no keys are named.
func (h *Healing) findBrokenLocks(keys []string, lastReplica bool, found func(brokenRecord)) error {
	ev, err := h.Store.Evidence()
	if err != nil {
		return err
	}
	defer ev.Close()
	_, err = h.Store.DecideLocks(mvcc.MaxTS, func(d txn.LockDecision) error {
		commit, _, resolved, err := ev.WriteByStart(d.UserKey, d.Lock.StartTS)
		if err != nil {
			return err
		}
		named := slices.Contains(keys, text.Hex(d.UserKey))
		lacksValue := false
		if d.Lock.NeedsDefault() && !resolved && !d.Shared {
			_, _, found, err := h.Store.DB.CF(scan.CFDefault).Get(
				mvcc.DataKey(d.UserKey, d.Lock.StartTS))
			if err != nil && !base.Unreadable(err) {
				return err
			}
			lacksValue = !found
		}
		halfCommitted, err := isHalfCommitted(ev, d)
		if err != nil {
			return err
		}
		halfCommitted = halfCommitted && !h.planDecidesLocks
		undecidable := len(keys) == 0 && d.Act == txn.Undecided && lastReplica
		if !resolved && !named && !lacksValue && !halfCommitted && !undecidable {
			return nil
		}
		// The lock will be deleted. The cases add the rest of its commit or rollback.
		b := brokenRecord{userKey: bytes.Clone(d.UserKey), losesOnlyLock: !lacksValue,
			delete: []recordKey{{scan.CFLock, mvcc.LockKey(d.UserKey)}}}
		switch {
		case lacksValue:
			b.lostValueKey = mvcc.DataKey(d.UserKey, d.Lock.StartTS)
		case resolved && commit > 0: // the version is there, so only the lock is deleted
		case d.Act == txn.Commit:
			b.commitKey = &recordKey{scan.CFWrite, mvcc.DataKey(d.UserKey, d.CommitTS)}
			b.commitRecord = d.Record().Append(nil)
		case d.DefaultRow: // a rollback deletes the value, too
			b.delete = append(b.delete,
				recordKey{scan.CFDefault, mvcc.DataKey(d.UserKey, d.Lock.StartTS)})
		}
		found(b)
		return nil
	})
	return err
}

// isHalfCommitted tells whether a lock is the primary one of an async commit that has begun at
// another key. If a third key has lost its lock, clients that resolve the transaction fail for
// ever: "commit TS mismatch in async commit recovery". So the lock must become a version now.
func isHalfCommitted(ev *scan.Evidence, d txn.LockDecision) (bool, error) {
	if d.Act != txn.Commit || !d.Lock.AsyncCommit {
		return false, nil
	}
	for _, key := range d.Lock.Secondaries {
		if _, _, found, err := ev.WriteByStart(key, d.Lock.StartTS); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// DropBroken deletes the broken records from the view. Readers then find the version before. It
// leaves a region alone if skip returns true for it. It calls dropped once for each region that
// loses a record. The result describes the lost versions, and is nil if there are none.
func (h *Healing) DropBroken(skip func(region uint64) bool, dropped func(scan.Region)) (
	*problem.LostVersions, error) {
	reported := map[uint64]bool{}
	finder := h.Store.RegionFinder()
	ov := h.Store.DB.NewOverlay()
	defer ov.Close()
	p := &problem.LostVersions{Store: h.Store.Ident.StoreID}
	for _, b := range h.broken {
		if skip(b.region) {
			continue
		}
		switch {
		case b.bad != nil: // it does not decode; BadRecords reports it
		case b.losesOnlyLock:
			h.Locks++
		default:
			p.Versions++
			key := mvcc.DescribeUserKey(b.userKey).String()
			const keysNamed = 10
			if len(p.Keys) < keysNamed && !slices.Contains(p.Keys, key) {
				p.Keys = append(p.Keys, key)
			}
		}
		if r, ok := finder.Find(b.rowKey); ok && !reported[r.ID] {
			reported[r.ID] = true
			dropped(r)
		}
		for _, d := range b.delete {
			if err := ov.Add(d.cf, ikey.KindDelete, d.key, nil); err != nil {
				return nil, err
			}
		}
		if b.commitKey != nil {
			if err := ov.Add(b.commitKey.cf, ikey.KindPut, b.commitKey.key, b.commitRecord); err != nil {
				return nil, err
			}
		}
	}
	if p.Versions == 0 {
		return nil, nil
	}
	return p, nil
}
