package commit

import (
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/scan"
)

// saveDamagedDicts copies the two dictionaries of TiKV's encryption into the undo files, if they
// are damaged. key.dict has the data keys, and file.dict says which key encrypts which file.
//
// As soon as the repair creates a file, the dictionaries are rewritten without the damage. undo
// does not bring the damaged ones back, so only these copies preserve their bytes.
func saveDamagedDicts(s *scan.Store, saved string) error {
	if s.Layout.BadKeys == nil { // the dictionaries are intact, or the store is not encrypted
		return nil
	}
	for _, name := range []string{crypt.FileDict, crypt.KeyDict} {
		file := s.FS.PathJoin(s.Layout.Dir, name)
		there, err := fsys.Exists(s.FS, file)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		b, err := fsys.ReadFile(s.FS, file, fsys.LargeFile)
		if err != nil {
			return err
		}
		// The copy gets a suffix, because a directory with a file.dict counts as a store.
		attrsFrom := file
		err = fsys.WriteFileSync(s.FS, s.FS.PathJoin(saved, name+".damaged"), b, attrsFrom)
		if err != nil {
			return err
		}
	}
	return fsys.SyncDir(s.FS, saved)
}
