package deletedrows

import (
	"errors"
	"os"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Examine returns why a file of the rewind to t does not count as saved; "" if it does. Of a file
// with more than mostBytes, it compares only the size.
func Examine(fs fsys.FS, f plan.RowsFile, t mvcc.TS, mostBytes int64) problem.FileFault {
	switch st, err := fs.Stat(f.Path); {
	case errors.Is(err, os.ErrNotExist):
		return problem.FileMissing
	case err != nil || !st.Mode().IsRegular():
		return problem.FileUnreadable
	case f.Sum == "":
		return examineEnd(fs, f.Path, t)
	case st.Size() != f.Size:
		return problem.FileChanged
	case f.IsIncomplete:
		return problem.FileIncomplete
	case f.Size > mostBytes:
		return ""
	}
	var sum checksum
	if err := readBack(fs, f.Path, &sum); err != nil {
		return problem.FileUnreadable
	}
	if sum.describe().Sum != f.Sum {
		return problem.FileChanged
	}
	return ""
}
