package heal

import (
	"bytes"
	"cmp"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// uncoveredByGC returns the regions in which a deleted row may be visible again. GC passes no raft
// log. It deletes the old versions of a row first, and their Delete last. If the write-ahead log
// has lost only the first batch, the newest version that is left is a Put. last is the last
// sequence number that TiKV has written.
func uncoveredByGC(s *scan.Store, last uint64) (regions map[uint64]bool, err error) {
	p, err := s.DB.CF(scan.CFWrite).NewPass([]byte{mvcc.DataPrefix}, []byte{mvcc.DataPrefix + 1})
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(err, p.Close()) }()
	regions = map[uint64]bool{}
	finder := s.RegionFinder()
	var key, row []byte
	// deleted: the key was deleted after the damage, and its record has yet to come. uncovers: such
	// a key of the row was a Delete, or may have been one.
	deleted, uncovers := false, false
	for ; p.Valid(); p.Next() { // of each key, the newest record comes first
		newest := !bytes.Equal(p.User(), key)
		if newest {
			uncovers = (uncovers || deleted) && mvcc.IsVersion(p.User(), row)
			key = append(key[:0], p.User()...)
			row, _, _ = mvcc.SplitKey(key)
			deleted = p.Kind() != ikey.KindPut && p.Seq() >= s.DB.Log.Intact && p.Seq() <= last &&
				p.File() == nil // a flush would have saved the earlier batches, too
		}
		if p.Kind() != ikey.KindPut || !deleted && !(newest && uncovers) {
			continue
		}
		switch w, bad := mvcc.ParseWrite(p.Value()); {
		case deleted:
			deleted, uncovers = false, uncovers || bad != nil || w.Type == mvcc.WriteDelete
		case p.Covered() || w.Type == mvcc.WriteDelete:
			uncovers = false
		case w.Type == mvcc.WritePut:
			regions[finder.ID(key)] = true
		}
	}
	return regions, p.Err()
}
