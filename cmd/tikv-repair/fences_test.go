package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

// fencedCluster runs commands on the stores of a fixture, on this machine.
type fencedCluster struct {
	t    *testing.T
	mem  *vfs.MemFS
	skew time.Duration
}

func (c *fencedCluster) run(want int, line string) string {
	c.t.Helper()
	var out strings.Builder
	e := memEnv(c.mem, &out, &out)
	e.Now = func() time.Time { return time.Now().Add(c.skew) }
	if status := newApp(e).Run(c.t.Context(), strings.Fields(line)); status != want {
		c.t.Fatalf("%s: status %d\n%s", line, status, &out)
	}
	return out.String()
}

// fencesIn has an F or a - for each directory.
func fencesIn(mem *vfs.MemFS, dirs string) (s string) {
	for dir := range strings.FieldsSeq(dirs) {
		if _, err := mem.Stat(dir + "/panic_mark_file"); err == nil {
			s += "F"
		} else {
			s += "-"
		}
	}
	return s
}

func (c *fencedCluster) fences(dirs, want string) {
	c.t.Helper()
	if got := fencesIn(c.mem, dirs); got != want {
		c.t.Fatalf("the fences of%s are %s, want %s", dirs, got, want)
	}
}

func (c *fencedCluster) write(path, content string) {
	c.t.Helper()
	if err := fsys.WriteOutputBytes(fixtures.Disk(c.mem), path, []byte(content)); err != nil {
		c.t.Fatal(err)
	}
}

const (
	storesOnHosts = " h1:/store0 h2:/store1 h3:/store2"
	rewindThree   = "reset -y --to-ts consistent"
)

func TestIdleStoresAreFenced(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	c := &fencedCluster{t: t, mem: fixtures.Mem(t, "multi3-lagging")}
	if err := c.mem.Remove("/store1/db/CURRENT"); err != nil {
		t.Fatal(err)
	}
	c.run(0, "recover -n -o /plan"+threeStores)
	for dir := range strings.FieldsSeq(threeStores) {
		contains(t, c.run(0, "apply -y --plan /plan --until fence "+dir), "Fenced")
	}
	c.fences(threeStores, "FFF")
	c.run(0, "undo -y"+threeStores)
	c.run(0, "discard -y"+threeStores)
	c.fences(threeStores, "---")

	contains(t, c.run(0, "recover -y"+threeStores), "1 store changed",
		"undo /store1 /store2 /store0")
	c.fences(threeStores, "---")
	contains(t, c.run(0, "recover -y"+threeStores), "Nothing to do")
	for dir := range strings.FieldsSeq(threeStores) {
		contains(t, c.run(0, "status --json "+dir), `"can_undo": true`)
		current, err := fsys.ReadFile(fixtures.Disk(c.mem), dir+"/db/CURRENT", fsys.LargeFile)
		if err != nil {
			t.Fatal(err)
		}
		c.write(dir+"/db/CURRENT", "MANIFEST-999999\n") // as a start of TiKV does
		contains(t, c.run(0, "status --json "+dir), `"can_undo": false`)
		c.write(dir+"/db/CURRENT", string(current))
	}
	c.run(0, "undo -y /store0") // it is idle
	c.fences(threeStores, "FFF")
	c.run(0, "undo -y /store1")
	c.fences(threeStores, "---")
}

func TestIdleStoreKeepsItsPanicMark(t *testing.T) {
	t.Parallel()
	c := &fencedCluster{t: t, mem: fixtures.Mem(t, "multi3-lagging")}
	if err := c.mem.Remove("/store1/db/CURRENT"); err != nil {
		t.Fatal(err)
	}
	c.write("/store0/panic_mark_file", "")
	for _, command := range []string{"recover -y --force=panic-mark", "undo -y"} {
		c.run(0, command+threeStores)
		c.fences(threeStores, "F--")
		contains(t, c.run(0, "status /store0"), "is TiKV's")
	}
}

func TestUndoOfSomeStores(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	c := &fencedCluster{t: t, mem: fixtures.Mem(t, "v857-restored3")}
	c.run(0, rewindThree+threeStores)
	if _, err := vfs.Clone(c.mem, c.mem, "/store0", "/copy"); err != nil {
		t.Fatal(err)
	}
	contains(t, c.run(0, "undo -y /copy"), "Not reached")
	c.fences(" /copy"+threeStores, "----")

	contains(t, c.run(0, "undo -y /store0"), "undo"+threeStores)
	c.fences(threeStores, "FFF")
	c.run(0, "undo -y /store0 /store1")
	c.fences(threeStores, "FFF")
	c.run(0, "undo -y /store2")
	c.fences(threeStores, "---")

	c.run(0, rewindThree+threeStores)
	if err := c.mem.Rename("/store2", "/lost"); err != nil {
		t.Fatal(err)
	}
	contains(t, c.run(0, "undo -y /store0 /store1"), "Not reached")
	c.fences(" /store0 /store1 /lost", "---")
}

