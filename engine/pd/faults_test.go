package pd

import (
	"bytes"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// damage does one damage of testdata/starts.txt.
func damage(t *testing.T, mem *vfs.MemFS, dir, what string) {
	t.Helper()
	words := strings.Split(what, ":")
	if len(words) == 1 {
		return
	}
	file := path.Join(dir, words[1])
	names, _ := mem.List(path.Dir(file))
	for _, name := range names {
		if ok, _ := path.Match(path.Base(file), name); ok {
			file = path.Join(path.Dir(file), name)
		}
	}
	var n [2]int
	for i, w := range words[2:] {
		n[i], _ = strconv.Atoi(w)
	}
	fs := memfs.New(mem)
	b, _ := fsys.ReadFile(fs, file, fsys.LargeFile)
	if _, err := mem.Stat(file); err != nil && words[0] != "write" {
		t.Fatal(err)
	}
	err := mem.RemoveAll(file)
	switch words[0] {
	case "rm":
		return
	case "cut":
		b = b[:n[0]]
	case "zero":
		clear(b[n[0]:][:n[1]])
	case "junk":
		copy(b[n[0]:], bytes.Repeat([]byte{0xA5}, n[1]))
	case "write":
		b = bytes.Repeat([]byte{0xA5}, n[0])
	}
	if err == nil {
		err = fsys.WriteFileSync(fs, file, b, "")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// faultsIn returns the faults of a directory, and the first one that stops PD.
func faultsIn(t *testing.T, fs fsys.FS, dir string) ([]pdstate.Fault, *pdstate.Fault) {
	t.Helper()
	k, err := Read(fs, dir)
	found := FaultsOf(err)
	if err == nil {
		found = k.Faults
	} else if found == nil {
		t.Fatal(err)
	}
	if i := slices.IndexFunc(found, func(f pdstate.Fault) bool { return !f.Starts }); i >= 0 {
		return found, &found[i]
	}
	return found, nil
}

// A fault stops PD exactly if it stops the real one. If files can be set aside, that ends it.
func TestStartsLikeRealPD(t *testing.T) {
	table, err := os.ReadFile("testdata/starts.txt")
	if err != nil {
		t.Fatal(err)
	}
	cures := map[pdstate.Cure]int{}
	for i, line := range slices.Collect(strings.Lines(string(table))) {
		w := strings.Fields(line)
		if w[0][0] == '#' || !fixtures.Takes(i, 5) && w[1] != "-" {
			continue
		}
		mem, dir := fixtures.Mem(t, "pd/states"), "/"+w[0]
		for what := range strings.SplitSeq(w[1], ",") {
			damage(t, mem, dir, what)
		}
		found, stops := faultsIn(t, memfs.New(mem), dir)
		if (stops == nil) != (w[2] == "starts") {
			t.Errorf("%sfaults: %+v", line, found)
		}
		if stops == nil {
			continue
		}
		away := map[pdstate.Cure][]string{pdstate.CureMove: stops.Spare,
			pdstate.CureClean: {stops.Path}}[stops.Cure]
		for _, p := range away {
			if err := mem.RemoveAll(p); err != nil {
				t.Fatal(err)
			}
		}
		cures[stops.Cure]++
		if _, still := faultsIn(t, memfs.New(mem), dir); still != nil && len(away) > 0 {
			t.Errorf("%safter moving %v: %+v", line, away, still)
		}
	}
	if len(cures) != 4 && !fixtures.Sampled() {
		t.Errorf("not all cures were needed: %v", cures)
	}
}

// Each of these was killed, or lost power.
func TestNoFaultInFixtures(t *testing.T) {
	names := []string{"v857-power3", "multi3-dr-autosync", "v857-power3-nosst", "v857-restored3",
		"bank-lost3-both-lag-6", "lost-promise"}
	for _, name := range fixtures.Some(1, names) {
		fs := memfs.New(fixtures.Mem(t, name, fixtures.WithPD()))
		if found, _ := faultsIn(t, fs, "/pd"); len(found) > 0 {
			t.Errorf("%s: %+v", name, found)
		}
	}
}
