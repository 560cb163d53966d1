package engine

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// DefaultReserveSpace is TiKV's default of storage.reserve-space.
const DefaultReserveSpace = 5 << 30

// Disk describes a file system.
type Disk struct {
	// ID differs from that of every other file system, also on other machines.
	ID         string
	Size, Free uint64
	// Placeholder is the size of the file by which TiKV reserves space.
	Placeholder uint64
}

// Disk describes the file system of the key-value database. ok is false if it does not report its
// space.
func (l *Layout) Disk(fs base.FS) (d Disk, ok bool) {
	u, err := fs.GetDiskUsage(l.KVDir)
	if err != nil || u.TotalBytes == 0 {
		return d, false
	}
	st, err := fs.Stat(l.KVDir)
	if err != nil {
		return d, false
	}
	d = Disk{ID: fmt.Sprint(base.Machine(), st.DeviceID()), Size: u.TotalBytes, Free: u.AvailBytes}
	if st, err := fs.Stat(fs.PathJoin(l.Dir, "space_placeholder_file")); err == nil {
		d.Placeholder = uint64(st.Size())
	}
	return d, true
}
