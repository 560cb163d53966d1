package main

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/faults"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// One listing of import/ fails, each in its turn. The files that wait there must not count as lost.
// The command names the error, changes no store, and leaves no report.
func TestTransientError(t *testing.T) {
	fixtures.Long(t)
	const local, far = " /store0 /store1 /store2", " h0:/store0 h1:/store1 h2:/store2"
	for _, command := range []string{
		"recover --yes" + local,
		"recover --yes" + far,
		"collect -o /report" + local,
		"collect -o /report" + far,
		"check" + local,
		"check" + far,
	} {
		t.Run(command, func(t *testing.T) {
			for failing := int64(1); ; failing++ {
				mem := fixtures.Mem(t, "multi3-ingest")
				before := fixtures.Tree(t, mem, "/", "LOCK")
				var listings atomic.Int64
				status, _, stderr := runInMemory(failImportListing(mem, failing, &listings),
					faults.Network{}, time.Date(2026, 12, 18, 0, 0, 0, 0, time.UTC),
					strings.Fields(command+" --threads=1 --progress=none"))
				if listings.Load() < failing && failing > 1 {
					return
				}
				if status != 8 || !strings.Contains(stderr, syscall.ESTALE.Error()) {
					t.Fatalf("listing %d fails: exit status %d\n%s", failing, status, stderr)
				}
				fixtures.SameTree(t, "the files", fixtures.Tree(t, mem, "/", "LOCK"), before)
			}
		})
	}
}

// failImportListing returns fs with an error for the n-th listing of any import/. It counts them.
func failImportListing(fs vfs.FS, n int64, count *atomic.Int64) fsys.FS {
	return memfs.New(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpList && strings.HasSuffix(op.Path, "/import") && count.Add(1) == n {
			return syscall.ESTALE
		}
		return nil
	})))
}
