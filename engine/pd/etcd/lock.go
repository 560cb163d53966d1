package etcd

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Lock takes every lock that a running etcd would hold, all or none: flock(2) on snap/db (bbolt),
// an open-file-description lock on each WAL segment and each preallocated one (etcd v3.5.15
// client/pkg/fileutil/lock_linux.go). Nothing is created or touched. A shared lock needs read
// permission only. When a live process holds one, the error has class ErrInUse and names the
// process if the kernel reports it.
//
// If etcd starts meanwhile, it waits for the lock on db. So the directory does not change while it
// is read.
func Lock(fs fsys.FS, memberDir string, mode fsys.LockMode) (*fsys.Held, error) {
	l := new(fsys.Held)
	// take adds one lock to l. If that fails, it releases all locks of l.
	take := func(path string, kind fsys.LockKind) error {
		c, err := fs.LockFile(path, kind, mode)
		if err != nil {
			if e, ok := errors.AsType[*errs.Error](err); ok && e.Class == errs.ErrInUse {
				e.Advice = hint.Words("stop pd-server (and any etcd tool) on this directory, " +
					"then run the command again; if the cluster serves, keep a majority of the " +
					"PD members running")
			}
			return errors.Join(err, l.Close())
		}
		*l = append(*l, c)
		return nil
	}
	db := fs.PathJoin(memberDir, snapDir, dbName)
	there, err := fsys.Exists(fs, db)
	if err != nil {
		return nil, err
	}
	if there {
		if err := take(db, fsys.Flock); err != nil {
			return nil, err
		}
	}
	wal := fs.PathJoin(memberDir, walDir)
	names, err := walFiles(fs, wal)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	for _, n := range names {
		path := fs.PathJoin(wal, n)
		st, err := fs.Stat(path)
		if err != nil {
			return nil, errors.Join(errs.IO("stat", path, err), l.Close())
		}
		if st.IsDir() {
			continue
		}
		if err := take(path, fsys.Fcntl); err != nil {
			return nil, err
		}
	}
	return l, nil
}
