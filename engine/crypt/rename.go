package crypt

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// In an encrypted store, the file dictionary maps each file name to its key id and IV: its Entry. A
// rename of A over B must therefore give B the entry of A, and then rename the file. A crash
// between the two steps would leave the old B with an entry that cannot decrypt it. So replace
// first saves the old entry of B in an intent file.

// renameIntent is the content of renameIntentFile, which exists only during such a rename. newStore
// reads it after a crash.
type renameIntent struct {
	From, To string    // names in the dictionary
	Paths    [2]string // of From and To on disk; they differ from the names in a moved store
	Old      *Entry    // of To; nil if it had none
}

// replace renames a file over another one, and gives the target the entry of the source. After a
// crash before the rename, newStore restores targetEntry. After a later crash, the dictionary is
// already right.
func (s *store) replace(from, to resolvedPath, targetEntry, sourceEntry *Entry) error {
	// The name of the source must be durable: newStore looks for it.
	if err := fsys.SyncDir(s.fs, s.fs.PathDir(from.path)); err != nil {
		return err
	}
	b, err := json.Marshal(renameIntent{From: from.name, To: to.name, Old: targetEntry,
		Paths: [2]string{from.path, to.path}})
	if err != nil {
		return err
	}
	// Open the dictionary before writing the intent: opening it deletes any intent file.
	s.mu.Lock()
	err = s.openForChanges()
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if err := fsys.WriteFileSync(s.fs, s.fs.PathJoin(s.dir, renameIntentFile), b,
		s.dict.Path); err != nil {
		return err
	}
	if err := fsys.SyncDir(s.fs, s.dir); err != nil {
		return err
	}
	if err := s.set(to.name, sourceEntry); err != nil {
		return err
	}
	if err := s.fs.Rename(from.path, to.path); err != nil {
		return errors.Join(err, s.set(to.name, targetEntry))
	}
	if err := fsys.SyncDir(s.fs, s.fs.PathDir(to.path)); err != nil {
		return err
	}
	return s.removeRenameIntent()
}

// isRenameDone tells whether an interrupted rename has reached the disk. It has if the source is
// gone, or if both paths name the same file. To detect the same file, it compares the first 4 KiB
// of ciphertext: separate files are encrypted differently.
func (s *store) isRenameDone(from, to string) (bool, error) {
	var begin [2][]byte
	for i, name := range []string{from, to} {
		there, err := fsys.Exists(s.fs, name)
		if err != nil {
			return false, err
		}
		if !there {
			return name == from, nil
		}
		f, err := s.fs.Open(name)
		if err != nil {
			return false, errs.IO("open", name, err)
		}
		begin[i], err = io.ReadAll(io.LimitReader(f, 4<<10))
		f.Close()
		if err != nil {
			return false, errs.IO("read", name, err)
		}
	}
	return bytes.Equal(begin[0], begin[1]), nil
}

// settleRename makes the outcome of an interrupted rename durable, if newStore has found one. The
// caller holds s.mu.
func (s *store) settleRename() error {
	if !s.renamePending {
		return nil
	}
	return s.openForChanges() // rewrites the dictionary, and deletes the intent file
}

func (s *store) removeRenameIntent() error {
	name := s.fs.PathJoin(s.dir, renameIntentFile)
	if there, err := fsys.Exists(s.fs, name); err != nil || !there {
		return err
	}
	if err := s.fs.Remove(name); err != nil {
		return errs.IO("remove", name, err)
	}
	return fsys.SyncDir(s.fs, s.dir)
}
