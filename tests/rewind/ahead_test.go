package rewind_test

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	gocmp "github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// With --yes, a reset writes tables while it reads. The store and the result are the same as if
// somebody had looked at the preview first. In an encrypted store, no file is written ahead.
func TestResetWithoutQuestion(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 0))
	names := append([]string{"v857-levels", "single-levels" + fixtures.Encrypted}, singles...)
	var ahead atomic.Int64
	for i, name := range names {
		shape, stamps := randomShape(rand.New(rand.NewPCG(rng.Uint64(), 1))), named(t, name)
		o := to(stamps[rng.IntN(len(stamps)/2+1)])
		if !fixtures.Takes(i, 3) {
			continue
		}
		mem := shapedMem(t, name, shape)
		o.Threads, o.Memory = 1, 64<<20
		run := func(ask bool) (*agent.Rewind, map[string]string) {
			mem := fixtures.Clone(t, mem)
			o := o
			o.Ask = ask
			res := reset(t, fixtures.Disk(errorfs.Wrap(mem, errorfs.InjectorFunc(
				func(op errorfs.Op) error {
					if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") &&
						strings.Contains(op.Path, scan.SpillDirName) {
						ahead.Add(1)
						if ask || strings.HasSuffix(name, fixtures.Encrypted) {
							t.Errorf("%s: %s is written, asked: %v", name, op.Path, ask)
						}
					}
					return nil
				}))), dataDir, o)
			res.Seconds, res.SecondsVerifying = 0, 0
			return res, fixtures.Tree(t, mem, dataDir, journal.UndoRoot)
		}
		want, wantTree := run(true)
		got, tree := run(false)
		if d := gocmp.Diff(want, got); d != "" {
			t.Errorf("%s (-asked +not asked):\n%s", name, d)
		}
		fixtures.SameTree(t, name, tree, wantTree)
	}
	t.Logf("%d tables ahead", ahead.Load())
	if ahead.Load() == 0 && !fixtures.Sampled() {
		t.Error("no table is written while the store is read")
	}
}
