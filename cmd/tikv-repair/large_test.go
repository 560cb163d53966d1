package main

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// cost counts the file operations on tables.
type cost struct{ opens, reads, stats int }

// No command opens a table more often than it must, and a table that does not change costs the same
// in a large store. The reads are those of a small table: the end, and its other parts.
func TestCostOfTable(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const few, more = 400, 600 // more than the tables that stay open
	ts := mvcc.TS(fixtures.Facts(t, "single-default").T3)
	lost := " --failed-stores 1002,1003 /data"
	reset := fmt.Sprintf(" --safe-point 1 --force=multi-store --to-ts %s /data", ts)
	stores := map[int]*vfs.MemFS{}
	for _, n := range []int{few, more} {
		stores[n] = fixtures.CrashMem(t, "single-default")
		if err := many.Grow(fixtures.Disk(stores[n]), "/data", ts, n, 10); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		line string
		want cost // of one table
	}{
		{"inspect /data", cost{opens: 1, reads: 1}},
		{"check /data", cost{opens: 2, reads: 5}},
		{"collect -o /report /data", cost{opens: 2, reads: 5}},
		{"recover --dry-run" + lost, cost{opens: 2, reads: 5}},
		{"recover --yes" + lost, cost{opens: 2, reads: 5}},
		{"reset --dry-run" + reset, cost{opens: 1, reads: 1}},
		{"reset --yes" + reset, cost{opens: 1, reads: 1}},
	} {
		a, b := costOf(t, clone(stores[few]), c.line), costOf(t, clone(stores[more]), c.line)
		// Some tables on the borders of threads are read twice.
		const n, borders = more - few, 20
		got := cost{b.opens - a.opens - borders, b.reads - a.reads - 4*borders, b.stats - a.stats}
		if got.opens > n*c.want.opens || got.reads > n*c.want.reads || got.stats > n*c.want.stats {
			t.Errorf("%s: %d more tables cost %+v operations, want %+v for each", c.line, n, got,
				c.want)
		}
	}
}

// costOf runs a command on a store.
func costOf(t *testing.T, mem *vfs.MemFS, line string) (c cost) {
	t.Helper()
	var out, errs bytes.Buffer
	env := memEnv(mem, &out, &errs)
	var mu sync.Mutex
	env.FS = memfs.New(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case path.Ext(op.Path) != ".sst":
		case op.Kind == errorfs.OpOpen:
			c.opens++
		case op.Kind == errorfs.OpFileReadAt:
			c.reads++
		case op.Kind == errorfs.OpStat:
			c.stats++
		}
		return nil
	})))
	status := newApp(env).Run(context.Background(),
		append(strings.Fields(line), "--progress=none", "--threads=2"))
	if status != 0 {
		t.Fatalf("%s: exit status %d\n%s", line, status, errs.String())
	}
	return c
}
