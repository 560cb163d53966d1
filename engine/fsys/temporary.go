package fsys

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// Several runs can write the same new output at once, so each has a temporary file of its own. A
// run locks that file. So one without a lock belongs to a run that was killed.

var temporaryName = regexp.MustCompile(`\.[0-9a-f]{16}` + regexp.QuoteMeta(OutputSuffix) + `$`)

// createTemporary creates and locks a temporary file for an output.
func createTemporary(fs FS, name string) (tmp string, f vfs.File, lock io.Closer, err error) {
	for range 3 {
		var id [8]byte
		_, _ = rand.Read(id[:]) // it never fails
		tmp = fmt.Sprintf("%s.%x%s", name, id, OutputSuffix)
		if f, err = CreateOutput(fs, tmp); err != nil {
			break
		}
		if lock, err = fs.LockFile(tmp, Flock, LockExclusive); err == nil {
			if _, err = fs.Stat(tmp); err == nil {
				return tmp, f, lock, nil
			}
			lock.Close()
		} else if !errors.Is(err, errs.ErrInUse) && !errors.Is(err, os.ErrNotExist) {
			return tmp, f, io.NopCloser(nil), nil // without locks, RemoveAbandoned deletes nothing
		}
		f.Close() // RemoveAbandoned of another run was faster than the lock
	}
	return tmp, nil, nil, errs.IO("create", name, err)
}

// CheckWritable fails if WriteNewOutput cannot create its temporary file. It leaves nothing.
func CheckWritable(fs, cleanup FS, name string) error {
	tmp, f, lock, err := createTemporary(fs, name)
	if err == nil {
		f.Close()
		defer lock.Close()
	}
	_ = cleanup.Remove(tmp) // otherwise RemoveAbandoned deletes it
	return err
}

// claimedSuffix turns the name of a temporary file into that of the directory that it claims.
const claimedSuffix = ".d"

// ClaimTempDir returns the name of a new directory in root, for the temporary files of this run. It
// does not create the directory. If the run is killed before release, the next ClaimTempDir deletes
// the directory.
func ClaimTempDir(fs FS, root string) (dir string, release func()) {
	RemoveAbandoned(fs, root)
	tmp, f, lock, err := createTemporary(fs, fs.PathJoin(root, "tikv-repair"))
	if err != nil { // most runs need no directory, and the others fail when they create it
		return tmp + claimedSuffix, func() {}
	}
	f.Close()
	return tmp + claimedSuffix, func() { removeClaimed(fs, tmp, lock) }
}

// removeClaimed deletes a locked temporary file. It keeps the file if the directory that it claims
// cannot be deleted, so that a later run tries again.
func removeClaimed(fs FS, tmp string, lock io.Closer) {
	if fs.RemoveAll(tmp+claimedSuffix) == nil {
		_ = fs.Remove(tmp)
	}
	lock.Close()
}

// RemoveAbandoned deletes what killed callers of WriteNewOutput and ClaimTempDir have left in dir,
// as far as it can.
func RemoveAbandoned(fs FS, dir string) {
	names, _ := fs.List(dir)
	for _, name := range names {
		if !strings.HasSuffix(name, OutputSuffix) || !temporaryName.MatchString(name) {
			continue
		}
		tmp := fs.PathJoin(dir, name)
		if IsStream(fs, tmp) { // opening a pipe would block
			continue
		}
		if lock, err := fs.LockFile(tmp, Flock, LockExclusive); err == nil {
			removeClaimed(fs, tmp, lock)
		}
	}
}
