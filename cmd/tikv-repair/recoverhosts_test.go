package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestRecoverOnHosts(t *testing.T) {
	const (
		stores = " h1:/store0 h2:/store1"
		line   = "recover --pd h3:/pd" + stores
		lost   = line + " --failed-stores 1,5,9"
		all    = stores + " h3:/pd"
	)
	sameAsLocal(t, "multi5-lost3",
		"1 "+line,
		"10 "+lost+" h2:/nowhere",
		"0 "+lost+" -n --json",
		"32 "+lost,
		"12 undo"+all,
		"0 "+lost+" --json",
		"0 "+lost,
		"0 status --json"+stores,
		"0 inspect --pd-steps"+all,
		"32 undo"+all,
		"0 undo h1:/store0 h3:/pd",
		"0 undo"+all,
		"0 undo"+all,
		"0 status"+all,
		"0 discard"+all)
}

func TestResetOnHosts(t *testing.T) {
	fixtures.Long(t)
	const all = " --pd h1:/pd h1:/store0 h1:/store1 h2:/store2"
	sameAsLocal(t, "v857-restored3",
		"0 inspect --limits --json h1:/pd h1:/store0 h1:/store1 h2:/store2",
		"1 reset --to-ts 471206526023106561"+all,
		"0 reset --to-ts consistent -n --verbose"+all,
		"0 reset --to-ts 471206527097896961 --force=most-rows-lost --json"+all)
}

// cutCluster is a repair of stores on several hosts, whose links get cut.
type cutCluster struct {
	t             *testing.T
	dirs          []string
	repair, undo  string
	old, repaired map[string]string // see state
}

func newCutCluster(t *testing.T) (c *cutCluster, before, after *vfs.MemFS) {
	const all = " h1:/store3 h2:/store4 "
	commits := fixtures.History(t, "multi5-lost3")
	c = &cutCluster{t: t, dirs: []string{"/store3", "/store4"}, undo: "undo -y" + all + "h3:/pd",
		repair: fmt.Sprint("recover -y --failed-stores 1,4,8", all, "--pd h3:/pd --to-ts ",
			commits[len(commits)-len(commits)/16].CommitTS)}
	before = fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
	c.old, _ = c.state(before)
	after = fixtures.Clone(t, before)
	c.must(after, c.repair)
	c.repaired, _ = c.state(after)
	return c, before, after
}

// must runs a command from a new control host.
func (c *cutCluster) must(far *vfs.MemFS, line string) {
	c.t.Helper()
	if status, out := (twoSides{vfs.NewMem(), far}).run(c.t, line, ""); status != 0 {
		c.t.Fatalf("%s: status %d\n%s", line, status, out)
	}
}

// state returns the fingerprint of each store that has no fence, and whether PD has a region-meta.
// It takes the locks, so no far end holds one.
func (c *cutCluster) state(mem *vfs.MemFS) (free map[string]string, fenced int) {
	c.t.Helper()
	fs := memfs.New(mem)
	meta, _ := fsys.Exists(fs, "/pd/region-meta")
	free = map[string]string{"/pd": fmt.Sprint(meta)}
	for _, dir := range c.dirs {
		s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
		if err != nil {
			c.t.Fatal(err)
		}
		if f, _ := engine.ReadFence(fs, dir); f != nil {
			fenced++
		} else if sum, err := collect.Fingerprint(s); err == nil {
			free[dir] = sum.String()
		}
		s.Close()
	}
	return free, fenced
}

// cutEverywhere runs a line on copies of from, and cuts a link before and after each call. next
// gets the stores after a cut between writes, and tells which state they must then have.
func (c *cutCluster) cutEverywhere(from *vfs.MemFS, line string,
	next func(far *vfs.MemFS, begun bool) map[string]string) {
	t := c.t
	run := func(n *hosts.Net, out io.Writer) (*vfs.MemFS, int) {
		s := twoSides{vfs.NewMem(), fixtures.Clone(t, from)}
		return s.far, newApp(s.env(n, out, "")).Run(t.Context(), strings.Fields(line))
	}
	whole := new(hosts.Net)
	run(whole, io.Discard)
	calls, _ := whole.Wait()
	seen, writes := map[string]bool{}, false
	for i := range 2 * len(calls) {
		name := calls[i/2].Name
		fence := isFence(calls[i/2])
		// Until the first fence, one cut stands for all calls of its kind.
		if writes = writes || fence; !writes && seen[name] ||
			fixtures.Sampled() && (!fence || seen[name] || i%2 == 0) && !fixtures.Takes(i, 23) {
			continue
		}
		seen[name] = true
		var out strings.Builder
		n := &hosts.Net{CutAt: i/2 + 1, CutAfter: i%2 == 1}
		far, status := run(n, &out)
		made, cut := n.Wait()
		if cut == nil {
			continue // a call that the first run has made beside another one
		}
		free, fenced := c.state(far)
		old, repaired := 0, 0
		for _, dir := range c.dirs {
			switch free[dir] {
			case c.old[dir]:
				old++
			case c.repaired[dir]:
				repaired++
			}
		}
		late := strings.HasSuffix(cut.Name, "close") || cut.Name == "end" ||
			writes && cut.Name == "undo/status" // for the last lines of undo
		if cut.Name == "rows/note-saved" { // the file is complete by then
			late = strings.Contains(out.String(), "discard will not know")
		}
		// A finished undo checks the cluster. After a cut, it must leave that to the operator.
		if line == c.undo && old == len(c.dirs) {
			late = late || strings.Contains(out.String(), "before you start a server")
		}
		// A finished repair asks whether the cluster is a copy. Without an answer, it must warn.
		if line == c.repair && repaired == len(c.dirs) && cut.Name == locationCall {
			late = strings.Contains(out.String(), unknownLocation)
		}
		if old > 0 && repaired > 0 || old+repaired+fenced != len(c.dirs) ||
			fenced > 0 && status != 3 || status != 3 && status != 8 && !(late && status == 0) {
			t.Fatalf("cut at %s (%d): status %d; %d stores are old, %d repaired, %d fenced\n%s",
				cut.Name, i, status, old, repaired, fenced, &out)
		}
		// Hosts work side by side, so one may get its fence before a call of another is cut.
		if !writes && !slices.ContainsFunc(made, isFence) {
			if now, _ := c.state(from); !maps.Equal(free, now) {
				t.Fatalf("the cut at %s (%d) has changed a store", cut.Name, i)
			}
			continue
		}
		want := next(far, old < len(c.dirs))
		if got, _ := c.state(far); !maps.Equal(got, want) {
			t.Fatalf("after the cut at %s (%d): %s", cut.Name, i, cmp.Diff(want, got))
		}
	}
}

