package salvage

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/logrestore"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Damage can take one record of a row, and leave another that depends on it. For example, an SST of
// the default column family is lost, and Puts in the write column family still point to its values.
// TiKV fails when it reads such a row. This file cleans up, in the view of the store:
//   - FindBroken deletes the records that do not decode, and restores lost values from the raft
//     logs. It lists the records that stay broken.
//   - DropBroken deletes the listed records.

// brokenRecord is a record that TiKV cannot use: a version without its value, a lock that cannot be
// resolved, or one that does not decode.
type brokenRecord struct {
	// region is the id of the region with the record. It is 0 if there is none, and after
	// FindBrokenIn.
	region uint64
	// userKey is the key as clients see it. rowKey is a database key of the same row.
	userKey []byte
	rowKey  []byte
	// bad is set if the record does not decode. Then userKey is nil, and dropUndecodable has
	// deleted the record already.
	bad *problem.BadRecord
	// delete are the records that DropBroken deletes.
	delete []recordKey
	// DropBroken adds commitRecord at commitKey, for a lock whose transaction has committed.
	commitKey    *recordKey
	commitRecord []byte
	// act resolves a lock; "" if the record is deleted whatever the outcome.
	act txn.Act
	// lostValueKey is the database key of the value that the record lacks; nil: it lacks none.
	lostValueKey []byte
	// losesOnlyLock is true for a lock that lacks no value. Any other broken record means lost
	// data.
	losesOnlyLock bool
	newest        bool // the record is the newest version of its row
	// replacedAt is the commit_ts of the next version, if the record is an older one.
	replacedAt mvcc.TS
}

// gap returns the row of the record as a gap; false if it is not in a region.
func (b brokenRecord) gap(r raftstate.Region) (replicastate.Gap, bool) {
	s, ok := rowrestore.SpanOf(b.rowKey, b.rowKey).Cut(r.StartKey, r.EndKey)
	return replicastate.Gap{Span: s, ReplacedAt: b.replacedAt}, ok
}

// brokenIn returns the broken records of a region.
func (h *Plan) brokenIn(region uint64) []brokenRecord {
	if h.brokenByRegion == nil || h.indexedBroken != len(h.broken) {
		h.brokenByRegion, h.indexedBroken = map[uint64][]brokenRecord{}, len(h.broken)
		for _, b := range h.broken {
			h.brokenByRegion[b.region] = append(h.brokenByRegion[b.region], b)
		}
	}
	return h.brokenByRegion[region]
}

// leavesGap tells whether the versions of the row may differ from those of other replicas after
// DropBroken. Deleting a lock alone changes no version.
func (b brokenRecord) leavesGap() bool {
	losesVersion, gainsVersion := !b.losesOnlyLock, b.commitKey != nil
	return losesVersion || gainsVersion
}

type recordKey struct {
	cf  string
	key []byte
}

// FindBroken lists broken records in h.broken, and also changes the view. It deletes the records
// that do not decode, and gives a record its value back if the raft logs have it.
//
// keys limit the search, and are in upper-case hex. A user key selects all records of its row, and
// a database key selects one record. Without keys, FindBroken searches the entire store.
//
// If lastReplica is true, no other store has these regions. Then a lock that this store cannot
// decide is broken, too.
func (h *Plan) FindBroken(keys []string, lastReplica bool) error {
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
	h.broken, h.brokenByRegion = h.broken[:first], nil
	return findVersionsAndLocks()
}

// restoreValuesFromLogs copies the values that broken records lack from the raft logs into the
// view, and returns their number. It must not bring back a value that GC has deleted. So it skips a
// value that has a RocksDB tombstone, if its row may have a newer version.
func (h *Plan) restoreValuesFromLogs(broken []brokenRecord) (int64, error) {
	s := h.Store
	var spans []keyrange.Span
	for _, b := range broken {
		if b.lostValueKey == nil {
			continue
		}
		mayBeOld := h.mayHaveNewerVersion(b)
		deleted, err := h.hasTombstone(b.lostValueKey)
		if err != nil {
			return 0, err
		}
		if deleted && mayBeOld {
			continue
		}
		key := b.lostValueKey[1:] // without the data prefix
		spans = append(spans, keyrange.Span{Start: key, End: append(bytes.Clone(key), 0)})
	}
	if len(spans) == 0 || s.Raft == nil {
		return 0, nil
	}
	lostValues := rowrestore.Lost{
		Spans:  map[string][]keyrange.Span{scan.CFDefault: keyrange.Union(spans)},
		Newest: ikey.MaxSeq, // no stored record counts as newer than the lost values
		Needed: true,        // readers need them, so they come back even over a tombstone
	}
	n, _, err := (&logrestore.Logs{Store: s}).Refill(lostValues)
	h.Restored += n
	return n, err
}

// mayHaveNewerVersion tells whether the row of a record without its value has a newer version, or
// may have lost one: in a hole of the write-ahead logs (Salvaged), or in a damaged SST.
func (h *Plan) mayHaveNewerVersion(b brokenRecord) bool {
	db := h.Store.DB
	isVersion := b.delete[0].cf == scan.CFWrite // the first key is that of the record itself
	if isVersion && !b.newest {
		return true
	}
	// Keys of values and of versions have the same form: the row, and a timestamp in descending
	// order. So all newer versions lie between rowKey and lostValueKey.
	return db.Salvaged || db.CF(scan.CFWrite).GapIn(b.rowKey, b.lostValueKey) != nil
}

