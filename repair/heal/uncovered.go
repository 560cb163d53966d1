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
// row that has a tombstone in the write-ahead logs after the damage. last is the last sequence
// number that TiKV has written; higher ones belong to this repair.
func findUncoveredByGC(s *scan.Store, last uint64) (regions map[uint64]bool, err error) {
	cf := s.DB.CF(scan.CFWrite)
	p, err := cf.NewPass(allData.lower, allData.upper)
	if err != nil {
		return nil, err
	}
	// Tombstones in SSTs do not matter: their flush has saved the earlier batches, too.
	logged := cf.Log().Iter()
	defer func() { err = cmp.Or(err, logged.Err(), logged.Close(), p.Close()) }()
	// afterDamage tells whether a record is a tombstone that TiKV has written after the damage.
	afterDamage := func(kind ikey.Kind, seq uint64) bool {
		return kind != ikey.KindPut && s.DB.Log.Intact <= seq && seq <= last
	}
	regions = map[uint64]bool{}
	finder := s.RegionFinder()
	for ok := logged.First(); ok; ok = logged.Next() {
		k := logged.Key()
		row, _, isVersion := mvcc.SplitKey(k.User)
		if !isVersion || !afterDamage(k.Kind, k.Seq) {
			continue
		}
		if isUncovered(p, row, afterDamage) {
			regions[finder.ID(k.User)] = true
		}
	}
	return regions, nil
}

// isUncovered tells whether a row has a visible Put below a Delete that GC has removed after the
// damage. It walks all records of the row, the newest version first, including those under
// tombstones. The pass only moves forward, so a second call for the same row returns false.
func isUncovered(p *rocks.Pass, row []byte, afterDamage func(ikey.Kind, uint64) bool) bool {
	var (
		key []byte // of the current version
		// underTombstone: the current version has a tombstone from after the damage, and the walk
		// has not yet seen the record under it.
		underTombstone bool
		// deleteRemoved: a version under such a tombstone was a Delete, or may have been one.
		deleteRemoved bool
		uncovered     bool
	)
	for p.SeekGE(row); p.Valid() && bytes.HasPrefix(p.User(), row); p.Next() {
		newest := !bytes.Equal(p.User(), key) // of each key, the newest record comes first
		if newest {
			if underTombstone { // the record of the previous version is gone
				deleteRemoved = true
			}
			key = append(key[:0], p.User()...)
			underTombstone = afterDamage(p.Kind(), p.Seq()) && p.File() == nil
		}
		if p.Kind() != ikey.KindPut {
			continue
		}
		switch {
		case underTombstone: // this is the record that GC has removed
			underTombstone = false
			w, err := mvcc.ParseWrite(p.Value())
			if err != nil || w.Type == mvcc.WriteDelete {
				deleteRemoved = true
			}
		case newest && deleteRemoved: // an older version, which the Delete has hidden
			w, _ := mvcc.ParseWrite(p.Value())
			if p.Covered() || w.Type == mvcc.WriteDelete { // the row still reads as deleted
				deleteRemoved = false
			} else if w.Type == mvcc.WritePut {
				uncovered = true
			}
		}
	}
	return uncovered
}
