package clean

import (
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// A disk that fails is no directory without region-meta.
func TestRegionMetaMayBeBehindAnIOError(t *testing.T) {
	mem := vfs.NewMem()
	if HasRegionMeta(fsys.NewMem(mem), "/pd", "recover-1") {
		t.Error("an empty disk has a region-meta")
	}
	fail := errorfs.InjectorFunc(func(errorfs.Op) error { return syscall.EIO })
	if !HasRegionMeta(fsys.NewMem(errorfs.Wrap(mem, fail)), "/pd", "recover-1") {
		t.Error("the repair would skip this PD without a warning")
	}
}