// findLostValues calls found for every version of a range without its value.
func (h *Plan) findLostValues(r keyRange, found func(brokenRecord)) error {
	unchecked := h.uncheckedRanges(r)
	if len(unchecked) == 0 {
		return nil
	}
	c := h.Store.NewCursor(context.Background(),
		scan.Selection{Lower: unchecked[0].Start, Upper: unchecked[len(unchecked)-1].End,
			NoLocks: true})
	for _, part := range unchecked {
		for range c.Rows(part.Start, part.End) {
			if err := h.findLostValuesInRow(c, found); err != nil {
				return cmp.Or(err, c.Close())
			}
		}
	}
	return c.Close()
}

// findLostValuesInRow is findLostValues for the current row of a cursor.
func (h *Plan) findLostValuesInRow(c *scan.Cursor, found func(brokenRecord)) error {
	prefix := c.Key
	var newer mvcc.TS // of the Put or Delete after the current record; 0: there is none
	isHidden := false // one of these newer versions stays
	for v := range c.Versions {
		w, err := mvcc.ParseWrite(v.Value)
		if err != nil || !v.Stamped {
			continue
		}
		if w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
			continue
		}
		commit, replacedAt, old := v.TS, newer, newer != 0
		newer = commit
		isWhole := !w.NeedsDefault()
		if !isWhole {
			if isWhole, err = h.hasValue(c, w.StartTS); err != nil {
				return err
			}
		}
		if isWhole {
			isHidden = true
			continue
		}
		valueKey := mvcc.AppendTS(bytes.Clone(prefix), w.StartTS)
		// GC deletes the value of an old version before the version. That is no damage, and counts
		// only with the option Collected, or if DropBroken would make it the newest version.
		if isHidden && !h.Collected {
			collected, err := h.hasTombstone(valueKey)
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
		found(brokenRecord{userKey: user, newest: !old, replacedAt: replacedAt,
			lostValueKey: valueKey,
			delete:       []recordKey{{scan.CFWrite, mvcc.DataKey(user, commit)}}})
	}
	return nil
}

// hasTombstone tells whether the files of the store have a tombstone for a value. GC deletes the
// value of an old version some time before the version, and no reader misses it.
func (h *Plan) hasTombstone(key []byte) (bool, error) {
	db := h.Store.DB
	p, err := db.CF(scan.CFDefault).NewPass(key, append(key, 0))
	if err != nil {
		return false, err
	}
	found := p.Valid() && p.Seq() <= lastSeqOfTiKV(db) &&
		(p.Kind() == ikey.KindDelete || p.Kind() == ikey.KindSingleDelete)
	return found, p.Close()
}

// hasValue tells whether the current row has a value. A value in a damaged blob file counts only if
// it can be read.
func (h *Plan) hasValue(c *scan.Cursor, start mvcc.TS) (bool, error) {
	// If the blob files were checked, emptyBlobs has deleted all pointers to unreadable values. So
	// the value need not be read.
	if h.damagedBlobs != nil {
		return c.HasValue(start)
	}
	_, found, err := c.Value(start)
	if found && errs.Unreadable(err) && h.Store.Titan != nil {
		return false, nil
	}
	return found, err
}

// DropBroken deletes the broken records from the view. Readers then find the version before. It
// leaves a region alone if skip returns true for it. It calls dropped once for each region that
// loses a record. The result describes the lost versions, and is nil if there are none.
func (h *Plan) DropBroken(skip func(region uint64) bool, dropped func(scan.Region)) (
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
		case b.act == txn.Undecided: // it may have committed
			h.Locks++
			addLostVersion(p, b.userKey)
		case b.losesOnlyLock:
			h.Locks++
			h.Resolved.Committed += int64(replicastate.Btoi(b.act == txn.Commit))
			h.Resolved.RolledBack += int64(replicastate.Btoi(b.act == txn.Remove))
		default:
			addLostVersion(p, b.userKey)
		}
		if r, ok := finder.Find(b.rowKey); ok && !reported[r.ID] {
			reported[r.ID] = true
			dropped(r)
		}
		if err := b.drop(ov); err != nil {
			return nil, err
		}
	}
	if p.Versions == 0 {
		return nil, nil
	}
	return p, nil
}

// addLostVersion counts a lost version in p, and names the first few keys.
func addLostVersion(p *problem.LostVersions, userKey []byte) {
	p.Versions++
	key := mvcc.DescribeUserKey(userKey).String()
	const keysNamed = 10
	if len(p.Keys) < keysNamed && !slices.Contains(p.Keys, key) {
		p.Keys = append(p.Keys, key)
	}
}

// drop deletes the record from the view. A committed lock gets its commit record instead.
func (b brokenRecord) drop(ov *rocks.Overlay) error {
	for _, d := range b.delete {
		if err := ov.Add(d.cf, ikey.KindDelete, d.key, nil); err != nil {
			return err
		}
	}
	if b.commitKey == nil {
		return nil
	}
	return ov.Add(b.commitKey.cf, ikey.KindPut, b.commitKey.key, b.commitRecord)
}