func TestTiupUndoOfOneStore(t *testing.T) {
	p := newProd(t, "")
	p.want(0, recoverProd)
	for _, step := range [][2]string{{"undo h1:1", "FF"}, {"undo h1:2", "--"}} {
		_, tried := p.want(0, step[0])
		if got := fencesIn(p.far, "/store0 /store1"); got != step[1] || len(tried) != 1 {
			t.Errorf("%s: fences %s, hosts %s", step[0], got, tried)
		}
	}
}

func TestUndoRefusesIfANeighbourLacksItsUndoFiles(t *testing.T) {
	t.Parallel()
	c := &fencedCluster{t: t, mem: fixtures.Mem(t, "v857-restored3")}
	c.run(0, rewindThree+threeStores)
	if err := c.mem.RemoveAll("/store1/tikv-repair"); err != nil {
		t.Fatal(err)
	}
	contains(t, c.run(12, "undo -y /store0"), "/store1", "its undo files are gone")
	c.fences(threeStores, "---")
}

func TestCutDuringUndoOfOneStore(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	repaired := newTwoSides(t, "v857-restored3")
	if status, out := repaired.run(t, rewindThree+storesOnHosts, "yes"); status != 0 {
		t.Fatal(out)
	}
	current := func(s twoSides) string {
		b, _ := fsys.ReadFile(fixtures.Disk(s.far), "/store0/db/CURRENT", fsys.LargeFile)
		return string(b)
	}
	const line = "undo -y h1:/store0"
	for i := 2 + fixtures.Offset(7); ; i += fixtures.Sample(7, 1) {
		s, n := twoSides{vfs.NewMem(), vfs.NewMem()}, &hosts.Net{CutAt: i / 2, CutAfter: i%2 == 1}
		if _, err := vfs.Clone(repaired.far, s.far, "/", "/"); err != nil {
			t.Fatal(err)
		}
		newApp(s.env(n, io.Discard, "yes")).Run(t.Context(), strings.Fields(line))
		_, cut := n.Wait()
		if cut == nil {
			return
		}
		if cut.Name == "begin" { // such a host is one that cannot be reached
			continue
		}
		if got := fencesIn(s.far, threeStores); current(s) != current(repaired) && got != "FFF" {
			t.Errorf("cut %d at %s: the cluster is mixed, and the fences are %s", i, cut.Name, got)
		}
		for _, step := range [][2]string{{line, "FFF"}, {"undo -y" + storesOnHosts, "---"}} {
			status, out := s.run(t, step[0], "yes")
			if got := fencesIn(s.far, threeStores); status != 0 || got != step[1] {
				t.Fatalf("cut %d at %s, then %s: fences %s\n%s", i, cut.Name, step[0], got, out)
			}
		}
	}
}

func TestOrderOfRepairsIgnoresClocks(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	c := &fencedCluster{t: t, mem: fixtures.Mem(t, "v857-restored3"), skew: time.Hour}
	c.write("/store1/last_tikv.toml", "")
	c.run(0, "clean -y /store1")
	c.skew = 0
	c.run(0, rewindThree+threeStores)
	contains(t, c.run(0, "undo -y"+threeStores), "as they were before reset-")
	contains(t, c.run(0, "undo -y"+threeStores), "as it was before clean-")
}

func TestJoinedFilesFromWindows(t *testing.T) {
	t.Parallel()
	c := &fencedCluster{t: t, mem: fixtures.Mem(t, "v857-restored3")}
	c.run(0, "recover -n -o /plan --to-ts consistent"+threeStores)
	joined := "\ufeff"
	for dir := range strings.FieldsSeq(threeStores) {
		c.run(0, "apply -y --plan /plan -o /result "+dir)
		b, err := fsys.ReadFile(fixtures.Disk(c.mem), "/result", fsys.LargeFile)
		if err != nil {
			t.Fatal(err)
		}
		joined += strings.ReplaceAll(string(b), "\n", "\r\n")
	}
	c.write("/results", joined)
	contains(t, c.run(0, "release -y --plan /plan /store0 /results"), "Released")
}

func TestDryRunRefusesAFullDisk(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "v857-power3-nosst")
	var errs []string
	for _, flag := range []string{"-n", "-y"} {
		var out strings.Builder
		e := memEnv(mem, &out, &out)
		e.FS = smallDisk{e.FS, 0}
		status := newApp(e).Run(t.Context(), strings.Fields("recover "+flag+threeStores))
		if status != 8 || strings.Contains(out.String(), "raftstore.capacity") {
			t.Errorf("%s: status %d\n%s", flag, status, &out)
		}
		_, err, _ := strings.Cut(out.String(), "error: ")
		errs = append(errs, err)
	}
	contains(t, errs[0], "0 MiB are free")
	if errs[0] != errs[1] {
		t.Errorf("%q", errs)
	}
}
