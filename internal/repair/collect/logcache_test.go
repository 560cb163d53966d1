package collect

import (
	"errors"
	"path"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The caches of check change no byte of a report, and save later ones most of their reading.
func TestCachesChangeNoReport(t *testing.T) {
	for _, name := range fixtures.Some(2, []string{"bank-lost3-both-lag-6", "multi3-lagging",
		"bank-lost2-catching-up-1", "multi3-merging-late", "v857-power3", "multi3-ingest"}) {
		mem := fixtures.Mem(t, name)
		if err := mem.MkdirAll("/tmp", 0o700); err != nil {
			t.Fatal(err)
		}
		collect := func(shared *scan.Shared, logs *LogCache) (string, *fixtures.Reads) {
			reads := fixtures.CountReads(fixtures.Disk(mem))
			s, err := scan.Open(reads, "/"+path.Base(fixtures.Stores(t, name)[0]),
				scan.Options{Mode: fsys.LockShared, Shared: shared, Memory: 64 << 10,
					TempDir: "/tmp/t"})
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			err = Collect(t.Context(), s, &out, Options{Consistent: true, Logs: logs})
			if err := errors.Join(err, s.Close()); err != nil {
				t.Fatal(err)
			}
			return out.String(), reads
		}
		// With small caps, each log is long, and the transactions are a sample.
		for _, c := range []struct{ caps, room int }{{0, 1 << 20}, {3, 1 << 20}, {3, 8 << 10}} {
			restore := limits.Shrink(c.caps)
			want, alone := collect(nil, nil)
			shared, logs := new(scan.Shared), new(LogCache)
			shared.Enable()
			logs.Enable(8 * int64(c.room))
			first, _ := collect(shared, logs)
			second, again := collect(shared, logs)
			restore()
			if d := cmp.Diff(want+want, first+second); d != "" {
				t.Errorf("%s, %+v: %.1000s", name, c, d)
			}
			if again.Of(".log") > 0 || again.Of(".raftlog") >= alone.Of(".raftlog") ||
				c.caps > 0 && len(logs.regions) == 0 && c.room > 8<<10 {
				t.Errorf("%s, %+v: the second report reads %d bytes of WALs, and %d of raft logs",
					name, c, again.Of(".log"), again.Of(".raftlog"))
			}
			if err := shared.Close(); err != nil {
				t.Error(err)
			}
		}
	}
}
