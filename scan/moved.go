package scan

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// An edit moves the records of the write-ahead logs into new SSTs. A rewind also replaces the SSTs
// with newer versions, and all files of the lock column family. On a busy store, that concerns
// nearly each replica. To show that no record was lost on the way, it is enough to hash the moved
// records before and after the edit. Old and recent records, as Sums defines them, get separate
// hashes. A replica keeps each share of its Sum for which the hashes are equal.

// movedRecords has the hashes of some records that an edit may move or delete.
type movedRecords struct {
	// regions are those from before the edit.
	regions RegionFinder
	isOld   recordFilter
	// old and recent add up the hashes of the records, by region id.
	old, recent map[uint64]uint64
	// unsure are the rows for which equal hashes prove nothing.
	unsure RowSet
	// ssts has the numbers of the hashed SSTs, locks aside.
	ssts map[uint64]bool
	// err is the first error of reading.
	err error
}

func newMovedRecords(regions RegionFinder, isOld recordFilter) *movedRecords {
	return &movedRecords{regions: regions, isOld: isOld, old: map[uint64]uint64{},
		recent: map[uint64]uint64{}, ssts: map[uint64]bool{}}
}

// hashBeforeEdit hashes the locks, the write-ahead logs, and the replaced SSTs that are intact. It
// returns nil if no sums are cached.
func (s *Store) hashBeforeEdit(replaced []uint64) *movedRecords {
	sums := s.Sums()
	if sums == nil {
		return nil
	}
	// After the edit, the same applied index may stand for other entries.
	sums.applied = nil
	if sums.Len() == 0 {
		return nil
	}
	m := newMovedRecords(s.RegionFinder(), sums.isOld)
	m.addOverlaps()
	m.addLocks(s.DB)
	replaced = slices.Sorted(slices.Values(replaced))
	for _, name := range []string{CFWrite, CFDefault} {
		cf := s.DB.CF(name)
		for _, f := range cf.Files() {
			_, isReplaced := slices.BinarySearch(replaced, f.Number)
			if isReplaced && cf.GapIn(f.Smallest.User, f.Largest.User) == nil {
				m.ssts[f.Number] = true
			}
		}
		m.addRecords(s, cf)
	}
	return m
}

// forgetChanged notes the changes that an edit may have made in Sums. before and oldDB are from
// before the edit.
func (s *Store) forgetChanged(before *movedRecords, oldDB *rocks.DB) {
	if before == nil || s.DB == nil {
		return
	}
	after := newMovedRecords(before.regions, before.isOld)
	after.unsure = before.unsure
	after.addLocks(s.DB)
	for _, name := range []string{CFWrite, CFDefault} {
		cf, old := s.DB.CF(name), oldDB.CF(name)
		for _, f := range filesOnlyIn(cf, old) {
			after.ssts[f.Number] = true
		}
		after.addRecords(s, cf)
		for _, f := range filesOnlyIn(old, cf) {
			if !before.ssts[f.Number] {
				after.unsure.Add(f.Smallest.User, f.Largest.User)
			}
		}
	}
	sums, kept := s.options.Sums, map[replicaRange]knownSum{}
	for r := range before.regions.Regions() {
		known, ok := sums.known[rangeOf(r)]
		if ok && before.err == nil && after.err == nil && before.old[r.ID] == after.old[r.ID] {
			known.isOutdated = known.isOutdated || before.recent[r.ID] != after.recent[r.ID]
			kept[rangeOf(r)] = known
		}
	}
	sums.known = kept
	sums.forget(changedRows{old: after.unsure.Spans()})
}

// HashRewound hashes the records that a rewind to t deletes: all locks, and the commits after t of
// the sorted regions withCommits. The result has the live replicas with such records, by region id.
// It reads no SST of older versions.
func (s *Store) HashRewound(t mvcc.TS, withCommits []uint64) (map[uint64]uint64, error) {
	m := newMovedRecords(s.RegionFinder(), anyRecord)
	m.addLocks(s.DB)
	isWanted := func(id uint64) bool {
		_, is := slices.BinarySearch(withCommits, id)
		return is
	}
	var spans []keyrange.Span
	for r := range m.regions.Regions() {
		if region := &r.State.Region; isWanted(r.ID) {
			spans = append(spans, keyrange.Span{Start: region.StartKey, End: region.EndKey})
		}
	}
	err := s.eachVersionNear(keyrange.Union(spans), t, mvcc.MaxTS, func(v *Version) {
		// One store may have compacted a deleted rollback away.
		if v.Commits() && isWanted(m.regions.ID(v.Key)) {
			m.add(CFWrite, v.Key, nil, uint64(v.TS))
		}
	})
	delete(m.old, 0) // no replica has these keys
	return m.old, cmp.Or(err, m.err)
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
		m.add(CFLock, locks.User(), locks.Value(), 0)
	}
	m.noteError(locks.Close())
}

// addRecords hashes the newest record of each key in the write-ahead logs and in m.ssts. Its
// sequence number counts, because it decides whether the record hides those of other SSTs.
func (m *movedRecords) addRecords(s *Store, cf *rocks.CF) {
	m.addRangeTombstones(cf.Log().RangeDels())
	others := map[uint64]bool{}
	for _, f := range cf.Files() {
		if !m.ssts[f.Number] {
			others[f.Number] = true
			continue
		}
		table, done, err := cf.Table(f.FileMeta)
		if err != nil {
			m.noteError(err)
			return
		}
		tombstones, err := rocks.TableRangeDels(table, f.FileMeta)
		m.noteError(errors.Join(err, done()))
		m.addRangeTombstones(tombstones)
	}
	threads := s.options.Threads
	if cf.Meta.Name == CFDefault { // its blocks can be huge
		threads = 1
	}
	var mu sync.Mutex
	m.noteError(eachGroup(context.Background(), threads, slices.Collect(m.regions.Regions()),
		func(_ context.Context, _ []*Region, keys Span) error {
			records, err := cf.NewPassWithout(others, keys.Start, keys.End, nil)
			if err != nil {
				return err
			}
			part := newMovedRecords(m.regions, m.isOld)
			for last := []byte(nil); records.Valid(); records.Next() {
				if key := records.User(); !bytes.Equal(key, last) {
					last = append(last[:0], key...)
					part.add(cf.Meta.Name, key, records.Value(),
						records.Seq()<<8|uint64(records.Kind()))
				}
			}
			mu.Lock()
			defer mu.Unlock()
			for id, hash := range part.old {
				m.old[id] += hash
			}
			for id, hash := range part.recent {
				m.recent[id] += hash
			}
			return errors.Join(records.Err(), records.Close())
		}))
}

func (m *movedRecords) add(cf string, key, value []byte, seed uint64) {
	hashes := m.recent
	if m.isOld(cf, key) {
		hashes = m.old
	}
	hashes[m.regions.ID(key)] += xxh3.HashSeed(value, xxh3.HashSeed(key, seed))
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
