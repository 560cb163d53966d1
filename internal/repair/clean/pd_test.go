package clean

import (
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// A disk that fails is no directory without region-meta.
func TestRegionMetaMayBeBehindAnIOError(t *testing.T) {
	mem := vfs.NewMem()
	if HasRegionMeta(memfs.New(mem), "/pd", "recover-1") {
		t.Error("an empty disk has a region-meta")
	}
	fail := errorfs.InjectorFunc(func(errorfs.Op) error { return syscall.EIO })
	if !HasRegionMeta(memfs.New(errorfs.Wrap(mem, fail)), "/pd", "recover-1") {
		t.Error("the repair would skip this PD without a warning")
	}
}
