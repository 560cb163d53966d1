package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestStatusRefusesAMistypedPath(t *testing.T) {
	newPower3(t).run(10, "status /stor0 /stor1", "no such directory", "correct the path",
		"!no repair was done")
}

// interrupt damages the second store, and interrupts its repair when all stores are written.
func (w withPDs) interrupt(flags string) {
	w.flip("/store1/db/000024.sst", 5000)
	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	stop := term.WriterFunc(func(p []byte) error {
		if strings.Contains(string(p), "comparing the replicas") {
			cancel()
		}
		return nil
	})
	newApp(memEnv(w.mem, io.Discard, stop)).Run(ctx,
		strings.Fields("recover --yes"+flags+threeStores))
}

func TestStatusRepeatsOnlyTypedFlags(t *testing.T) {
	for _, flag := range []string{"", " --raft-lost",
		" --safe-point 1 --look-in /pd --memory 256MiB"} {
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
	w.run(0, "status"+threeStores, "Do not start TiKV")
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

// cutBehindFence runs a command, and lets each write fail as soon as /store1 has a fence.
func (w withPDs) cutBehindFence(line string) {
	e := memEnv(w.mem, io.Discard, io.Discard)
	e.FS = memfs.New(errorfs.Wrap(w.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		fence, err := w.mem.Stat("/store1/panic_mark_file")
		if err == nil && fence.Size() > 0 && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return errorfs.ErrInjected
		}
		return nil
	})))
	newApp(e).Run(w.t.Context(), strings.Fields(line))
}

func TestStatusRepeatsACommandForOneStore(t *testing.T) {
	for _, line := range []string{"mend --other-replicas whole --force rows-not-compared /store1",
		"tombstone --regions 564 --force rows-not-compared /store1"} {
		t.Run(line, func(t *testing.T) {
			w := newPower3(t)
			if strings.HasPrefix(line, "mend") {
				w.flip("/store1/db/000028.log", 60000)
			}
			w.cutBehindFence(line + " --yes")
			w.run(0, "status /store1", "tikv-repair "+line+"\n")
			w.run(0, line+" --yes", "Done")
		})
	}
}

// Undo files are on a host, which is not trusted, and which must not learn a secret.
func TestStatusRepeatsNoProgram(t *testing.T) {
	w := newPower3(t)
	w.cutBehindFence("tombstone --regions 564 --threads 1 --master-key-command secret -y " +
		unverified + " /store1")
	undoDirs := "/store1/tikv-repair/"
	ids := must(w.mem.List(undoDirs))
	hurt(t, w.mem, undoDirs+slices.Max(ids)+"/plan.json", func(b []byte) []byte {
		if bytes.Contains(b, []byte("secret")) || !bytes.Contains(b, []byte(`"threads"`)) {
			t.Errorf("the undo directory has:\n%s", b)
		}
		return bytes.ReplaceAll(b, []byte(`"threads"`), []byte(`"rsh"`))
	})
	w.run(0, "status /store1", "tombstone --regions 564 --master-key-command … "+
		"--force rows-not-compared /store1\n")
}

func TestUndoNamesTheRepairThatStays(t *testing.T) {
	w := newPower3(t)
	w.flip("/store1/db/000024.sst", 5000)
	w.run(0, "mend --yes --other-replicas=whole /store1 "+unverified)
	w.flip("/store0/db/000024.sst", 5000)
	w.run(0, "recover --yes"+threeStores)
	w.run(0, "undo --yes"+threeStores, " is undone, and the earlier mend-", "!stores is done")
}

func TestApplyForOneStoreNamesTheOtherFences(t *testing.T) {
	w := newPower3(t)
	w.flip("/store1/db/000024.sst", 5000)
	w.run(0, "recover -n -o /plan"+threeStores)
	w.run(0, "apply --yes --plan /plan /store0", "stays fenced")
	w.run(0, "apply --yes --plan /plan -o /result /store1", "release --plan /plan DIR /result")
	w.run(0, "release --yes --plan /plan /store0 /result", "Released")
}
