package fsys

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// After a disk fault, fsck may move files of a store into lost+found, which only root can read. But
// a run that starts as root becomes another user before it searches for missing files. So root
// opens these files in advance, and the process retains the descriptors.

// retained has the files and directories that root has opened for this process, by their paths.
// The file system of NewOS reads them if the process lacks the permission itself.
var retained = map[string]retainedEntry{}

// retainedEntry is a file that retain has opened, or a directory with the names that it has listed.
type retainedEntry struct {
	info  vfs.FileInfo
	file  vfs.File // nil for a directory
	names []string
}

// RetainLostFiles opens, for reading, the places that may have missing files of the store in dir.
// They then stay readable after the process has given up root. Root calls it before it becomes
// another user, and before any other file access.
//
// The places are the given folders, and each lost+found that root owns: in dir, one level below
// dir, and above dir on the same file system.
//
// It follows no symbolic link in these places, or the owner of the store could make root open any
// file. It skips a place that it cannot open; the later search for lost files reports that.
func RetainLostFiles(dir string, folders []string) {
	places := []string{dir}
	names, _ := vfs.Default.List(dir)
	for _, n := range names {
		places = append(places, filepath.Join(dir, n))
	}
	places = append(places, ancestorsOnSameDisk(dir)...)
	const asDir = syscall.O_RDONLY | syscall.O_DIRECTORY
	for _, place := range places {
		path := filepath.Join(place, "lost+found")
		if f, err := os.OpenFile(path, asDir|syscall.O_NOFOLLOW, 0); err == nil {
			if st, err := f.Stat(); err == nil && st.Sys().(*syscall.Stat_t).Uid == 0 {
				retain(path, descriptorPath(f))
			}
			f.Close()
		}
	}
	for _, path := range folders {
		if f, err := os.OpenFile(path, asDir, 0); err == nil {
			retain(filepath.Clean(path), descriptorPath(f))
			f.Close()
		}
	}
}

// ancestorsOnSameDisk returns the directories above dir, up to the root of its file system.
func ancestorsOnSameDisk(dir string) (ancestors []string) {
	own, err := vfs.Default.Stat(dir)
	if err != nil {
		return nil
	}
	for dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		if st, err := vfs.Default.Stat(dir); err != nil || st.DeviceID() != own.DeviceID() {
			break
		}
		ancestors = append(ancestors, dir)
	}
	return ancestors
}

// onlyPath is O_PATH of Linux: the file is not opened, so a device or a pipe has no effect.
const onlyPath = 0x200000

// descriptorPath leads to an open file, even if someone replaces a part of its path.
func descriptorPath(f *os.File) string { return fmt.Sprint("/proc/self/fd/", f.Fd()) }

// retain adds a file, or a directory with all that is below it, to retained. path is the name under
// which readers will ask for it. retain itself reaches it through opened, a descriptorPath.
func retain(path, opened string) {
	info, err := vfs.Default.Stat(opened)
	if err != nil || retained[path].info != nil {
		return
	}
	e := retainedEntry{info: info}
	switch {
	case info.IsDir():
		e.names, err = vfs.Default.List(opened)
	case info.Mode().IsRegular() && mayRetainMore():
		e.file, err = vfs.Default.Open(opened)
	}
	if err != nil {
		return
	}
	retained[path] = e
	for _, n := range e.names {
		if f, err := os.OpenFile(opened+"/"+n, onlyPath|syscall.O_NOFOLLOW, 0); err == nil {
			retain(filepath.Join(path, n), descriptorPath(f))
			f.Close()
		}
	}
}

// mayRetainMore tells whether the process can spare a descriptor for another retained file.
func mayRetainMore() bool { return len(retained) < min(processDescriptors().limit/2, 1<<14) }

// retainedIfDenied returns the entry of a path if err says that the permission is missing.
func retainedIfDenied(err error, path string) (e retainedEntry) {
	if errors.Is(err, os.ErrPermission) {
		e = retained[filepath.Clean(path)]
	}
	return e
}

// retainedFile is one reader of a retained file. It has its own offset.
type retainedFile struct {
	vfs.File
	rest io.Reader
}

func (f retainedFile) Read(p []byte) (int, error) { return f.rest.Read(p) }
func (retainedFile) Close() error                 { return nil }
