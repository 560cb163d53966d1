package deletedrows

import (
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

const mib = 1 << 20

// smallDisk has room for 64 MiB.
type smallDisk struct {
	fsys.FS
	used uint64
}

func (d *smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 64 * mib, AvailBytes: 64*mib - d.used}, nil
}

func TestFileLeavesRoomForTheRepair(t *testing.T) {
	const reserved = 30 * mib
	for _, c := range []struct {
		estimate, size int64 // in MiB
		chosen, saved  bool
	}{{30, 30, true, true}, {1, 10, true, true}, {40, 40, false, false}, {1, 40, true, false}} {
		disk := &smallDisk{FS: memfs.New(vfs.NewMem())}
		f := File{Options: Options{FS: disk, Dirs: []string{"/"}}, Size: c.estimate * mib,
			Reserved: map[string]int64{"/store": reserved}}
		f.Write = func(w io.Writer) error {
			for range c.size {
				if _, err := w.Write(make([]byte, mib)); err != nil {
					return err
				}
				disk.used += mib
			}
			return nil
		}
		_, chooseErr := f.Choose(true)
		_, saveErr := f.Save()
		files, _ := disk.List("/")
		if (chooseErr == nil) != c.chosen || (saveErr == nil) != c.saved ||
			(len(files) > 0) != c.saved || disk.used > 64*mib-reserved {
			t.Errorf("%+v: %v, %v; %d bytes in %v", c, chooseErr, saveErr, disk.used, files)
		}
	}
}
