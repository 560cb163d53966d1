package salvage

import (
	"bytes"
	"cmp"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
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
//
// RawKV in API V2 has versions and a GC, too, in the default column family. There, a value that has
// expired acts like a Delete.

// findUncoveredByGC returns the regions in which a deleted row may be visible again, because the
// hole has the records in lost. lastSeq is the last sequence number that TiKV has written; higher
// ones belong to this repair.
func findUncoveredByGC(s *scan.Store, lost rowrestore.Lost, lastSeq uint64) (map[uint64]bool,
	error) {
	versioned := []string{scan.CFWrite}
	if s.HasRawV2() {
		versioned = append(versioned, scan.CFDefault)
	}
	regions := map[uint64]bool{}
	for _, cf := range versioned {
		if len(lost.Spans[cf]) == 0 {
			continue
		}
		walk := versionWalk{cf: cf, firstSeq: firstSeqOfHole(s), lastSeq: lastSeq}
		if err := walk.addUncoveredRegions(s, regions); err != nil {
			return nil, err
		}
	}
	return regions, nil
}

// versionWalk reads the versions in a column family, including the records under tombstones.
type versionWalk struct {
	cf string // CFWrite for transactions, or CFDefault for RawKV
	// firstSeq and lastSeq bound the sequence numbers that TiKV has written since the damage.
	firstSeq, lastSeq uint64

	pass *rocks.Pass // addUncoveredRegions opens it
	key  []byte      // of the current version
}

// addUncoveredRegions checks each row with a tombstone in the write-ahead logs after the damage.
func (w *versionWalk) addUncoveredRegions(s *scan.Store, regions map[uint64]bool) (err error) {
	cf := s.DB.CF(w.cf)
	if w.pass, err = cf.NewPass(allData.Start, allData.End); err != nil {
		return err
	}
	// Tombstones in SSTs do not matter: their flush has saved the earlier batches, too.
	logged := cf.Log().Iter()
	defer func() { err = cmp.Or(err, logged.Err(), logged.Close(), w.pass.Close()) }()
	finder := s.RegionFinder()
	for ok := logged.First(); ok; ok = logged.Next() {
		k := logged.Key()
		row, _, hasTS := mvcc.SplitKey(k.User)
		// The default column family also has the values of transactions.
		isVersion := hasTS && (w.cf == scan.CFWrite || mvcc.IsRawV2Prefix(row))
		if isVersion && w.isTombstoneAfterDamage(k.Kind, k.Seq) && w.findUncoveredPut(row) {
			regions[finder.ID(k.User)] = true
		}
	}
	return nil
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
	if !holdsValue(p.Kind()) {
		return irrelevant
	}
	mayShow, mayHide := w.readEffect()
	switch {
	case p.Covered():
		return hidesRow
	case mayShow:
		return visiblePut
	case mayHide:
		return hidesRow
	}
	return irrelevant
}

// readUnderTombstone moves to the record that GC has removed, and returns its role.
func (w *versionWalk) readUnderTombstone() versionRole {
	for w.isInVersion() && !holdsValue(w.pass.Kind()) {
		w.pass.Next()
	}
	if !w.isInVersion() { // the record is gone, so it may have been a Delete
		return removedDelete
	}
	if _, mayHide := w.readEffect(); mayHide {
		return removedDelete
	}
	return irrelevant
}

// readEffect tells whether the current record may show its row to a reader, and whether it may hide
// the row. Both are possible if the record can expire, is in a blob file, or does not decode.
func (w *versionWalk) readEffect() (mayShow, mayHide bool) {
	if w.pass.Kind() != ikey.KindPut {
		return true, true
	}
	if w.cf == scan.CFDefault {
		_, expire, deleted, err := mvcc.ParseRawV2(w.pass.Value())
		return !deleted, err != nil || deleted || expire != 0
	}
	write, err := mvcc.ParseWrite(w.pass.Value())
	if err != nil {
		return true, true
	}
	return write.Type == mvcc.WritePut, write.Type == mvcc.WriteDelete
}

// isInVersion tells whether the pass is still at a record of the current version.
func (w *versionWalk) isInVersion() bool {
	return w.pass.Valid() && bytes.Equal(w.pass.User(), w.key)
}

func (w *versionWalk) isTombstoneAfterDamage(kind ikey.Kind, seq uint64) bool {
	return !holdsValue(kind) && w.firstSeq <= seq && seq <= w.lastSeq
}

// holdsValue is false for tombstones. Titan replaces a long value with an index into a blob file.
func holdsValue(kind ikey.Kind) bool { return kind == ikey.KindPut || kind == ikey.KindBlobIndex }
