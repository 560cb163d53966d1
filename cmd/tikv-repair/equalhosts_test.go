package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Each cluster among the fixtures gets the same preview, refusal, result and status on other hosts.
// The results have the fingerprints of the repaired stores.
func TestFixturesOnHosts(t *testing.T) {
	fixtures.Long(t)
	cases := []struct{ fixture, flags, zeroed string }{
		{"multi5-lost3", "", "/store1/db/000004.log"}, // with the identity of the store
		{"bank-lost3-both-lag-6", "--to-ts consistent", ""},
		{"bank-lost2-catching-up-1", "--to-ts consistent", ""},
		{"bank-dr-sync-recover-5", "--to-ts consistent", ""},
		{"multi3-dr-autosync", "--to-ts min-resolved-ts", ""},
		{"multi3-ingest", "", ""},
		{"multi3-merging-late", "", "/store0/db/000004.log"},
		{"multi4-dr-learner", "", ""},
		{"v857-power3-nosst", "", ""},
		{"v857-power3-tocommit", "--to-ts consistent", ""},
	}
	for _, c := range cases {
		t.Run(c.fixture, func(t *testing.T) {
			s := newTwoSides(t, c.fixture)
			fs := memfs.New(s.far)
			if b, err := fsys.ReadFile(fs, c.zeroed, fsys.LargeFile); err == nil && c.zeroed != "" {
				clear(b[:4096])
				if err := fsys.WriteFileSync(fs, c.zeroed, b, ""); err != nil {
					t.Fatal(err)
				}
			}
			line := "recover " + c.flags
			names, _ := fs.List("/")
			for _, name := range slices.Sorted(slices.Values(names)) {
				if _, err := fs.Stat("/" + name + "/db"); err == nil {
					host := (name[len(name)-1] - '0') / 2 // each has two stores
					line += fmt.Sprintf(" h%d:/%s", host, name)
				} else if name == "pd" {
					line += " --pd h4:/pd"
				}
			}
			local := fixtures.Clone(t, s.far)
			force := " --force=" + strings.Join(forceable(), ",")
			for _, line := range []string{line + " -n --verbose", line + force + " -y --json"} {
				var here strings.Builder
				want := newApp(memEnv(local, &here, &here)).Run(t.Context(),
					strings.Fields(hostName.ReplaceAllString(line, "")))
				status, there := s.run(t, line, "")
				diff := cmp.Diff(withoutHosts(here.String()), withoutHosts(there))
				if status != want || status > 2 || diff != "" {
					t.Fatalf("%s: status %d, locally %d\n%s", line, status, want, diff)
				}
				if m := hostless.FindString(there); m != "" {
					t.Errorf("%s suggests %s", line, m)
				}
			}
		})
	}
}

// forceable returns the names of the problems that --force takes.
func forceable() []string {
	return slices.DeleteFunc(problem.Names(), func(name string) bool {
		_, err := parseForce([]string{name})
		return err != nil
	})
}

// More regions and more rows cost no more round trips, and the rows stay on their host. Only the
// deleted-rows file needs them on the control host.
func TestTrafficOfRecover(t *testing.T) {
	fixtures.Long(t)
	ts := mvcc.TS(fixtures.Facts(t, "single-default").T3)
	cost := func(regions, rows int) (calls int, sent, stored int64) {
		dir := filepath.Join(fixtures.Dir(t, "single-default"), "data")
		fs, n := fsys.NewOS(), new(hosts.Net)
		if err := many.Grow(fs, dir, ts, regions, regions); err != nil {
			t.Fatal(err)
		}
		longLog(t, dir, ts, rows)
		for path := range fixtures.Tree(t, fs, dir, "") {
			stored += must(fs.Stat(path)).Size()
		}
		var out strings.Builder
		e := memEnv(nil, &out, &out)
		e.FS, e.TempDir = fs, t.TempDir()
		status := newApp(overNet(e, n)).Run(t.Context(), []string{"recover", "-y", "--safe-point=1",
			"--force", strings.Join(forceable(), ","), "--failed-stores=1002,1003", "--quick",
			"--deleted-rows=none", "--to-ts", ts.String(), "h1:" + dir})
		all, _ := n.Wait()
		if status != 0 {
			t.Fatalf("status %d\n%s", status, &out)
		}
		traffic := all[0].Session.Traffic()
		return len(all), traffic.Sent + traffic.Received, stored
	}
	few, sentSmall, storedSmall := cost(2, 10)
	more, sent, stored := cost(20, 300_000)
	t.Logf("%d calls; %d of %d bytes, and %d of %d", few, sentSmall, storedSmall, sent, stored)
	if more > few || sent*100 > stored {
		t.Errorf("the larger store takes %d calls and %d bytes", more, sent)
	}
}

// If TiKV has started on one store, undo touches none.
func TestUndoChecksAllStores(t *testing.T) {
	s := newTwoSides(t, "multi5-lost3")
	const stores = " h1:/store0 h2:/store1"
	if status, out := s.run(t, "recover --failed-stores 1,5,9"+stores, "yes"); status != 0 {
		t.Fatal(out)
	}
	fs := memfs.New(s.far)
	if err := fsys.WriteFileSync(fs, "/store1/db/CURRENT", []byte("MANIFEST-000999\n"),
		""); err != nil {
		t.Fatal(err)
	}
	before := fixtures.Tree(t, s.far, "/", "")
	if status, out := s.run(t, "undo"+stores, "yes"); status != 12 ||
		!maps.Equal(before, fixtures.Tree(t, s.far, "/", "")) {
		t.Errorf("status %d\n%s", status, out)
	}
}

// After one store is undone, its newest repair is an earlier one. undo of all leaves that alone.
func TestUndoAgreesOnOneRepair(t *testing.T) {
	s := newTwoSides(t, "multi5-lost3")
	const stores = " h1:/store0 h2:/store1"
	for _, line := range []string{"clean h1:/store0", "recover --failed-stores 1,5,9" + stores,
		"undo h1:/store0", "undo" + stores} {
		if status, out := s.run(t, line, "yes"); status != 0 {
			t.Fatalf("%s: status %d\n%s", line, status, out)
		}
	}
	_, out := s.run(t, "status --json"+stores, "")
	if strings.Count(out, `"can_undo": true`) != 1 {
		t.Error(out)
	}
}
