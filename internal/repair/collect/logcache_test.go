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

// A held store and the cache change no byte of a report, and save later ones most of their reading.
func TestCachesChangeNoReport(t *testing.T) {
	for _, name := range fixtures.Some(2, []string{"bank-lost3-both-lag-6", "multi3-lagging",
		"bank-lost2-catching-up-1", "multi3-merging-late", "v857-power3", "multi3-ingest"}) {
		mem := fixtures.Mem(t, name)
		if err := mem.MkdirAll("/tmp", 0o700); err != nil {
			t.Fatal(err)
		}
		reads := fixtures.CountReads(fixtures.Disk(mem))
		type bytesRead struct{ wals, raftLogs int64 }
		collect := func(held *scan.Held, logs *LogCache) (string, bytesRead) {
			before := bytesRead{reads.Of(".log"), reads.Of(".raftlog")}
			s, err := scan.Open(reads, "/"+path.Base(fixtures.Stores(t, name)[0]),
				scan.Options{Mode: fsys.LockShared, Held: held, Memory: 64 << 10,
					Memo: new(scan.Memo), TempDir: "/tmp/t"})
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			err = Collect(t.Context(), s, &out, Options{Consistent: true, Logs: logs})
			held.Hold(s, true, scan.Pass{})
			if err := errors.Join(err, s.Close()); err != nil {
				t.Fatal(err)
			}
			return out.String(),
				bytesRead{reads.Of(".log") - before.wals, reads.Of(".raftlog") - before.raftLogs}
		}
		// With small caps, each log is long, and the transactions are a sample.
		for _, c := range []struct{ caps, room int }{{0, 1 << 20}, {3, 1 << 20}, {3, 8 << 10}} {
			restore := limits.Shrink(c.caps)
			want, alone := collect(nil, nil)
			held, logs := new(scan.Held), NewLogCache(8*int64(c.room))
			first, _ := collect(held, logs)
			second, again := collect(held, logs)
			restore()
			if d := cmp.Diff(want+want, first+second); d != "" {
				t.Errorf("%s, %+v: %.1000s", name, c, d)
			}
			if again.wals > 0 || again.raftLogs >= alone.raftLogs ||
				c.caps > 0 && len(logs.regions) == 0 && c.room > 8<<10 {
				t.Errorf("%s, %+v: the second report reads %d bytes of WALs, and %d of raft logs",
					name, c, again.wals, again.raftLogs)
			}
			if err := held.Release(); err != nil {
				t.Error(err)
			}
		}
	}
}
