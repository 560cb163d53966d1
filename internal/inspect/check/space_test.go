package check_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// diskWith answers each question about its space in the same way.
type diskWith struct {
	fsys.FS
	usage vfs.DiskUsage
	err   error
}

func (d diskWith) GetDiskUsage(string) (vfs.DiskUsage, error) { return d.usage, d.err }

func TestDiskOfUnknownSpaceIsListedAsUnchecked(t *testing.T) {
	fs := memfs.New(shop.Mem(t))
	large := vfs.DiskUsage{AvailBytes: 1 << 30, TotalBytes: 1 << 40}
	for disk, want := range map[diskWith]int{
		{FS: fs, usage: large}:        0,
		{FS: fs, err: syscall.ENOSYS}: 1,
		{FS: fs}:                      1, // as some FUSE file systems answer
	} {
		const quick = true
		r := checkDir(t, disk, "/data", quick)
		listed := slices.DeleteFunc(r.NotChecked,
			func(s string) bool { return !strings.HasPrefix(s, "the free space of /data") })
		if len(listed) != want || strings.Contains(names(r), "disk-full") {
			t.Errorf("%+v, %v: %q\n%s", disk.usage, disk.err, listed, names(r))
		}
	}
}
