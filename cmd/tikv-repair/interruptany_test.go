package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Whatever a verb does when Ctrl-C comes, it ends with status 130 or has done all that it was to
// do, and it concludes nothing from what it could not read any more: what is on standard output is
// what an uninterrupted run prints, or its beginning, or nothing. tests/crash looks at what is left
// on the disk.
func TestInterruptedAnywhere(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	points := int64(6)
	played := 0
	for _, story := range lifeStories(t) {
		mem := story.begin(t, fixtures.CrashMem)
		for _, line := range story.commands {
			args := append(strings.Fields(line)[1:], "--progress=none", "--threads=1")
			run := func(mem *vfs.MemFS, k int64) (status int, stdout, stderr string, ops int64) {
				var n atomic.Int64
				var out, errs bytes.Buffer
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				e := memEnv(mem, &out, &errs)
				e.FS = progress.NewPulse(e.Now, func() error {
					if n.Add(1) == k {
						cancel()
					}
					return nil
				}).Watch(e.FS)
				status = newApp(e).Run(ctx, args)
				return status, out.String(), errs.String(), n.Load()
			}
			if played++; !fixtures.Takes(played, 7) {
				run(mem, 0)
				continue
			}
			_, want, _, ops := run(clone(mem), 0)
			interrupted := 0
			for k := int64(1); k <= ops; k += max(1, ops/points) {
				live := clone(mem)
				status, out, errs, _ := run(live, k)
				switch {
				case status == 130:
					interrupted++
					if !strings.Contains(errs, "interrupted") {
						t.Errorf("%s, Ctrl-C at operation %d: it says %q", line, k, errs)
					}
					if !strings.HasPrefix(withoutTimes(want), withoutTimes(out)) {
						t.Errorf(
							"%s, Ctrl-C at operation %d: it prints what no whole run does: %.300q",
							line, k, out)
					}
				// The undo was finished. Its closing check was not, so it must leave that to check.
				case status == 0 && args[0] == "undo" && withoutTimes(out) != withoutTimes(want):
					if !strings.Contains(out, "Undone and verified") ||
						!strings.Contains(out, "before you start a server:") {
						t.Errorf("%s, Ctrl-C at operation %d: it prints %q", line, k, out)
					}
				case fmt.Sprint(status) != line[:1] || withoutTimes(out) != withoutTimes(want):
					t.Errorf("%s, Ctrl-C at operation %d: exit status %d\n%s%s", line, k, status,
						out, errs)
				}
				if names, err := live.List("/tmp"); err == nil && len(names) > 0 {
					t.Errorf("%s, Ctrl-C at operation %d: left in /tmp: %v", line, k, names)
				}
			}
			if interrupted == 0 {
				t.Errorf("%s: never interrupted in %d operations", line, ops)
			}
			if status, _, errs, _ := run(mem, 0); fmt.Sprint(status) != line[:1] {
				t.Fatalf("%s: exit status %d\n%s", line, status, errs)
			}
		}
	}
}

// clone copies everything, synced or not.
func clone(mem *vfs.MemFS) *vfs.MemFS {
	return mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100,
		RNG: rand.New(rand.NewPCG(1, 2))})
}

// withoutTimes leaves out the lines that tell how long something takes.
func withoutTimes(s string) string {
	var out []string
	for _, l := range strings.Split(s, "\n") {
		if !strings.Contains(l, " s") {
			out = append(out, l)
		}
	}
	return strings.Join(out, "\n")
}
