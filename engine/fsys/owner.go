package fsys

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

// Any new file may get rows, so only its owner can open it, from its first moment on: a later chmod
// would not stop a reader that has opened it already. CopyAttrs widens the mode of a file that TiKV
// or PD must read.
const privateFile, privateDir = 0o600, 0o700

// Create makes a private file. It gives a file of root to the owner of its directory. If the file
// system has no owners, the file is usable nevertheless.
func (o osFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	// pebble's Create has a fixed mode. Like it, replace an old file: that may have other names.
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	empty, err := os.OpenFile(name, flags, privateFile)
	if os.IsExist(err) {
		if err = os.Remove(name); err == nil {
			empty, err = os.OpenFile(name, flags, privateFile)
		}
	}
	if err != nil {
		return nil, err
	}
	defer empty.Close()
	f, err := o.FS.OpenReadWrite(name, c)
	if err != nil {
		return nil, err
	}
	if to, ok := inheritedOwner(name); ok {
		_ = empty.Chown(to.UID, to.GID)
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

// MkdirAll makes private directories, and gives each an owner as Create does.
func (o osFS) MkdirAll(dir string, perm os.FileMode) error {
	var made []string // the deepest first
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Lstat(d); !os.IsNotExist(err) {
			break
		}
		made = append(made, d)
	}
	if err := o.FS.MkdirAll(dir, perm&privateDir); err != nil || len(made) == 0 {
		return err
	}
	if to, ok := inheritedOwner(made[len(made)-1]); ok {
		for _, d := range made {
			_ = os.Lchown(d, to.UID, to.GID) // the file system may have no owners
		}
	}
	return nil
}
