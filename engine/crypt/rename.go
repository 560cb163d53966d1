package crypt

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// renameIntent is the content of renameIntentFile, which exists during a rename over another file.
// The dictionary and the directory cannot change at the same moment. After a crash in between,
// newStore restores the target's old entry from this record.
type renameIntent struct {
	From, To string    // names in the dictionary
	Paths    [2]string // where these files were
	Old      *Entry    // of To; nil if it had none
}

// replace renames a file over another one. old is the entry of the target, and e that of the
// source. After a crash before the rename, newStore gives the target its old entry again. After a
// later crash, the dictionary is already right.
func (s *store) replace(from, to place, old, e *Entry) error {
	// The name of the source must be durable: newStore looks for it.
	if err := base.SyncDir(s.fs, s.fs.PathDir(from.path)); err != nil {
		return err
	}
	b, err := json.Marshal(renameIntent{From: from.name, To: to.name, Old: old,
		Paths: [2]string{from.path, to.path}})
	if err != nil {
		return err
	}
	s.mu.Lock()
	err = s.openForChanges()
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if err := base.WriteFileSync(s.fs, s.fs.PathJoin(s.dir, renameIntentFile), b,
		s.dict.Path); err != nil {
		return err
	}
	if err := base.SyncDir(s.fs, s.dir); err != nil {
		return err
	}
	if err := s.set(to.name, e); err != nil {
		return err
	}
	if err := s.fs.Rename(from.path, to.path); err != nil {
		return errors.Join(err, s.set(to.name, old))
	}
	if err := base.SyncDir(s.fs, s.fs.PathDir(to.path)); err != nil {
		return err
	}
	return s.removeRenameIntent()
}

// isRenameDone tells whether an interrupted rename reached the disk. Then the source is gone, or
// both are names of one file. Two files differ in their first bytes, because they have other keys.
func (s *store) isRenameDone(from, to string) (bool, error) {
	var begin [2][]byte
	for i, name := range []string{from, to} {
		there, err := base.Exists(s.fs, name)
		if err != nil {
			return false, err
		}
		if !there {
			return name == from, nil
		}
		f, err := s.fs.Open(name)
		if err != nil {
			return false, base.IO("open", name, err)
		}
		begin[i], err = io.ReadAll(io.LimitReader(f, 4<<10))
		f.Close()
		if err != nil {
			return false, base.IO("read", name, err)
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
	return s.openForChanges()
}

func (s *store) removeRenameIntent() error {
	name := s.fs.PathJoin(s.dir, renameIntentFile)
	if there, err := base.Exists(s.fs, name); err != nil || !there {
		return err
	}
	if err := s.fs.Remove(name); err != nil {
		return base.IO("remove", name, err)
	}
	return base.SyncDir(s.fs, s.dir)
}
