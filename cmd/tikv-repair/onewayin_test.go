package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// lastCommand returns the command with which check ends, without the name of the program.
func lastCommand(t *testing.T, screen string) string {
	t.Helper()
	m := regexp.MustCompile(`tikv-repair ([a-z]+ [^:]*(?::\S[^:]*)*?)\s+(?:Result: |or with)`).
		FindStringSubmatch(screen)
	if m == nil {
		t.Fatalf("check does not end with a command:\n%s", screen)
	}
	return strings.TrimSpace(m[1])
}

// The last command of check repairs the cluster, and then check sends the operator to resume.
func TestCheckEndsWithTheRepair(t *testing.T) {
	type incident struct {
		fixture, stores string // the numbers of the stores that are left
		status          int
		flags           string // of recover; "-": there is nothing to repair
	}
	const back = "--to-ts consistent "
	all := []incident{
		{"v857-power3", "012", 0, "-"},
		{"multi3-merging-late", "012", 0, "-"},
		{"multi3-lost2", "01", 0, "-"},
		{"multi3-dr-autosync", "01", 0, "-"},
		{"v857-power3-walsize", "012", 1, ""},
		{"v857-power3-unstable", "012", 1, ""},
		{"v857-power3-tocommit", "012", 1, ""},
		{"v857-power3-commitindex", "012", 1, ""},
		{"v857-power3-nosst", "012", 1, back},
		{"lost-promise", "012", 1, back},
		{"multi3-lost2", "0", 0, "--failed-stores 4,5 "},
		{"multi5-lost3", "01", 0, "--failed-stores 1,5,9 "},
		{"multi4-dr-learner", "3", 0, "--failed-stores [0-9,]+ "}, // most rows are younger than T
		{"multi3-dr-autosync", "2", 0, "--failed-stores [0-9,]+ " + back},
		{"bank-lost2-catching-up-1", "0", 0, "--failed-stores 1,2 " + back},
		{"bank-lost3-both-lag-6", "01", 0, "--failed-stores 3,10,11 " + back},
	}
	for _, c := range append(fixtures.Some(2, all), incident{"v857-restored3", "012", 1, back}) {
		t.Run(c.fixture+"-"+c.stores, func(t *testing.T) {
			t.Parallel()
			mem, dirs := fixtures.Mem(t, c.fixture, fixtures.WithPD()), ""
			for _, n := range c.stores {
				dirs += fmt.Sprintf(" /store%c", n)
			}
			run := func(status int, line, want string) string {
				t.Helper()
				var out strings.Builder
				got := newApp(memEnv(mem, &out, &out)).Run(t.Context(), strings.Fields(line))
				if got != status || !regexp.MustCompile(want).MatchString(out.String()) {
					t.Fatalf("%s: status %d, want %d and %q\n%s", line, got, status, want, &out)
				}
				return out.String()
			}
			if c.flags == "-" {
				run(0, "check --pd /pd"+dirs, "nothing to repair.*[Ss]tart the cluster")
				return
			}
			screen := run(c.status, "check /pd"+dirs, "recover "+c.flags+"--pd /pd"+dirs+"\n")
			if strings.Contains(screen, "ONLY if they are permanently lost") !=
				strings.Contains(c.flags, "failed") {
				t.Errorf("the warning does not fit the command:\n%s", screen)
			}
			run(0, lastCommand(t, screen)+" --yes", "Done")
			run(0, "check /pd"+dirs, "tikv-repair resume ")
		})
	}
}

// h2:3 has its old data, h2:4 is empty, and h3 is silent.
func TestTiupCheckNamesWhatItTakesForLost(t *testing.T) {
	fixtures.Long(t)
	p := newProd(t, "")
	p.empty("/store3")
	p.ofTiup("meta.yaml", "\n  - {host: h1, port: 6, data_dir: /scaled-in}")
	screen, _ := p.want(8, "check --quick", "(h2:4, no data)", "(h3:5), h1:6",
		"bring them back", "ONLY if they are permanently lost")
	repair := lastCommand(t, screen)
	if want := "recover --tiup prod --failed-stores h2:4,h3 --without h1:6 " +
		"--quick"; repair != want {
		t.Fatalf("%s, want %s", repair, want)
	}
	// No other command takes them for lost because of that.
	p.want(8, "recover -n", "add: --failed-stores h2:4,h3:5 --without h1:6")
	p.want(10, "recover -n --quick --failed-stores h2:4,h3", "add: --without h1:6")
	if screen, _ := p.want(0, "check --quick h1:1 h1:2"); strings.Contains(screen, "Next") {
		t.Errorf("a next step for the cluster, from two of its stores:\n%s", screen)
	}
	p.want(0, repair, "Done")
	p.want(0, "check --quick", "tikv-repair resume --tiup prod")
}

func TestTiupCheckWithoutPD(t *testing.T) {
	fixtures.Long(t)
	p := newProd(t, "")
	p.down = nil
	p.want(0, "check --quick", "nothing to repair: start the cluster")
	p.empty("/pd")
	// The new PD is made on the emptied member, so --without must not name it.
	p.want(10, "check --quick", "missing: h1:2379", "resume --tiup prod Result")
	p.down = []string{"h2", "h3"}
	screen, _ := p.want(8, "check --quick", "h2:3 (no answer)")
	p.want(0, lastCommand(t, screen), "Done")
}

// A reused disk still has the store of an earlier cluster.
func TestStoreOfAnotherClusterIsSetAside(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "v857-power3", fixtures.WithPD())}
	if _, err := vfs.Clone(fixtures.Mem(t, "single-levels"), w.mem, "/data", "/old"); err != nil {
		t.Fatal(err)
	}
	screen := w.run(1, "check --quick /pd /store0 /old /store1", "cluster-mix",
		"/old has a store of cluster", "!tikv-repair recover")
	if got := lastCommand(t, string(screen)); got != "check --quick /pd /store0 /store1" {
		t.Error(got)
	}
}

func TestTiupSetsAStoreOfAnotherClusterAside(t *testing.T) {
	p := newProd(t, "")
	p.down = nil
	p.empty("/store4")
	must(vfs.Clone(fixtures.Mem(t, "single-levels"), p.far, "/data", "/store4"))
	screen, _ := p.want(1, "check --quick", "h3:5 has a store of cluster")
	if got := lastCommand(t, screen); got != "check --tiup prod --without h3:5 --quick" {
		t.Error(got)
	}
	p.want(0, "check --without h3:5 --quick")
}
