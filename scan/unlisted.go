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

// findRemoved looks at the SSTs that ldb unsafe_remove_sst_file has taken out of the MANIFEST. They
// were live, so each of their records counts that the store has not overwritten. It runs before the
// regions are read: such an SST can have their records.
func (s *Store) findRemoved() error {
	if !s.DB.State.Tampered() {
		return nil
	}
	return s.eachUnlisted(func(u *rocks.Unlisted) error {
		if !u.Removed {
			return nil
		}
		return s.weigh(u, func(rocks.Record) (bool, error) { return true, nil })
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
		// TiKV ingests a file again if the MANIFEST does not have it yet.
		if u.Removed || u.Ingested && !db.State.Tampered() || u.CF != CFWrite && u.CF != CFDefault {
			return nil
		}
		rows := &rowJudge{s: s, cf: u.CF}
		asked := false
		return s.weigh(u, func(r rocks.Record) (bool, error) {
			lacks, err := rows.lacks(r)
			if lacks && !asked {
				// A MANIFEST that has become too long is written anew, without its history.
				asked = true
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

var errReplaced = errors.New("a compaction has replaced the SST")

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

// weigh counts the records of an unlisted SST that would change the store, and for which counts is
// true. If the store is open for a repair, they become a part of its view.
func (s *Store) weigh(u *rocks.Unlisted, counts func(rocks.Record) (bool, error)) error {
	const namedTables = 8
	defer progress.Begin(s.FS, "reading an SST that the MANIFEST does not name").End()
	p := &problem.UnlistedSST{Store: s.Ident.StoreID, Dir: s.Layout.Dir, Path: u.Path, CF: u.CF}
	var last []byte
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

// rowJudge decides whether the store lacks a row without a record of an SST that may be obsolete.
// It gets the records in key order.
type rowJudge struct {
	s       *Store
	cf      string
	regions *RegionFinder
	decided []byte // the last row whose newest version in the SST was judged
}

func (j *rowJudge) lacks(r rocks.Record) (bool, error) {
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
	if j.cf == CFWrite && bytes.Equal(row, j.decided) {
		return false, nil
	}
	at, newest, err := j.newest(row)
	if err != nil || j.cf == CFDefault {
		return at != 0 && newest.Type == mvcc.WritePut && newest.StartTS == ts, err
	}
	w, err := mvcc.ParseWrite(r.Value)
	if err != nil || w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
		return false, nil
	}
	j.decided = row
	// GC deletes a version if there is a newer one, and a deletion if there is no older one.
	return at < ts && (w.Type == mvcc.WritePut || at != 0 && newest.Type == mvcc.WritePut), nil
}

// newest returns the newest put or deletion of a row in the store; at is 0 if there is none.
func (j *rowJudge) newest(row []byte) (at mvcc.TS, w mvcc.Write, err error) {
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