const (
	locationCall    = "steps/location"
	unknownLocation = "cannot tell whether this cluster is a copy"
)

// The start of a copy can destroy its original. So if a host does not say where its directory is,
// each command fails or warns, even if that was its last question.
func TestLinkIsCutAtLocation(t *testing.T) {
	fixtures.Long(t)
	c, before, after := newCutCluster(t)
	const dirs = " h3:/pd h1:/store3 h2:/store4"
	for line, from := range map[string]*vfs.MemFS{c.repair: before, "status" + dirs: after,
		"inspect --pd-steps" + dirs: after, "check" + dirs: after, "clean -y" + dirs: after} {
		run := func(n *hosts.Net, out io.Writer) int {
			s := twoSides{vfs.NewMem(), fixtures.Clone(t, from)}
			return newApp(s.env(n, out, "")).Run(t.Context(), strings.Fields(line))
		}
		uncut := new(hosts.Net)
		run(uncut, io.Discard)
		calls, _ := uncut.Wait()
		cuts := 0
		for i, call := range calls {
			if call.Name != locationCall {
				continue
			}
			var out strings.Builder
			n := &hosts.Net{CutAt: i + 1}
			status := run(n, &out)
			if _, cut := n.Wait(); cut == nil || cut.Name != locationCall {
				continue // the number of calls can differ between runs
			}
			cuts++
			if status != 8 && !strings.Contains(out.String(), unknownLocation) {
				t.Errorf("%s: status %d, and no warning:\n%s", line, status, &out)
			}
		}
		if cuts == 0 {
			t.Errorf("%s: no link was cut", line)
		}
	}
}

// After a cut link, the same command on another control host finishes the repair, or undo takes it
// back.
func TestLinkIsCutDuringRecover(t *testing.T) {
	fixtures.Long(t)
	c, before, _ := newCutCluster(t)
	c.cutEverywhere(before, c.repair, func(far *vfs.MemFS, begun bool) map[string]string {
		if begun {
			back := fixtures.Clone(t, far)
			c.must(back, c.undo)
			if got, _ := c.state(back); !maps.Equal(got, c.old) {
				t.Fatalf("undo: %s", cmp.Diff(c.old, got))
			}
		}
		c.must(far, c.repair)
		return c.repaired
	})
}

func TestLinkIsCutDuringUndo(t *testing.T) {
	fixtures.Long(t)
	c, _, after := newCutCluster(t)
	c.cutEverywhere(after, c.undo, func(far *vfs.MemFS, _ bool) map[string]string {
		c.must(far, c.undo)
		return c.old
	})
}

// A host that does not answer is not taken for lost, and nothing is written on the others.
func TestUnreachableIsNotLost(t *testing.T) {
	s := newTwoSides(t, "multi5-lost3")
	before := fixtures.Tree(t, s.far, "/", "")
	var out strings.Builder
	n := &hosts.Net{Down: []string{"h2"}}
	status := newApp(s.env(n, &out, "yes")).Run(t.Context(),
		strings.Fields("recover --failed-stores 1,5,9 h1:/store0 h2:/store1"))
	n.Wait()
	if status != 8 || strings.Contains(out.String(), "failed-stores") ||
		!maps.Equal(before, fixtures.Tree(t, s.far, "/", "")) {
		t.Errorf("status %d\n%s", status, &out)
	}
}

// resume reads the stores, their plan and PD's directory on their hosts.
func TestResumeOnHosts(t *testing.T) {
	s, pd := newTwoSides(t, "multi5-lost3"), playPD(t)
	const stores = " h1:/store0 h2:/store1"
	for _, line := range []string{"recover --failed-stores 1,5,9 --pd h3:/pd" + stores,
		"resume --state /state --pd-url " + pd.URL + stores + " h3:/pd"} {
		if status, out := s.run(t, line, "yes"); status != 0 {
			t.Fatalf("%s: status %d\n%s", line, status, out)
		}
	}
	if diff := cmp.Diff(resumeWrites, pd.writes); diff != "" {
		t.Error(diff)
	}
}

func isFence(c hosts.Call) bool { return strings.HasSuffix(c.Name, "/fence") }
