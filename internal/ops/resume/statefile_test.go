package resume

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// A repair of only PD leaves no trace on a store, so its directories have to find the state.
func TestUnfinishedRepairOfOnlyPD(t *testing.T) {
	r := &run{fs: memfs.New(vfs.NewMem()),
		Options:    Options{Cache: "/cache", State: "/cache/resume-1.json"},
		stateFiles: stateFiles{inCache: "/cache/resume-1.json"},
		saved: &savedState{Format: stateFormat, PlanID: onlyPDPrefix + "1",
			Dirs: []string{"h1:/kv"},
			Flags: []hint.Flag{{Name: "pd-url", Value: "https://pd"},
				{Name: "cacert", Value: "/ca"}},
			Steps: []restart.Step{{Kind: restart.KindStart}}}}
	want := func(dir, command string) {
		t.Helper()
		if err := r.save(); err != nil {
			t.Fatal(err)
		}
		got := FindUnfinished(r.fs, r.Cache, undo.State{Phase: undo.Untouched}, []string{dir})
		if got.String() != command {
			t.Errorf("%s: got %q, want %q", dir, got, command)
		}
	}
	want("h1:/kv", "tikv-repair resume --pd-url https://pd --cacert /ca h1:/kv")
	want("h2:/kv", "")
	r.saved.PlanID = "recover-1"
	want("h1:/kv", "")
}
