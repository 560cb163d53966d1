package scan

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// An edit moves the records of the write-ahead logs into new SSTs, and a rewind replaces all files
// of the lock column family. On a busy store, that concerns nearly each replica. To show that no
// record was lost on the way, it is enough to hash the moved records before and after the edit. A
// replica keeps its Sum if these hashes are equal, and if no other SST of its range was removed.

// movedRecords has the hashes of some records that an edit may move or delete.
type movedRecords struct {
	// regions are those from before the edit.
	regions RegionFinder
	// hashes adds up the hashes of the records, by region id.
	hashes map[uint64]uint64
	// unsure are the rows for which equal hashes prove nothing.
	unsure RowSet
	// err is the first error of reading.
	err error
}

// hashBeforeEdit hashes the locks and the write-ahead logs. It returns nil if no sums are cached.
func (s *Store) hashBeforeEdit() *movedRecords {
	if s.DB == nil || s.Sums() == nil {
		return nil
	}
	m := &movedRecords{regions: s.RegionFinder(), hashes: map[uint64]uint64{}}
	m.addOverlaps()
	m.addLocks(s.DB)
	for _, name := range []string{CFWrite, CFDefault} {
		m.addRecords(s.DB.CF(name), nil)
	}
	return m
}

// forgetChanged forgets the sums of the replicas that an edit may have changed. before and oldDB
// are from before the edit.
func (s *Store) forgetChanged(before *movedRecords, oldDB *rocks.DB) {
	if before == nil || s.DB == nil {
		return
	}
	after := &movedRecords{regions: before.regions, hashes: map[uint64]uint64{},
		unsure: before.unsure, err: before.err}
	after.addLocks(s.DB)
	for _, name := range []string{CFWrite, CFDefault} {
		cf, old := s.DB.CF(name), oldDB.CF(name)
		after.addRecords(cf, filesOnlyIn(cf, old))
		for _, f := range filesOnlyIn(old, cf) {
			after.unsure.Add(f.Smallest.User, f.Largest.User)
		}
	}
	unchanged := map[replicaAt]bool{} // without the index
	for r := range before.regions.Regions() {
		at := replicaAtAppliedIndex(*r)
		at.index = 0
		unchanged[at] = after.err == nil && before.hashes[r.ID] == after.hashes[r.ID]
	}
	s.options.Sums.forgetIn(after.unsure.Spans())
	s.options.Sums.forget(func(at replicaAt) bool {
		at.index = 0
		return !unchanged[at]
	})
}

// HashRewound hashes the records that a rewind to t deletes: the locks, and the commits after t.
// The result has the live replicas with such records, by region id. It reads no SST of older
// versions.
func (s *Store) HashRewound(t mvcc.TS) (map[uint64]uint64, error) {
	m := &movedRecords{regions: s.RegionFinder(), hashes: map[uint64]uint64{}}
	m.addLocks(s.DB)
	err := s.EachVersion(t, mvcc.MaxTS, func(v *Version) {
		if v.Commits() { // one store may have compacted a deleted rollback away
			m.add(v.Key, nil, uint64(v.TS))
		}
	})
	delete(m.hashes, 0) // no replica has these keys
	return m.hashes, cmp.Or(err, m.err)
}

// addOverlaps makes a replica unsure that reaches into the next one. The finder would not know for
// which of them a key counts.
func (m *movedRecords) addOverlaps() {
	var previous *Region
	for r := range m.regions.Regions() {
		if previous != nil &&
			keyrange.StartBeforeEnd(r.State.Region.StartKey, previous.State.Region.EndKey) {
			m.unsure.Add(previous.Bounds())
		}
		previous = r
	}
}

// addLocks hashes the visible records of the lock column family.
func (m *movedRecords) addLocks(db *rocks.DB) {
	locks, err := db.CF(CFLock).NewStream(nil, nil, nil)
	if err != nil {
		m.noteError(err)
		return
	}
	for ok := locks.First(); ok; ok = locks.Next() {
		m.add(locks.User(), locks.Value(), 0)
	}
	m.noteError(locks.Close())
}

// addRecords hashes the newest record of each key in the write-ahead logs and in some SSTs. Its
// sequence number counts, because it decides whether the record hides those of other SSTs.
func (m *movedRecords) addRecords(cf *rocks.CF, files []*manifest.FileMeta) {
	sources := []ikey.Iter{cf.Log().Iter()}
	m.addRangeTombstones(cf.Log().RangeDels())
	for _, f := range files {
		table, done, err := cf.Table(f)
		if err != nil {
			m.noteError(err)
			continue
		}
		defer func() { m.noteError(done()) }()
		tombstones, err := rocks.TableRangeDels(table, f)
		m.noteError(err)
		m.addRangeTombstones(tombstones)
		sources = append(sources, table.NewIter())
	}
	records := rocks.Merge(sources...)
	var last []byte
	for ok := records.First(); ok; ok = records.Next() {
		if k := records.Key(); !bytes.Equal(k.User, last) {
			last = append(last[:0], k.User...)
			m.add(k.User, records.Value(), k.Seq<<8|uint64(k.Kind))
		}
	}
	m.noteError(errors.Join(records.Err(), records.Close()))
}

func (m *movedRecords) add(key, value []byte, seed uint64) {
	m.hashes[m.regions.ID(key)] += xxh3.HashSeed(value, xxh3.HashSeed(key, seed))
}

func (m *movedRecords) addRangeTombstones(tombstones []ikey.RangeDel) {
	for _, t := range tombstones {
		m.unsure.Add(t.Start, t.End)
	}
}

func (m *movedRecords) noteError(err error) { m.err = cmp.Or(m.err, err) }

// filesOnlyIn returns the SSTs of a column family that another view of it lacks.
func filesOnlyIn(cf, other *rocks.CF) (out []*manifest.FileMeta) {
	shared := map[uint64]bool{}
	for _, f := range other.Files() {
		shared[f.Number] = true
	}
	for _, f := range cf.Files() {
		if !shared[f.Number] {
			out = append(out, f.FileMeta)
		}
	}
	return out
}
