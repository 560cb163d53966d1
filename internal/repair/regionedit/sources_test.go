package regionedit

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// distant is a store that counts the bytes of log entries in the largest question to it.
type distant struct {
	rpc.Client
	batches, largest *int
}

func (distant) Host() string { return "h1" }

func (d distant) Ask(ctx context.Context, c rpc.Call) error {
	if b, ok := c.Arg.(batch); ok {
		size := 0
		for _, log := range slices.Concat(b.Logs...) {
			size += log.Size()
		}
		*d.batches, *d.largest = *d.batches+1, max(*d.largest, size)
	}
	return d.Client.Ask(ctx, c)
}

// However many batches the logs take, the store gets the same files.
func TestLogsTravelInBatches(t *testing.T) {
	defer func(old int) { cluster.LogBudget = old }(cluster.LogBudget)
	run := func(budget int) (r *agent.Result, batches, largest int) {
		cluster.LogBudget = budget
		fs := fixtures.Disk(fixtures.Mem(t, "multi5-lost3"))
		at := func(dir string) rpc.Client {
			l := rpc.NewLocal(dir)
			Attach(l, agent.Host{FS: fs, Scan: scan.Options{TempDir: "/tmp"}, Threads: 1})
			return l
		}
		r, err := Edit(t.Context(), distant{at("/store1"), &batches, &largest}, Options{
			Command: ApplyTail, Args: Args{From: []string{"/store3", "/store4"}},
			Sources: []rpc.Client{at("/store3"), at("/store4")}, Now: time.Unix(1_800_000_000, 0)})
		if err != nil {
			t.Fatal(err)
		}
		return r, batches, largest
	}
	want, one, all := run(cluster.LogBudget)
	got, many, largest := run(1)
	if len(want.Lines) == 0 || got.After != want.After || len(got.Lines) != len(want.Lines) {
		t.Errorf("%d regions and %s, in one batch %d and %s", len(got.Lines), got.After,
			len(want.Lines), want.After)
	}
	if one != 1 || many < 3 || largest >= all {
		t.Errorf("%d batches of up to %d bytes, or %d of %d", many, largest, one, all)
	}
}
