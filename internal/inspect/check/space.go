package check

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
)

// roomToStart is the free space that a server needs. At its start, RocksDB flushes the write-ahead
// logs, and etcd allocates a log segment of 64 MB. TiKV's placeholder file does not count, because
// TiKV writes last_tikv.toml before it deletes that file.
const roomToStart = 256 << 20

// Disk is a file system to which a server writes.
type Disk = engine.Disk

// FindDisksOfPD returns the disks of a member. It takes no lock.
func FindDisksOfPD(fs fsys.FS, dir string) []Disk {
	return engine.FindDisks(fs, pd.WrittenDirs(fs, dir)...)
}

// FindFullDisks returns a problem for each full disk of the server in dir. A small disk is full if
// less than a twentieth is free.
func FindFullDisks(dir string, disks []Disk) (full []problem.Problem) {
	for _, d := range disks {
		if needed := min(roomToStart, d.Size/20); d.Free < needed {
			full = append(full,
				&problem.DiskFull{Dir: dir, Path: d.Dir, Free: d.Free, Needed: needed})
		}
	}
	return full
}

// ListUnknownDisks returns a line of NotChecked for each disk that does not report its space.
func ListUnknownDisks(disks []Disk) (lines []string) {
	for _, d := range disks {
		if d.Size == 0 {
			lines = append(lines, "the free space of "+d.Dir+": its file system does not report it")
		}
	}
	return lines
}

// checkSpace reports the full disks of the store. They say nothing about another release.
func (c *checker) checkSpace(context.Context) error {
	if c.options.For != nil {
		return nil
	}
	disks := engine.FindDisks(c.store.FS, c.store.Layout.WrittenDirs()...)
	for _, p := range FindFullDisks(c.result.Dir, disks) {
		c.add(p)
	}
	c.result.NotChecked = append(c.result.NotChecked, ListUnknownDisks(disks)...)
	return nil
}
