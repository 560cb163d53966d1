package main

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// runOn runs one command line on a file system in memory.
func runOn(t *testing.T, mem *vfs.MemFS, want int, args ...string) (stdout, stderr string) {
	t.Helper()
	var out, talk bytes.Buffer
	if status := newApp(memEnv(mem, &out, &talk)).Run(context.Background(), args); status != want {
		t.Fatalf("%s: status %d, want %d\n%s", strings.Join(args, " "), status, want, &talk)
	}
	return out.String(), talk.String()
}

func contains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, w := range wants {
		if !strings.Contains(text, w) {
			t.Errorf("no %q in\n%s", w, text)
		}
	}
}

// files reads a flat directory.
func files(t *testing.T, mem *vfs.MemFS, dir string) map[string]string {
	t.Helper()
	names, err := mem.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, n := range names {
		b, err := fsys.ReadFile(memfs.New(mem), dir+"/"+n, fsys.LargeFile)
		if err != nil {
			t.Fatal(err)
		}
		out[n] = string(b)
	}
	return out
}

// clean on the directory of a real PD, with and without the stores; then the way back.
func TestCleanPD(t *testing.T) {
	fixtures.Long(t)
	mem := fixtures.Mem(t, "multi3-merging-early", fixtures.WithPD())
	before := files(t, mem, "/pd/region-meta")
	out, _ := runOn(t, mem, 0, "clean", "-n", "/pd")
	contains(t, out, "region-meta moved to the undo files: /pd",
		"to compare the 40 regions of /pd with the stores, pass their data directories")
	out, _ = runOn(t, mem, 0, "clean", "--yes", "/store0", "/pd", "/store1", "/store2")
	contains(t, out, "are older): PD would work with them, too")
	contains(t, out, "Done: cleaned /store0, /pd and 2 more.",
		"tikv-repair undo /store0 /pd /store1 /store2\n")
	if mem, err := mem.List("/pd"); err != nil || strings.Contains(strings.Join(mem, " "),
		"region-meta") {
		t.Errorf("%v, %v", mem, err)
	}
	out, _ = runOn(t, mem, 0, "clean", "--yes", "/pd")
	contains(t, out, "Nothing to do in /pd: there is no region-meta")
	out, _ = runOn(t, mem, 0, "status", "/pd")
	contains(t, out, "done", "whether you can start PD:\n", "tikv-repair undo /pd")
	runOn(t, mem, 0, "undo", "--yes", "/pd")
	after := files(t, mem, "/pd/region-meta")
	if len(after) != len(before) {
		t.Errorf("%d files, %d before", len(after), len(before))
	}
	for n, b := range before {
		if after[n] != b {
			t.Errorf("%s is not what it was", n)
		}
	}
	runOn(t, mem, 0, "undo", "--yes", "/pd")
	runOn(t, mem, 0, "discard", "--yes", "/pd")
}

// What region-meta knew that the one store which is left does not: regions that live elsewhere.
func TestCleanPDKnowsMoreThanOneStore(t *testing.T) {
	fixtures.Long(t)
	mem := fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
	out, _ := runOn(t, mem, 0, "clean", "--json", "-n", "/pd", "/store0")
	var res clean.Result
	if err := json.Unmarshal([]byte(out), &res); err != nil {
		t.Fatal(err)
	}
	m := res.Dirs[0].RegionMeta
	if res.State != commit.StateDryRun || m == nil || m.Regions != 28 || len(m.Stores) != 1 ||
		len(m.Elsewhere) == 0 || len(m.Elsewhere) >= m.Regions {
		t.Fatalf("%+v", m)
	}
	out, _ = runOn(t, mem, 0, "clean", "-n", "--verbose", "/pd", "/store0")
	contains(t, out, "without a replica on store", "region ", "version ")
	out, _ = runOn(t, mem, 0, "clean", "--json", "-n", "/pd", "/store0", "/store1", "/store2",
		"/store3", "/store4")
	if err := json.Unmarshal([]byte(out), &res); err != nil {
		t.Fatal(err)
	}
	if m := res.Dirs[0].RegionMeta; len(m.Elsewhere) != 0 || len(m.Newer) != 0 ||
		len(m.Stores) != 5 {
		t.Errorf("with all stores: %+v", m)
	}
}

// A PD of one member comes back by itself; without any PD directory the steps make a new one, with
// ids above the largest one.
func TestPDSteps(t *testing.T) {
	fixtures.Long(t)
	mem := fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
	out, _ := runOn(t, mem, 0, "inspect", "--pd-steps", "--verbose", "/pd", "/store0", "/store1")
	contains(t, out, "largest id on store ", "/alloc_id, revision ", "PD has a single member, "+
		"and its data survives",
		`"merge-schedule-limit":0`, `"merge-schedule-limit":8`, "Tell PD which stores are lost: ",
		"?force'", "tikv-repair clean /pd")
	out, _ = runOn(t, mem, 0, "inspect", "--json", "--pd-steps", "/store0", "/store1")
	var s steps.Restart
	if err := json.Unmarshal([]byte(out), &s); err != nil || s.Route != restart.PDRouteRecover {
		t.Fatalf("%+v, %v", s, err)
	}
	contains(t, out, `pd-recover -endpoints \"${PD_URL:?}\" -cluster-id `,
		"-alloc-id 100000129")
	other := fixtures.Mem(t, "multi3-lost2")
	if err := vfsCopy(other, mem, "/store0", "/other"); err != nil {
		t.Fatal(err)
	}
	_, talk := runOn(t, mem, 16, "inspect", "--pd-steps", "/store0", "/other")
	contains(t, talk, "it belongs to cluster ")
}

// vfsCopy copies a tree from one file system in memory to another.
func vfsCopy(from, to *vfs.MemFS, src, dest string) error {
	st, err := from.Stat(src)
	if err != nil {
		return err
	}
	if !st.IsDir() {
		b, err := fsys.ReadFile(memfs.New(from), src, fsys.LargeFile)
		if err != nil {
			return err
		}
		return fsys.WriteFileSync(memfs.New(to), dest, b, "")
	}
	if err := to.MkdirAll(dest, 0o755); err != nil {
		return err
	}
	names, err := from.List(src)
	if err != nil {
		return err
	}
	for _, n := range names {
		if err := vfsCopy(from, to, src+"/"+n, dest+"/"+n); err != nil {
			return err
		}
	}
	return nil
}
