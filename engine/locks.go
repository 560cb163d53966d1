package engine

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// lockName is the name of every lock file: TiKV's, RocksDB's, Titan's and raft-engine's.
const lockName = "LOCK"

// lockFile is one lock file with the kinds of lock to take on it.
type lockFile struct {
	path  string
	kinds []fsys.LockKind
}

// lockFiles lists the lock files of the store. The first is the one that TiKV locks first.
//
// RocksDB and Titan lock with fcntl(2). TiKV and raft-engine use the crate fs2, which calls
// flock(2), but TiKV pins a fork that may call fcntl(2). A lock of one kind does not block the
// other kind, so their files get both.
func (l *Layout) lockFiles(fs fsys.FS) []lockFile {
	both, fcntl := []fsys.LockKind{fsys.Flock, fsys.Fcntl}, []fsys.LockKind{fsys.Fcntl}
	out := []lockFile{{l.Dir, both}, {l.KVDir, fcntl}}
	if l.TitanDir != "" {
		out = append(out, lockFile{l.TitanDir, fcntl})
	}
	if l.Raft == RaftEngine {
		out = append(out, lockFile{l.RaftDir, both})
	} else {
		out = append(out, lockFile{l.RaftDir, fcntl})
	}
	if l.SpillDir != "" {
		out = append(out, lockFile{l.SpillDir, both})
	}
	for i := range out {
		out[i].path = fs.PathJoin(out[i].path, lockName)
	}
	return out
}

// Lock locks every lock file that exists, or none. It does not create, truncate or change any file.
// If a running process holds a lock, the error has class ErrInUse and names the process if the
// kernel knows it. A shared lock needs only read permission, so it works on a read-only mount. An
// exclusive lock needs write permission. A writer and its preview are refused if a part of the
// store is a link into another store (Layout.Shared). The locks keep TiKV out. Exclusive locks keep
// other readers out, too.
func (l *Layout) Lock(fs fsys.FS, mode fsys.LockMode) (*fsys.Held, error) {
	if mode != fsys.LockShared && len(l.Shared) > 0 {
		return nil, l.Shared[0].refusal(l.Dir)
	}
	locks := new(fsys.Held)
	for _, lf := range l.lockFiles(fs) {
		there, err := fsys.Exists(fs, lf.path)
		if err != nil {
			return nil, errors.Join(err, locks.Close())
		}
		if !there {
			continue // the store was copied without it; nothing is locked instead
		}
		for _, kind := range lf.kinds {
			c, err := fs.LockFile(lf.path, kind, mode)
			if err != nil {
				return nil, errors.Join(err, locks.Close())
			}
			*locks = append(*locks, c)
		}
	}
	return locks, nil
}
