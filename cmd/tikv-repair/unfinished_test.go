package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

func TestStatusRefusesAMistypedPath(t *testing.T) {
	newPower3(t).run(10, "status /stor0 /stor1", "no such directory", "!no repair was done")
}

// interrupt damages the second store, and interrupts its repair when all stores are written.
func (w withPDs) interrupt(flags string) {
	w.flip("/store1/db/000024.sst", 5000)
	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	stop := console.WriterFunc(func(p []byte) error {
		if strings.Contains(string(p), "comparing the replicas") {
			cancel()
		}
		return nil
	})
	newApp(memEnv(w.mem, io.Discard, stop)).Run(ctx,
		strings.Fields("recover --yes"+flags+threeStores))
}

func TestStatusRepeatsOnlyTypedFlags(t *testing.T) {
	for _, flag := range []string{"", " --raft-lost"} {
		t.Run(flag, func(t *testing.T) {
			w := newPower3(t)
			w.interrupt(flag)
			w.run(0, "status"+threeStores, "tikv-repair recover"+flag+threeStores+"\n")
		})
	}
}

func TestUnchangedStoreIsVerifiedBeforeItsFenceGoes(t *testing.T) {
	w := newPower3(t)
	w.interrupt("")
	w.remove("/store2/raft-engine")
	w.run(12, "recover --yes --raft-lost"+threeStores, "the store has changed")
	w.run(0, "status"+threeStores, "Start no TiKV")
}

func TestStatusKnowsAnUnfinishedResume(t *testing.T) {
	fixtures.Long(t)
	pd, dirs, cache := playPD(t), lost3(t), t.TempDir()
	run := func(ctx context.Context, args ...string) (int, string) {
		var out strings.Builder
		a := quietApp(t, &out, &out)
		a.CacheDir = cache
		return a.Run(ctx, append(args, dirs...)), out.String()
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	pd.wrote = func(n int) {
		if n == 4 { // PD is halted
			cancel()
		}
	}
	resume := []string{"resume", "--yes", "--pd-url", pd.URL}
	t.Chdir(t.TempDir())
	if status, out := run(ctx, resume...); status != 130 {
		t.Fatal(status, out)
	}
	t.Chdir(t.TempDir())
	if _, out := run(t.Context(), "status"); !strings.Contains(out, "resume is unfinished") ||
		!strings.Contains(out, fmt.Sprintf("tikv-repair resume --pd-url %s ", pd.URL)) {
		t.Errorf("status:\n%s", out)
	}
	pd.tikvStopped()
	status, out := run(t.Context(), resume...)
	if status != 0 || !slices.Equal(pd.writes, resumeWrites) {
		t.Errorf("status %d, %q\n%s", status, pd.writes, out)
	}
	if _, out := run(t.Context(), "status"); strings.Contains(out, "unfinished") {
		t.Errorf("status in the end:\n%s", out)
	}
}
