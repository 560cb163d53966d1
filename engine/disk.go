package engine

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// DefaultReserveSpace is TiKV's default of storage.reserve-space.
const DefaultReserveSpace = 5 << 30

// Disk describes a file system.
type Disk struct {
	// ID differs from that of every other file system, also on other machines.
	ID string
	// Size is 0 if the file system does not report its space.
	Size, Free uint64
	// Dir is a directory on it.
	Dir string
	// Placeholder is the size of the file by which TiKV reserves space.
	Placeholder uint64
}

// Disk describes the file system of the key-value database. ok is false if it does not report its
// space.
func (l *Layout) Disk(fs fsys.FS) (d Disk, ok bool) {
	disks := FindDisks(fs, l.KVDir)
	if len(disks) == 0 || disks[0].Size == 0 {
		return d, false
	}
	d = disks[0]
	if st, err := fs.Stat(fs.PathJoin(l.Dir, "space_placeholder_file")); err == nil {
		d.Placeholder = uint64(st.Size())
	}
	return d, true
}

// WrittenDirs returns the directories to which TiKV writes. Some may be "", or not exist.
func (l *Layout) WrittenDirs() []string {
	return []string{l.Dir, l.KVDir, l.RaftDir, l.KVWALDir, l.RaftWALDir, l.TitanDir, l.SpillDir,
		l.SnapDir, l.ImportDir}
}

// FindDisks returns the file systems of some directories, each once. It writes nothing, so
// it works on a read-only disk.
func FindDisks(fs fsys.FS, dirs ...string) (disks []Disk) {
	for _, dir := range dirs {
		st, err := fs.Stat(dir)
		if dir == "" || err != nil {
			continue
		}
		id := fmt.Sprint(fsys.Machine(), st.DeviceID())
		if slices.ContainsFunc(disks, func(d Disk) bool { return d.ID == id }) {
			continue
		}
		switch u, err := fs.GetDiskUsage(dir); {
		case errors.Is(err, vfs.ErrUnsupported): // files in memory are on no disk
		case err != nil:
			disks = append(disks, Disk{ID: id, Dir: dir})
		default:
			disks = append(disks, Disk{ID: id, Dir: dir, Size: u.TotalBytes, Free: u.AvailBytes})
		}
	}
	return disks
}
