package base

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Owner is the user and the group of a file.
type Owner struct{ UID, GID int }

// OwnerOf returns the owner of a file. ok is false if the file is not on a real file system.
func OwnerOf(st os.FileInfo) (o Owner, ok bool) {
	s, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return o, false
	}
	return Owner{int(s.Uid), int(s.Gid)}, true
}

// inheritedOwner returns who must own a file that root puts at name: the owner of its directory. ok
// is false if that is root, or if this process is not root's. TiKV could not open a file of root.
func inheritedOwner(name string) (o Owner, ok bool) {
	if os.Geteuid() != 0 {
		return o, false
	}
	st, err := os.Stat(filepath.Dir(name))
	if err != nil {
		return o, false
	}
	o, ok = OwnerOf(st)
	return o, ok && o.UID != 0
}

// Create gives a file of root to the owner of its directory. If the file system has no owners, the
// file is usable nevertheless.
func (o osFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := o.FS.Create(name, c)
	if err != nil {
		return f, err
	}
	if to, ok := inheritedOwner(name); ok {
		_ = syscall.Fchown(int(f.Fd()), to.UID, to.GID)
	}
	return f, nil
}

// giveToSudoer gives a private file of root to the user who has called sudo, and who is going to
// copy it to another host.
func giveToSudoer(f vfs.File) {
	uid, errU := strconv.Atoi(os.Getenv("SUDO_UID"))
	gid, errG := strconv.Atoi(os.Getenv("SUDO_GID"))
	st, err := f.Stat()
	if errU != nil || errG != nil || err != nil {
		return
	}
	if o, ok := OwnerOf(st); ok && o.UID == 0 {
		_ = syscall.Fchown(int(f.Fd()), uid, gid) // the file system may have no owners
	}
}

// MkdirAll gives each new directory an owner as Create does.
func (o osFS) MkdirAll(dir string, perm os.FileMode) error {
	var made []string // the deepest first
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Lstat(d); !os.IsNotExist(err) {
			break
		}
		made = append(made, d)
	}
	if err := o.FS.MkdirAll(dir, perm); err != nil || len(made) == 0 {
		return err
	}
	if to, ok := inheritedOwner(made[len(made)-1]); ok {
		for _, d := range made {
			_ = os.Lchown(d, to.UID, to.GID) // the file system may have no owners
		}
	}
	return nil
}
