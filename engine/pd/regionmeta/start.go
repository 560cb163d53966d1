package regionmeta

import (
	"errors"
	"os"
	"strconv"
	"strings"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/syndtr/goleveldb/leveldb"
	"github.com/syndtr/goleveldb/leveldb/opt"
	"github.com/syndtr/goleveldb/leveldb/storage"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Simulate opens a LevelDB of PD with PD's options, and writes nothing. err is nil if the database
// is sound, or if PD makes a new one. Damage has class ErrCorrupt, and starts tells whether PD
// starts in spite of it. Simulate does not report a damaged write-ahead log: PD skips the bad
// records, as after each crash.
func Simulate(fs fsys.FS, dir string) (starts bool, err error) {
	st := &readOnlyStorage{fs: fs, dir: dir}
	if info, err := fs.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return true, nil
	} else if err == nil && !info.IsDir() {
		return false, errs.Corruptf(dir, 0, "this is a file, not a directory")
	}
	files, err := st.List(storage.TypeAll)
	if err != nil {
		return false, errs.IO("list", dir, err)
	}
	if _, err := st.GetMeta(); errors.Is(err, os.ErrNotExist) {
		if len(files) == 0 {
			return true, nil
		}
		return false, errs.Corruptf(dir, 0, "CURRENT or its MANIFEST is missing")
	}
	defer func() {
		if r := recover(); r != nil {
			starts, err = false, errs.Corruptf(dir, 0, "LevelDB does not decode: %v", r)
		}
	}()
	db, err := leveldb.Open(st, &opt.Options{ReadOnly: true, DisableBlockCache: true})
	if err != nil {
		return false, classifyError(dir, err)
	}
	defer db.Close()
	if err := st.checkSSTsExist(db); err != nil {
		return false, err
	}
	it := db.NewIterator(nil, nil)
	defer it.Release()
	for it.Next() {
		if _, _, id, ok := ParseKey(string(it.Key())); ok {
			if err := new(metapb.Region).Unmarshal(it.Value()); err != nil {
				return false, errs.Corruptf(dir, 0, "the descriptor of region %d: %v", id, err)
			}
		}
	}
	if err := it.Error(); err != nil {
		return true, classifyError(dir, err) // PD loads the regions up to here
	}
	return true, nil
}

// checkSSTsExist verifies that all SSTs of the MANIFEST exist. goleveldb does so only if it may
// write.
func (s *readOnlyStorage) checkSSTsExist(db *leveldb.DB) error {
	list, err := db.GetProperty("leveldb.sstables") // a line for each: NUMBER:SIZE[KEY .. KEY]
	if err != nil {
		return classifyError(s.dir, err)
	}
	for line := range strings.Lines(list) {
		digits, _, _ := strings.Cut(line, ":")
		n, err := strconv.ParseInt(digits, 10, 64)
		if err != nil {
			continue // the heading of a level
		}
		fd := storage.FileDesc{Type: storage.TypeTable, Num: n}
		if there, err := fsys.Exists(s.fs, s.path(fd)); err != nil {
			return err
		} else if !there {
			return errs.Corruptf(s.fs.PathJoin(s.dir, fd.String()), 0, "the file is missing")
		}
	}
	return nil
}
