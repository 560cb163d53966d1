package scan

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// An unlisted SST lies in the database directory, but is not in the MANIFEST. RocksDB deletes such
// a file at its next start. This file finds the unlisted SSTs that have the only copy of records,
// and reports them in Store.Unlisted.

// findRemovedSSTs examines the SSTs that ldb unsafe_remove_sst_file has taken out of the MANIFEST.
// They were live, so the store needs all their records that it has not overwritten. It runs before
// the regions are read, because such an SST can have region states.
func (s *Store) findRemovedSSTs() error {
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

// FindUnlisted looks at the SSTs that no MANIFEST has ever named, and adds those with the only copy
// of rows to Unlisted. Nearly always they are outputs of an unfinished flush or compaction, and the
// store has their rows.
//
// It leaves out the SSTs that a MANIFEST shows to be deleted by TiKV. After a repair it leaves out
// all: a repair deletes rows on purpose.
func (s *Store) FindUnlisted() error {
	db := s.DB
	if s.unlistedRead || db.Log.Err() != nil || !slices.ContainsFunc(db.Log.Logs,
		func(l *wal.LogReport) bool { return !l.Skipped }) {
		return nil
	}
	s.unlistedRead = true
	var log *infolog.Log
	return s.eachUnlisted(func(u *rocks.Unlisted) error {
		// findRemovedSSTs handles the SSTs that ldb has removed. An ingested SST is no loss, unless
		// ldb has made the MANIFEST: TiKV ingests a file again if the MANIFEST does not have it
		// yet.
		if u.Removed || u.Ingested && !db.State.Tampered() || u.CF != CFWrite && u.CF != CFDefault {
			return nil
		}
		rows := &neededRecords{s: s, cf: u.CF}
		infoLogChecked := false
		return s.addUnlistedIfNeeded(u, func(r rocks.Record) (bool, error) {
			lacks, err := rows.isNeeded(r)
			if lacks && !infoLogChecked {
				// A MANIFEST that has become too long is written anew, without its history. So ask
				// RocksDB's info log, once for each SST, whether a compaction has replaced the
				// file.
				infoLogChecked = true
				if log == nil {
					log, err = db.InfoLog(infolog.Place(s.Layout.InfoLog))
				}
				if log != nil && log.Replaced(u.Number) {
					return false, errReplaced
				}
			}
			return lacks, err
		})
	})
}

// errReplaced makes eachUnlisted continue with the next SST.
var errReplaced = errors.New("a compaction has replaced the SST")

// eachUnlisted calls fn for the unlisted SSTs, except those in Found.Surplus. It does nothing for
// tablets, a rebuilt MANIFEST, or a running store.
func (s *Store) eachUnlisted(fn func(*rocks.Unlisted) error) error {
	if s.Layout.Tablets || s.DB.Rebuilt != nil || !s.AsOf.IsZero() {
		return nil
	}
	all, err := s.DB.Unlisted()
	for _, u := range all {
		if err == nil && !slices.Contains(s.Found.Surplus, u.Path) {
			if err = fn(u); errors.Is(err, errReplaced) {
				err = nil
			}
		}
	}
	return err
}

// addUnlistedIfNeeded adds an SST to s.Unlisted if it has records that would change the store, and
// that counts accepts. With Options.Search, it also adds these records to the view.
func (s *Store) addUnlistedIfNeeded(u *rocks.Unlisted,
	counts func(rocks.Record) (bool, error)) error {
	const namedTables = 8
	defer progress.Begin(s.FS, "reading an SST that the MANIFEST does not name").End()
	p := &problem.UnlistedSST{Store: s.Ident.StoreID, Dir: s.Layout.Dir, Path: u.Path, CF: u.CF}
	var last []byte
	// count counts each row once, by its SQL table. The keys come in order.
	count := func(key []byte) {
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
	err := u.EachMissing(func(batch []rocks.Record) (err error) {
		var taken []rocks.Record
		for _, r := range batch {
			if ok, err := counts(r); err != nil {
				return err
			} else if ok {
				count(r.Key.User)
				taken = append(taken, r)
			}
		}
		if !s.o.Search {
			return nil
		}
		ov := s.DB.NewOverlay()
		defer ov.Close()
		for _, r := range taken {
			err = cmp.Or(err, ov.Add(u.CF, r.Key.Kind, r.Key.User, r.Value))
		}
		return err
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
	decided []byte // the last row whose newest version in the SST was judged
}

// isNeeded tells whether a record would change the newest state of a row in a live region. That
// holds for a raw pair, for the value of the row's newest Put, and for a version newer than those
// of the store.
func (j *neededRecords) isNeeded(r rocks.Record) (bool, error) {
	if r.Overwrites || r.Key.Kind != ikey.KindPut && r.Key.Kind != ikey.KindBlobIndex ||
		!bytes.HasPrefix(r.Key.User, []byte{mvcc.DataPrefix}) {
		return false, nil
	}
	if j.regions == nil {
		f, err := j.s.LeanFinder()
		if err != nil {
			return false, err
		}
		j.regions = &f
	}
	if j.regions.ID(r.Key.User) == 0 {
		return false, nil // TiKV has given the region away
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
	if err != nil || j.cf == CFDefault {
		return newestTS != 0 && newest.Type == mvcc.WritePut && newest.StartTS == ts, err
	}
	w, err := mvcc.ParseWrite(r.Value)
	if err != nil || w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
		return false, nil
	}
	j.decided = row
	// The version must be newer than those of the store, or GC may have deleted it. A Delete counts
	// only if the store still shows the row: GC also deletes a Delete without an older version.
	return newestTS < ts &&
		(w.Type == mvcc.WritePut || newestTS != 0 && newest.Type == mvcc.WritePut), nil
}

// newestVersion returns the newest put or deletion of a row in the store; at is 0 if there is none.
func (j *neededRecords) newestVersion(row []byte) (at mvcc.TS, w mvcc.Write, err error) {
	end := append(bytes.Clone(row), 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0)
	v, err := j.s.DB.CF(CFWrite).NewStream(row, end, nil)
	if err != nil {
		return 0, w, err
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		w, err := mvcc.ParseWrite(v.Value())
		if err == nil && (w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete) {
			return mvcc.KeyTS(v.User()), mvcc.Write{Type: w.Type, StartTS: w.StartTS}, nil
		}
	}
	return 0, w, v.Err()
}
