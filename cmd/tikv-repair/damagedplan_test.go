package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// status and undo do not notice damage in the compressed plan of the undo files. It stops only a
// run that must continue that plan, and that run names the way out.
func TestDamageAfterTheHeaderOfAStoredPlan(t *testing.T) {
	t.Parallel()
	const repair, id = "recover --yes" + secretStores, "recover-20260102T150405Z-000000"
	w := newSecretCluster(t, "v857-power3", false, loseRows)
	damage := func() {
		fs := memfs.New(w.mem)
		for _, dir := range strings.Fields(secretStores) {
			file := journal.UndoDir(fs, dir, id) + "/plan.json"
			text := must(fsys.ReadFile(fs, file, fsys.LargeFile))
			copy(text[bytes.Index(text, []byte(`"packed_plan":"`))+100:], "damaged")
			if err := fsys.WriteFileSync(fs, file, text, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	screen := func() string {
		var out strings.Builder
		newApp(memEnv(w.mem, &out, &out)).Run(t.Context(), strings.Fields(repair))
		return out.String()
	}
	w.disk.failing = ".sst.tikv-repair"
	w.want(3, repair)
	w.disk.failing = ""
	damage()
	if out := screen(); !strings.Contains(out, "compressed plan is damaged") ||
		!strings.Contains(out, "tikv-repair undo") {
		t.Error(out)
	}
	w.want(0, "undo --yes"+secretStores)
	w.want(0, "discard --yes --plan-id "+id+secretStores)
	w.want(0, repair)
	damage()
	if out := screen(); !strings.Contains(out, "Plan: change no store") {
		t.Errorf("no new plan after a finished repair:\n%s", out)
	}
}
