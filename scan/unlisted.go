package scan

import (
	"bytes"
	"errors"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// An unlisted SST lies in the database directory, but the MANIFEST does not list it as live.
// RocksDB deletes such a file at its next start. That is harmless, unless the file has the only
// copy of some records. This file finds these SSTs, and reports them in Store.Unlisted.
//
// There are two kinds. An operator may have taken a live SST out of the MANIFEST, with ldb
// unsafe_remove_sst_file: findRemovedSSTs handles that kind. FindUnlisted handles all others. They
// may be obsolete, so it has stricter rules for the records that the store needs.

// findRemovedSSTs examines the SSTs that ldb unsafe_remove_sst_file has taken out of the MANIFEST.
// They were live, so each of their records that the store lacks is needed. It runs before the
// regions are read, because such an SST can have region states.
func (s *Store) findRemovedSSTs() error {
	// Tampered means that this ldb command has written the MANIFEST, and that RocksDB has not
	// opened the database since. Only then can a removed SST still exist.
	if !s.DB.State.Tampered() {
		return nil
	}
	return s.eachUnlisted(func(u *rocks.Unlisted) error {
		if !u.Removed {
			return nil
		}
		return s.addUnlistedIfNeeded(u, func(rocks.Record) (bool, error) { return true, nil })
	})
}

// FindUnlisted examines the unlisted SSTs that ldb has not removed. It adds those with the only
// copy of rows to s.Unlisted. That is rare: nearly always, an unfinished flush or compaction has
// left the SST, and the store has its rows. SSTs that TiKV is known to have deleted do not count.
//
// It searches only once, and not if a write-ahead log is damaged. It also does not search if the
// database uses no write-ahead log: there is none, or all are obsolete (Skipped). A repair leaves a
// store in that state. A repair deletes rows on purpose, and they must not come back.
func (s *Store) FindUnlisted() error {
	db := s.DB
	inUse := func(l *wal.LogReport) bool { return !l.Skipped }
	if s.unlistedRead || db.Log.Err() != nil || !slices.ContainsFunc(db.Log.Logs, inUse) {
		return nil
	}
	s.unlistedRead = true
	var log *infolog.Log
	findIngesting := sync.OnceValues(s.findIngestingRegions)
	return s.eachUnlisted(func(u *rocks.Unlisted) (err error) {
		if u.Removed {
			return nil // findRemovedSSTs handles it
		}
		// The column families lock and raft have no rows.
		if u.CF != CFWrite && u.CF != CFDefault {
			return nil
		}
		rows := &neededRecords{s: s, cf: u.CF}
		// TiKV repeats an ingest that it has not finished. If no region waits for one, the MANIFEST
		// has lost the record of the SST.
		if u.Ingested && !db.State.Tampered() {
			if rows.ingesting, err = findIngesting(); err != nil {
				return err
			}
		}
		infoLogChecked := false
		return s.addUnlistedIfNeeded(u, func(r rocks.Record) (bool, error) {
			needed, err := rows.isNeeded(r)
			if needed && !infoLogChecked {
				// The SST seems to be needed, but a compaction may have replaced it. The MANIFEST
				// need not show that: RocksDB rewrites a long MANIFEST without its history. So also
				// ask RocksDB's info log, once for each SST.
				infoLogChecked = true
				if log == nil {
					log, err = db.InfoLog(s.Layout.InfoLog)
				}
				if log != nil && log.Replaced(u.Number) {
					return false, errReplaced
				}
			}
			return needed, err
		})
	})
}

// findIngestingRegions returns the regions for which TiKV may still ingest SSTs: those that are
// applying a snapshot, or whose unapplied entries have an ingest, or cannot be read.
func (s *Store) findIngestingRegions() (map[uint64]bool, error) {
	ingesting := map[uint64]bool{}
	return ingesting, s.withRaft(func(raft raftlog.Store) error {
		return s.EachRegion(func(r Region) error {
			_, last, hasLog, err := raft.Bounds(r.ID)
			ingesting[r.ID] = r.State.State == raftstate.Applying || r.Apply == nil || err != nil
			if !hasLog || ingesting[r.ID] {
				return nil
			}
			mayIngest := func(error) { ingesting[r.ID] = true }
			return raftlog.Readable(raft, r.ID, r.Apply.AppliedIndex+1, last+1, mayIngest,
				func(e raftstate.Entry) error {
					isIngest := func(q raftstate.Request) bool { return q.Op == raftstate.OpIngest }
					cmd, err := raftstate.Decode(e)
					if err != nil || slices.ContainsFunc(cmd.Requests, isIngest) {
						mayIngest(err)
					}
					return nil
				})
		})
	})
}

// errReplaced makes eachUnlisted continue with the next SST.
var errReplaced = errors.New("a compaction has replaced the SST")

// eachUnlisted calls fn for the unlisted SSTs. It skips those in Found.Surplus: ldb repair has made
// them from write-ahead logs that are now back in the store.
//
// It does nothing in three cases. A store with tablets has no single MANIFEST. If the MANIFEST is
// lost (Rebuilt), the list of live SSTs was itself made from the directory. And if TiKV runs (AsOf
// is set), it writes new SSTs before it lists them.
func (s *Store) eachUnlisted(fn func(*rocks.Unlisted) error) error {
	if s.Layout.Tablets || s.DB.Rebuilt != nil || !s.AsOf.IsZero() {
		return nil
	}
	all, err := s.DB.Unlisted()
	if err != nil {
		return err
	}
	// A long value is needed only if the view has its version, so the values come last.
	hasValues := func(u *rocks.Unlisted) int { return replicastate.Btoi(u.CF == CFDefault) }
	slices.SortStableFunc(all,
		func(a, b *rocks.Unlisted) int { return hasValues(a) - hasValues(b) })
	for _, u := range all {
		if slices.Contains(s.Found.Surplus, u.Path) {
			continue
		}
		if err := fn(u); err != nil && !errors.Is(err, errReplaced) {
			return err
		}
	}
	return nil
}

// addUnlistedIfNeeded reads an unlisted SST, and calls isNeeded for each record that the store
// lacks. If at least one record is needed, it adds a problem for the SST to s.Unlisted. With
// Options.Search, it also adds the needed records to the view, so that readers see them.
func (s *Store) addUnlistedIfNeeded(u *rocks.Unlisted,
	isNeeded func(rocks.Record) (bool, error)) error {
	const namedTables = 8
	defer progress.Begin(s.FS, "reading an SST that the MANIFEST does not name").End()
	p := &problem.UnlistedSST{Store: s.Ident.StoreID, Dir: s.Layout.Dir, Path: u.Path, CF: u.CF}
	var last []byte
	// countRow counts the row of a record in p, under its SQL table. The keys come in order, so the
	// versions of a row follow each other, and count once.
	countRow := func(key []byte) {
		if prefix, _, ok := mvcc.SplitKey(key); ok {
			key = prefix
		}
		if bytes.Equal(key, last) {
			return
		}
		last = key
		p.Keys++
		user, _ := mvcc.UserKey(key)
		id, n := mvcc.DescribeUserKey(user).TableID, len(p.Tables)
		switch {
		case n > 0 && p.Tables[n-1].ID == id:
			p.Tables[n-1].Keys++
		case id != 0 && n < namedTables:
			p.Tables = append(p.Tables, problem.TableKeys{ID: id, Keys: 1})
		default:
			p.Others++
		}
	}
	// EachMissing yields only the records that would change the data of the store.
	err := u.EachMissing(func(batch []rocks.Record) (err error) {
		var needed []rocks.Record
		for _, r := range batch {
			ok, err := isNeeded(r)
			if err != nil {
				return err
			}
			if ok {
				countRow(r.Key.User)
				needed = append(needed, r)
			}
		}
		if !s.options.Search {
			return nil
		}
		ov := s.DB.NewOverlay()
		defer ov.Close()
		for _, r := range needed {
			if err := ov.Add(u.CF, r.Key.Kind, r.Key.User, r.Value); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && p.Keys > 0 {
		s.Unlisted = append(s.Unlisted, p)
	}
	return err
}

// neededRecords decides which records of one unlisted SST the store needs. The SST may be obsolete,
// so a record that GC may have deleted is not needed. The records must come in key order.
type neededRecords struct {
	s  *Store
	cf string
	// regions finds the live regions. isNeeded loads it on first use.
	regions *RegionFinder
	// ingesting are the regions that get the records of the SST again from TiKV.
	ingesting map[uint64]bool
	// decided is the last row of which isNeeded has seen a Put or Delete. It skips the older
	// versions of that row.
	decided []byte
}

// isNeeded tells whether a record would change the newest state of a row in a live region.
//
// In the default column family, a raw pair is always needed. A long value is needed if the newest
// version in the store is a Put, and refers to that value.
//
// In the write column family, a version is needed only if it is newer than those in the store. For
// example, the store has a row at commit_ts 20. A Put at 30 is needed. A Put at 10 is not, because
// GC may have deleted it. A Delete is needed only if the store still shows the row: GC also deletes
// a Delete that hides nothing.
func (j *neededRecords) isNeeded(r rocks.Record) (bool, error) {
	// Only a RocksDB put of a data key can bring back a row. Overwrites means that the store has a
	// record with exactly this key, so the key is not lost.
	isPut := r.Key.Kind == ikey.KindPut || r.Key.Kind == ikey.KindBlobIndex
	isDataKey := bytes.HasPrefix(r.Key.User, []byte{mvcc.DataPrefix})
	if r.Overwrites || !isPut || !isDataKey {
		return false, nil
	}
	if j.regions == nil {
		f, err := j.s.LeanFinder()
		if err != nil {
			return false, err
		}
		j.regions = &f
	}
	if id := j.regions.ID(r.Key.User); id == 0 || j.ingesting[id] {
		return false, nil // TiKV has given the region away, or will write the record
	}
	row, ts, ok := mvcc.SplitKey(r.Key.User)
	if !ok {
		return j.cf == CFDefault, nil // a raw key
	}
	// Versions come newest first, and only the first Put or Delete of a row counts.
	if j.cf == CFWrite && bytes.Equal(row, j.decided) {
		return false, nil
	}
	newestTS, newest, err := j.newestVersion(row)
	if err != nil {
		return false, err
	}
	// A newestTS of 0 means that the store has no version of the row.
	storeShowsRow := newestTS != 0 && newest.Type == mvcc.WritePut
	if j.cf == CFDefault {
		// The key of a long value ends with the start_ts of its transaction.
		return storeShowsRow && newest.StartTS == ts, nil
	}
	w, err := mvcc.ParseWrite(r.Value)
	if err != nil || !isPutOrDelete(w) {
		return false, nil
	}
	j.decided = row
	changesRow := w.Type == mvcc.WritePut || storeShowsRow
	return ts > newestTS && changesRow, nil
}

func isPutOrDelete(w mvcc.Write) bool {
	return w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete
}

// newestVersion returns the newest put or deletion of a row in the store; at is 0 if there is none.
func (j *neededRecords) newestVersion(row []byte) (at mvcc.TS, w mvcc.Write, err error) {
	// Timestamp 0 sorts last. The extra byte makes end the first key after all versions.
	end := append(mvcc.AppendTS(bytes.Clone(row), 0), 0)
	v, err := j.s.DB.CF(CFWrite).NewStream(row, end, nil)
	if err != nil {
		return 0, w, err
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		w, err := mvcc.ParseWrite(v.Value())
		if err == nil && isPutOrDelete(w) {
			return mvcc.KeyTS(v.User()), mvcc.Write{Type: w.Type, StartTS: w.StartTS}, nil
		}
	}
	return 0, w, v.Err()
}
