package deletedrows

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// An undo restores the deleted rows, so entering them would apply their transactions twice. The
// file is not deleted, because the same rewind of a copy of the stores may have taken it over.

// UndoneSuffix ends the name of a file whose rewind is undone.
const UndoneSuffix = ".undone"

// undoneLine ends such a file. It is no JSON, so that each reader refuses the file.
const undoneLine = "UNDONE: the command undo has restored these rows. Do not enter them.\n"

// Void renames and marks the file of a rewind to t. It returns false if path is no such file: a
// host may have sent any path.
func Void(fs fsys.FS, path string, t mvcc.TS) (bool, error) {
	st, err := fs.Stat(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && !st.Mode().IsRegular() {
		return false, nil
	}
	if err != nil {
		return false, errs.IO("stat", path, err)
	}
	if isOurs, err := isFileOf(fs, path, st.Size(), t); !isOurs || err != nil {
		return false, err
	}
	if err := fsys.RenameSync(fs, path, path+UndoneSuffix); err != nil {
		return false, err
	}
	f, err := fs.OpenReadWrite(path+UndoneSuffix, fsys.DiskWriteCategory)
	if err != nil {
		return true, errs.IO("open", path+UndoneSuffix, err)
	}
	_, err = f.WriteAt([]byte(undoneLine), st.Size())
	return true, errs.IO("write", path+UndoneSuffix, fsys.Finish(f, err))
}

// endBytes is enough for the field end of the last line.
const endBytes = 512

// isFileOf tells whether a file has the rows of a rewind to t. Early releases have not noted t.
func isFileOf(fs fsys.FS, path string, size int64, t mvcc.TS) (bool, error) {
	f, err := fs.Open(path)
	if err != nil {
		return false, errs.IO("open", path, err)
	}
	defer f.Close()
	head, tail := make([]byte, min(size, endBytes)), make([]byte, min(size, endBytes))
	_, headErr := f.ReadAt(head, 0)
	_, tailErr := f.ReadAt(tail, size-int64(len(tail)))
	if err := errors.Join(headErr, tailErr); err != nil && !errors.Is(err, io.EOF) {
		return false, errs.IO("read", path, err)
	}
	const end = `,"end":{"to_ts":`
	return bytes.HasPrefix(head, []byte(`{"commit_ts":"`)) && (!bytes.Contains(tail, []byte(end)) ||
		bytes.Contains(tail, fmt.Appendf(nil, `%s"%d"`, end, uint64(t)))), nil
}
