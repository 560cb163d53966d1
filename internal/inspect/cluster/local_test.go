package cluster

import (
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func attachStore(t *testing.T, fs fsys.FS, dir string) (*scan.Store, []rpc.Client) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockShared})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	l := rpc.NewLocal(dir)
	Attach(l, s, 1)
	return s, []rpc.Client{l}
}

// A rewind opens the cluster to count its data loss, while the entire plan is in memory.
func TestIdleReplicasTakeLittleMemory(t *testing.T) {
	const replicas, mostBytesEach = 1000, 2000
	fs := memfs.New(fixtures.Mem(t, "single-levels"))
	must(t, many.Grow(fs, "/data", mvcc.FromTime(time.Unix(1e9, 0), false), replicas, 0))
	_, stores := attachStore(t, fs, "/data")
	var before, after runtime.MemStats
	for range 2 { // the first round also reads the ends of the SSTs
		runtime.ReadMemStats(&before)
		_, err := Open(t.Context(), stores, Options{})
		runtime.ReadMemStats(&after)
		must(t, err)
		must(t, Reset(t.Context(), stores))
	}
	if each := (after.TotalAlloc - before.TotalAlloc) / replicas; each > mostBytesEach {
		t.Errorf("Open allocates %d bytes for each replica", each)
	}
}

func TestResetRestoresApplyStates(t *testing.T) {
	s, stores := attachStore(t, memfs.New(fixtures.Mem(t, "bank-lost2-catching-up-1")), "/store0")
	stored := slices.Clone(s.Regions)
	_, err := Open(t.Context(), stores, Options{})
	must(t, err)
	if reflect.DeepEqual(s.Regions, stored) {
		t.Fatal("the store has no unapplied entry")
	}
	must(t, Reset(t.Context(), stores))
	if !reflect.DeepEqual(s.Regions, stored) {
		t.Error("the regions differ from the stored ones")
	}
}

// A repair reopens its store to verify it. With many regions, there is no memory for both lists.
func TestResetLetsGoOfTheRegions(t *testing.T) {
	s, stores := attachStore(t, memfs.New(fixtures.Mem(t, "bank-lost2-catching-up-1")), "/store0")
	_, err := Open(t.Context(), stores, Options{})
	must(t, err)
	must(t, Reset(t.Context(), stores))
	old := weak.Make(&s.Regions[0])
	must(t, s.Reopen())
	runtime.GC()
	if old.Value() != nil {
		t.Error("the old regions are still in memory")
	}
	runtime.KeepAlive(stores)
}
