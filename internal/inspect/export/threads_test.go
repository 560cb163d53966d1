package export

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const testMemory = 96 << 20

// withValues opens a fixture, and adds two values of a size to it. Large ones spill into an SST.
func withValues(t *testing.T, size int) (*Cluster, *scan.Store) {
	const name = "single-default"
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, name)), "/data",
		scan.Options{Memory: testMemory, TempDir: "/temp"})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	overlay := s.DB.NewOverlay()
	for start := range mvcc.TS(2) {
		must(t, overlay.Add(scan.CFDefault, ikey.KindPut, mvcc.DataKey([]byte("row"), start+1),
			make([]byte, size)))
	}
	overlay.Close()
	c, err := openAt(t, mvcc.TS(fixtures.Facts(t, name).END), s)
	must(t, err)
	return c, s
}

func TestThreadsFollowTheSizeOfRows(t *testing.T) {
	const cores = 16
	for size, want := range map[int]int{300: cores, 9_000_000: 1} {
		c, _ := withValues(t, size)
		chunks, err := c.Cut(t.Context(), 1, c.pairSpans()...)
		must(t, err)
		got, err := c.threadsFor(t.Context(), slices.Repeat(chunks, cores),
			Options{Threads: cores, Memory: testMemory})
		must(t, err)
		if got != want {
			t.Errorf("rows of %d bytes get %d threads, want %d", size, got, want)
		}
	}
}

// Beside a task that has half of the budget, small rows are counted at once, and large rows wait.
func TestCountWaitsForMemory(t *testing.T) {
	for size, waits := range map[int]bool{300: false, 9_000_000: true} {
		synctest.Test(t, func(t *testing.T) {
			c, s := withValues(t, size)
			release, ended := s.DB.Budget.Hold(s.DB.Budget.Size()/2), make(chan error, 1)
			go func() {
				_, _, err := c.Snapshot.Count(t.Context(), c.pairSpans()...)
				ended <- err
			}()
			synctest.Wait()
			if got := len(ended) == 0; got != waits {
				t.Errorf("rows of %d bytes: waits is %t", size, got)
			}
			release()
			must(t, <-ended)
		})
	}
}
