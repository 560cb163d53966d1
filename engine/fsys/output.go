package fsys

import (
	"bytes"
	"errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// OutputSuffix ends the name of an output file that is not complete yet.
const OutputSuffix = ".tikv-repair.tmp"

// CreatePrivate is FS.Create with an error that names the file.
func CreatePrivate(fs FS, name string) (vfs.File, error) {
	f, err := fs.Create(name, DiskWriteCategory)
	return f, errs.IO("create", name, err)
}

// CreateOutput creates a file for the operator, who can read it even after a run with sudo.
func CreateOutput(fs FS, name string) (vfs.File, error) {
	f, err := CreatePrivate(fs, name)
	if err == nil {
		giveToSudoer(f)
	}
	return f, err
}

// IsStream tells whether name is a pipe or a character device, such as /dev/null.
func IsStream(fs FS, name string) bool {
	st, err := fs.Stat(name)
	return err == nil && st.Mode()&(os.ModeNamedPipe|os.ModeCharDevice) != 0
}

// WriteOutput writes a file that the operator has named: all that write produces, or nothing. If
// name is a pipe or a character device, it writes into that. Otherwise a private file replaces the
// old one, or the target of a link. cleanup is the file system that deletes the temporary file
// after an error.
func WriteOutput(fs, cleanup FS, name string, write func(io.Writer) error) error {
	if IsStream(fs, name) {
		var b bytes.Buffer // what a stream has got cannot be taken back
		if err := write(&b); err != nil {
			return err
		}
		return writeStream(name, b.Bytes())
	}
	name, err := resolveOutput(fs, name)
	if err != nil {
		return err
	}
	tmp := name + OutputSuffix
	f, err := CreateOutput(fs, tmp)
	if err == nil {
		err = writeAndPublish(fs, f, tmp, name, write, RenameSync)
	}
	if err != nil {
		_ = cleanup.Remove(tmp) // err already has the first error
	}
	return err
}

// WriteNewOutput is WriteOutput for a file that must not exist yet. It replaces nothing.
func WriteNewOutput(fs, cleanup FS, name string, write func(io.Writer) error) error {
	tmp, f, lock, err := createTemporary(fs, name)
	if err == nil {
		defer lock.Close()
		err = writeAndPublish(fs, f, tmp, name, write, linkNew)
	}
	if err != nil {
		_ = cleanup.Remove(tmp) // err already has the first error
	}
	return err
}

// linkNew gives a file a name that must be free, durably. Unlike a rename, a link fails if the name
// exists.
func linkNew(fs FS, from, to string) error {
	linkErr := fs.Link(from, to)
	if linkErr == nil {
		_ = fs.Remove(from) // a second name does no harm
		return SyncDir(fs, fs.PathDir(to))
	}
	if there, err := Exists(fs, to); there || err != nil || errors.Is(linkErr, os.ErrExist) {
		return errs.IO("create", to, linkErr)
	}
	return RenameSync(fs, from, to) // the file system may have no hard links
}

// writeAndPublish writes the new file f at tmp durably, and lets publish give it its name.
func writeAndPublish(fs FS, f vfs.File, tmp, name string, write func(io.Writer) error,
	publish func(fs FS, from, to string) error) error {
	if err := write(f); err != nil {
		f.Close()
		return err
	}
	if err := Finish(f, nil); err != nil {
		return errs.IO("write", tmp, err)
	}
	return publish(fs, tmp, name)
}

// WriteOutputBytes is WriteOutput for contents in memory.
func WriteOutputBytes(fs FS, name string, content []byte) error {
	return WriteOutput(fs, fs, name, func(w io.Writer) error {
		_, err := w.Write(content)
		return errs.IO("write", name, err)
	})
}

// resolveOutput returns the path of the regular file that an output replaces or creates.
func resolveOutput(fs FS, name string) (string, error) {
	st, err := fs.Stat(name)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return name, nil
	case err != nil:
		return "", errs.IO("stat", name, err)
	case !st.Mode().IsRegular():
		return "", &errs.Error{Class: errs.ErrUsage, Op: "write", Path: name,
			Reason: "this is a directory, a disk or a socket",
			Advice: hint.Words("specify a file or a pipe")}
	}
	return RealPath(fs, name)
}

// writeStream writes to a pipe or a device. It does not use FS, which opens files for reading too,
// and so would not wait for the reader of a pipe.
func writeStream(name string, content []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return errs.IO("open", name, err)
	}
	_, err = f.Write(content)
	return errs.IO("write", name, errors.Join(err, f.Close()))
}
