package heal

import (
	"bytes"
	"cmp"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// findUncoveredByGC returns the regions in which a deleted row may be visible again. GC passes no
// raft log. It deletes the old versions of a row first, and their Delete last. If the write-ahead
// log has lost only the first batch, the newest version that is left is a Put. last is the last
// sequence number that TiKV has written.
func findUncoveredByGC(s *scan.Store, last uint64) (regions map[uint64]bool, err error) {
	cf := s.DB.CF(scan.CFWrite)
	p, err := cf.NewPass(allData.lower, allData.upper)
	if err != nil {
		return nil, err
	}
	logged := cf.Log().Iter() // a flush would have saved the earlier batches, too
	defer func() { err = cmp.Or(err, logged.Err(), logged.Close(), p.Close()) }()
	afterDamage := func(kind ikey.Kind, seq uint64) bool {
		return kind != ikey.KindPut && s.DB.Log.Intact <= seq && seq <= last
	}
	regions = map[uint64]bool{}
	finder := s.RegionFinder()
	for ok := logged.First(); ok; ok = logged.Next() {
		k := logged.Key()
		if row, _, txn := mvcc.SplitKey(k.User); txn && afterDamage(k.Kind, k.Seq) &&
			isUncovered(p, row, afterDamage) {
			regions[finder.ID(k.User)] = true
		}
	}
	return regions, nil
}

// isUncovered tells whether a Put of a row is visible again, because GC has removed the Delete
// above it after the damaged place. It moves the pass to the next row, and returns false if the
// pass is there already.
func isUncovered(p *rocks.Pass, row []byte, afterDamage func(ikey.Kind, uint64) bool) (is bool) {
	var key []byte
	// deleted: the key was deleted after the damage, and its record has yet to come. uncovers: such
	// a key of the row was a Delete, or may have been one.
	deleted, uncovers := false, false
	for p.SeekGE(row); p.Valid() && bytes.HasPrefix(p.User(), row); p.Next() {
		newest := !bytes.Equal(p.User(), key) // of each key, the newest record comes first
		if newest {
			uncovers, key = uncovers || deleted, append(key[:0], p.User()...)
			deleted = afterDamage(p.Kind(), p.Seq()) && p.File() == nil
		}
		// Two kinds of records matter: the one under such a tombstone, and the visible records of
		// older versions once a Delete is gone.
		if p.Kind() != ikey.KindPut || !deleted && !(newest && uncovers) {
			continue
		}
		switch w, bad := mvcc.ParseWrite(p.Value()); {
		case deleted: // this is the record that GC has removed
			deleted, uncovers = false, uncovers || bad != nil || w.Type == mvcc.WriteDelete
		case p.Covered() || w.Type == mvcc.WriteDelete: // the row still reads as deleted
			uncovers = false
		case w.Type == mvcc.WritePut:
			is = true
		}
	}
	return is
}
