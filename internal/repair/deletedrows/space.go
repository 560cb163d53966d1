package deletedrows

import (
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Only free disk space limits the file. It must never take the space that the repair needs.

// checkEvery is how many bytes are written between two looks at the free space.
const checkEvery = 16 << 20

// checkSpace fails if dir has no room for more bytes. If its free space is unknown, only the write
// can tell.
func (f *File) checkSpace(dir string, more int64) error {
	disk, err := f.FS.GetDiskUsage(dir)
	if err != nil {
		return nil
	}
	for store, needed := range f.Reserved {
		// File systems of the same size count as one. A mistake only reserves too much.
		other, err := f.FS.GetDiskUsage(store)
		if err == nil && other.TotalBytes == disk.TotalBytes {
			more += needed
		}
	}
	if disk.AvailBytes >= uint64(more) {
		return nil
	}
	return &errs.Error{Class: errs.ErrIO, Op: "save the deleted rows in", Path: dir,
		Reason: fmt.Sprintf("the disk needs at least %d MiB more free space",
			(uint64(more)-disk.AvailBytes)>>20+1),
		Advice: hint.Words("specify a file on another disk with " + f.flag())}
}

// spaceCheck is a writer that checks the free space again once the file exceeds its estimate.
type spaceCheck struct {
	io.Writer
	file *File
	dir  string
	room int64 // how many more bytes the last check has allowed
}

func (g *spaceCheck) Write(b []byte) (int, error) {
	if g.room -= int64(len(b)); g.room < 0 {
		if err := g.file.checkSpace(g.dir, int64(len(b))+checkEvery); err != nil {
			return 0, err
		}
		g.room = checkEvery
	}
	return g.Writer.Write(b)
}
