package fsys

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// inode returns the inode number of a file. ok is false if the file is not on a real file system.
func inode(st os.FileInfo) (number uint64, ok bool) {
	s, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return s.Ino, true
}

// Links returns how many names a file has. Its space is free after the last one is deleted.
func Links(st os.FileInfo) uint64 {
	s, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return 1
	}
	return uint64(s.Nlink)
}

// DirID names a directory among those of all running machines. It is "" if that is not possible.
func DirID(fs FS, dir string) string {
	st, err := fs.Stat(dir)
	if err != nil {
		return ""
	}
	number, ok := inode(st)
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || !ok {
		return ""
	}
	return fmt.Sprintf("%.36s %v %d", boot, st.DeviceID(), number)
}

// SameDir tells whether two paths name the same directory. It follows symbolic links.
func SameDir(fs FS, a, b string) bool {
	if filepath.Clean(a) == filepath.Clean(b) {
		return true
	}
	sa, errA := fs.Stat(a)
	sb, errB := fs.Stat(b)
	return errA == nil && errB == nil && SameFile(sa, sb)
}

// SameFile tells whether two names are of one file. It is false for a file system in memory.
func SameFile(a, b vfs.FileInfo) bool {
	na, okA := inode(a)
	nb, okB := inode(b)
	return okA && okB && na == nb && a.DeviceID() == b.DeviceID()
}
