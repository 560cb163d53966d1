package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// controlHost is a user's cache, and a working directory. Its test must not be parallel.
type controlHost struct {
	t           *testing.T
	cache, work string
}

func newControlHost(t *testing.T) controlHost {
	return controlHost{t, t.TempDir(), t.TempDir()}
}

// run runs a command in the working directory.
func (c controlHost) run(status int, line string, dirs ...string) string {
	c.t.Helper()
	sources := must(os.Getwd())
	c.t.Chdir(c.work)
	defer c.t.Chdir(sources) // playPD reads testdata
	var out strings.Builder
	a := quietApp(c.t, &out, &out)
	a.CacheDir = c.cache
	if got := a.Run(c.t.Context(), append(strings.Fields(line), dirs...)); got != status {
		c.t.Fatalf("%s: status %d\n%s", line, got, &out)
	}
	return out.String()
}

func (c controlHost) wantFiles(inCache, inWork int) {
	c.t.Helper()
	for dir, want := range map[string]int{c.cache: inCache, c.work: inWork} {
		if got := must(filepath.Glob(filepath.Join(dir, "resume-*"))); len(got) != want {
			c.t.Errorf("%s has %q, want %d files", dir, got, want)
		}
	}
}

// The copy has the cluster id of production, and may even have the id of its repair.
func TestAbandonedTrialDoesNotBlockProduction(t *testing.T) {
	fixtures.Long(t)
	for _, isCopiedAfterRepair := range []bool{false, true} {
		c := newControlHost(t)
		pd, stores := lost3LastRunOn(t, "127.0.0.1")
		const recover = "recover --yes --quick --failed-stores=1,5,9"
		if isCopiedAfterRepair {
			c.run(0, recover+" --pd "+pd, stores...)
		}
		var copies []string
		for _, dir := range stores {
			copies = append(copies, filepath.Join(t.TempDir(), "store"))
			if err := os.CopyFS(copies[len(copies)-1], os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
		}
		if !isCopiedAfterRepair {
			c.run(0, recover, copies...)
			c.run(0, recover+" --pd "+pd, stores...)
		}
		trial, production := playPD(t), playPD(t)
		trial.refuse = 1
		contains(t, c.run(3, "resume --yes --pd-url "+trial.URL, copies...), "MOVED")

		if out := c.run(0, "status", stores...); strings.Contains(out, "unfinished") {
			t.Error(out)
		}
		c.run(0, "resume --yes --pd-url "+production.URL, stores...)
		if !slices.Equal(production.writes, resumeWrites) {
			t.Errorf("production has got %q", production.writes)
		}
		contains(t, c.run(0, "status", copies...), "resume is unfinished", trial.URL)
		c.wantFiles(2, 0)
	}
}

// Release 0.10 has kept its state twice. The copy in the cache may be missing.
func TestResumeTakesOverTheFilesOfARelease(t *testing.T) {
	dirs := lost3(t)
	id := filepath.Base(must(filepath.Glob(filepath.Join(dirs[0], "tikv-repair", "recover-*")))[0])
	for _, moment := range []string{"before", "after"} {
		for _, hasCopy := range []bool{true, false} {
			c, pd := newControlHost(t), playPD(t)
			own := filepath.Join(c.work, "resume-"+lost3Cluster+".json")
			releasedState(t, "../../tests/promise/a68439c/resume-"+moment+"-tikv.json", dirs[0],
				own)
			state := []byte(strings.NewReplacer("http://pd:2379", pd.URL, `"/data/`,
				`"`+filepath.Dir(dirs[0])+"/").Replace(string(must(os.ReadFile(own)))))
			writeFile(t, own, state)
			if hasCopy {
				writeFile(t, filepath.Join(c.cache, "resume-"+id+".json"), state)
				contains(t, c.run(0, "status", dirs...), "resume is unfinished")
			}
			contains(t, c.run(0, "resume --yes --pd-url "+pd.URL, dirs...), "continuing from")
			if last := len(pd.writes) - 1; pd.writes[last] != resumeWrites[len(resumeWrites)-1] {
				t.Errorf("PD has not got its old settings: %q", pd.writes)
			}
			c.wantFiles(1, 0)
		}
	}
}

func TestStateOutsideTheCache(t *testing.T) {
	dirs := lost3(t)
	interruptAndFinish := func(c controlHost, flag string, between func(out string)) {
		pd := playPD(t)
		pd.refuse = 5
		between(c.run(3, "resume --yes --pd-url "+pd.URL+flag, dirs...))
		pd.tikvStopped()
		contains(t, c.run(0, "resume --yes --pd-url "+pd.URL, dirs...), "continuing from")
	}
	c := newControlHost(t)
	writeFile(t, filepath.Join(c.cache, "file"), nil)
	c.cache = filepath.Join(c.cache, "file", "unwritable")
	interruptAndFinish(c, "", func(out string) {
		inOrder(t, out, "warning", "again, in this directory", "settings of PD are in resume-")
	})
	c.wantFiles(0, 1)

	c = newControlHost(t)
	file := filepath.Join(t.TempDir(), "state")
	interruptAndFinish(c, " --state "+file, func(string) {
		contains(t, c.run(0, "status", dirs...), "resume is unfinished")
	})
	contains(t, string(must(os.ReadFile(file))), `"finished"`)
}
