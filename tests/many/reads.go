package many

import (
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// SSTReads is a file system that counts the bytes read from SSTs, also from new ones that are not
// published yet.
type SSTReads struct {
	fsys.FS
	Bytes atomic.Int64
	// SkipsKeptRows leaves out the copies of the deleted rows in the undo files.
	SkipsKeptRows bool
}

// Open implements fsys.FS.
func (fs *SSTReads) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, o...)
	if err != nil || !strings.Contains(fs.PathBase(name), ".sst") ||
		fs.SkipsKeptRows && fs.PathBase(fs.PathDir(name)) == "deleted-rows" {
		return f, err
	}
	return countedFile{f, &fs.Bytes}, nil
}

type countedFile struct {
	vfs.File
	bytes *atomic.Int64
}

func (f countedFile) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	f.bytes.Add(int64(n))
	return n, err
}

func (f countedFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	f.bytes.Add(int64(n))
	return n, err
}
