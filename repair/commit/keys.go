package commit

import (
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/scan"
)

// backUpDamagedDicts copies the dictionaries of an encrypted store into the backup, if they are
// damaged. The first new file of the repair makes them intact, and undo leaves them so.
func backUpDamagedDicts(s *scan.Store, backup string) error {
	if s.Layout.BadKeys == nil {
		return nil
	}
	for _, name := range []string{crypt.FileDict, crypt.KeyDict} {
		file := s.FS.PathJoin(s.Layout.Dir, name)
		there, err := base.Exists(s.FS, file)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		b, err := base.ReadFile(s.FS, file)
		if err != nil {
			return err
		}
		// The copy gets a suffix, because a directory with a file.dict counts as a store.
		err = base.WriteFileSync(s.FS, s.FS.PathJoin(backup, name+".damaged"), b, file)
		if err != nil {
			return err
		}
	}
	return base.SyncDir(s.FS, backup)
}
