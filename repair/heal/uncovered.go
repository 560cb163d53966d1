package heal

import (
	"bytes"
	"cmp"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A hole in the write-ahead logs can bring a deleted row back. For example, a row has a Put at time
// 10 and a Delete at time 20. GC removes the Put first, and the Delete in a later batch. If only
// the first batch is lost, the Put is visible again. No raft log can repair that, because GC does
// not go through raft.
//
// Two levels meet here. Put and Delete (mvcc.WritePut, mvcc.WriteDelete) are versions of a row.
// RocksDB stores both as records of ikey.KindPut. GC removes such a record with a tombstone.

// findUncoveredByGC returns the regions in which a deleted row may be visible again. It checks each
// row that has a tombstone in the write-ahead logs after the damage. lastSeq is the last sequence
// number that TiKV has written; higher ones belong to this repair.
func findUncoveredByGC(s *scan.Store, lastSeq uint64) (regions map[uint64]bool, err error) {
	cf := s.DB.CF(scan.CFWrite)
	p, err := cf.NewPass(allData.lower, allData.upper)
	if err != nil {
		return nil, err
	}
	// Tombstones in SSTs do not matter: their flush has saved the earlier batches, too.
	logged := cf.Log().Iter()
	defer func() { err = cmp.Or(err, logged.Err(), logged.Close(), p.Close()) }()
	walk := versionWalk{pass: p, firstSeq: firstSeqOfHole(s), lastSeq: lastSeq}
	regions = map[uint64]bool{}
	finder := s.RegionFinder()
	for ok := logged.First(); ok; ok = logged.Next() {
		k := logged.Key()
		row, _, isVersion := mvcc.SplitKey(k.User)
		if !isVersion || !walk.isTombstoneAfterDamage(k.Kind, k.Seq) {
			continue
		}
		if walk.findUncoveredPut(row) {
			regions[finder.ID(k.User)] = true
		}
	}
	return regions, nil
}

// versionWalk reads the write column family, including the records under tombstones.
type versionWalk struct {
	pass *rocks.Pass
	// firstSeq and lastSeq bound the sequence numbers that TiKV has written since the damage.
	firstSeq, lastSeq uint64
	key               []byte // of the current version
}

// versionRole is the part that a version plays in bringing a deleted row back.
type versionRole int

const (
	irrelevant    versionRole = iota
	removedDelete             // GC has removed it after the damage, and it may have been a Delete
	hidesRow                  // a Delete that is still there, or a version under a range tombstone
	visiblePut                // a Put that is still there
)

// findUncoveredPut tells whether a row has a visible Put below a Delete that GC has removed after
// the damage. It moves the pass past the row, so a second call for the same row returns false.
func (w *versionWalk) findUncoveredPut(row []byte) (found bool) {
	belowRemovedDelete := false
	w.pass.SeekGE(row)
	for w.pass.Valid() && bytes.HasPrefix(w.pass.User(), row) { // the newest version comes first
		w.key = append(w.key[:0], w.pass.User()...)
		switch w.readRole() {
		case removedDelete:
			belowRemovedDelete = true
		case hidesRow:
			belowRemovedDelete = false
		case visiblePut:
			found = found || belowRemovedDelete
		case irrelevant:
		}
		for w.isInVersion() {
			w.pass.Next()
		}
	}
	return found
}

// readRole returns the role of the current version. The pass must be at its newest record.
func (w *versionWalk) readRole() versionRole {
	p := w.pass
	inWAL := p.File() == nil
	if inWAL && w.isTombstoneAfterDamage(p.Kind(), p.Seq()) {
		return w.readUnderTombstone()
	}
	if p.Kind() != ikey.KindPut {
		return irrelevant
	}
	write, _ := mvcc.ParseWrite(p.Value())
	switch {
	case p.Covered() || write.Type == mvcc.WriteDelete:
		return hidesRow
	case write.Type == mvcc.WritePut:
		return visiblePut
	}
	return irrelevant
}

// readUnderTombstone moves to the record that GC has removed, and returns its role.
func (w *versionWalk) readUnderTombstone() versionRole {
	for w.isInVersion() && w.pass.Kind() != ikey.KindPut {
		w.pass.Next()
	}
	if !w.isInVersion() { // the record is gone, so it may have been a Delete
		return removedDelete
	}
	write, err := mvcc.ParseWrite(w.pass.Value())
	if err != nil || write.Type == mvcc.WriteDelete {
		return removedDelete
	}
	return irrelevant
}

// isInVersion tells whether the pass is still at a record of the current version.
func (w *versionWalk) isInVersion() bool {
	return w.pass.Valid() && bytes.Equal(w.pass.User(), w.key)
}

func (w *versionWalk) isTombstoneAfterDamage(kind ikey.Kind, seq uint64) bool {
	return kind != ikey.KindPut && w.firstSeq <= seq && seq <= w.lastSeq
}
