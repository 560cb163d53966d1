package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// carried is a cluster whose operator carries files from machine to machine.
type carried struct {
	*testing.T
	mem  *vfs.MemFS
	dirs []string
}

func newCarried(t *testing.T, fixture string, dirs ...string) carried {
	return carried{t, fixtures.Mem(t, fixture, fixtures.WithPD()), dirs}
}

func (s carried) attempt(line string) (int, string) {
	var out strings.Builder
	return newApp(memEnv(s.mem, &out, &out)).Run(s.Context(), strings.Fields(line)), out.String()
}

func (s carried) run(want int, line string) string {
	s.Helper()
	status, out := s.attempt(line)
	if status != want {
		s.Fatalf("%s: status %d, want %d\n%s", line, status, want, out)
	}
	return out
}

func (s carried) all() string { return " " + strings.Join(s.dirs, " ") }

// plan collects, plans and answers until no question is left, or plan refuses.
func (s carried) plan(toTS, flags string) (status int, out string) {
	s.Helper()
	s.run(0, "collect --pd /pd -o /pd.report")
	files, ask := []string{"/pd.report"}, toTS
	for round := range 8 {
		for _, dir := range s.dirs {
			files = append(files, fmt.Sprint(dir, ".", round))
			s.run(0, fmt.Sprint("collect ", ask, " ", dir, " -o ", files[len(files)-1]))
		}
		slices.Reverse(files) // the order must not matter
		status, out = s.attempt(fmt.Sprint("plan -o /plan ", toTS, " ", flags, " ",
			strings.Join(files, " ")))
		if status != 0 {
			return status, out
		}
		p, err := agent.ReadPlan(memfs.New(s.mem), "/plan")
		if err != nil {
			s.Fatal(err)
		}
		ask = "--answer /plan"
		if len(p.AllQuestions()) == 0 {
			return 0, out
		}
	}
	s.Fatal("the questions do not end")
	return
}

// apply plans and applies, and returns the last preview and the names of the results.
func (s carried) apply(toTS, flags string) (preview, results string) {
	s.Helper()
	status, preview := s.plan(toTS, flags)
	if status != 0 {
		s.Fatalf("plan: status %d\n%s", status, preview)
	}
	for _, dir := range s.dirs {
		s.run(0, "apply -y --plan /plan -o "+dir+".result "+dir)
		results += " " + dir + ".result"
	}
	return preview, results
}

var lossStatement = regexp.MustCompile(`(?s)Data loss.*?\nTransactions: [^\n]*`)

func (s carried) sameLoss(local, planned string) {
	s.Helper()
	// plan calls the same figures estimates, and saves no rows. Only it gets --force.
	differences := regexp.MustCompile(`about |The deleted rows .*|To save them .*|accepted .*`)
	words := func(screen string) []string {
		return strings.Fields(differences.ReplaceAllString(lossStatement.FindString(screen), ""))
	}
	if want := words(local); len(want) == 0 || !slices.Equal(words(planned), want) {
		s.Errorf("one command:\n%s\nplan:\n%s", local, planned)
	}
}

func TestPlanPreviewsRewind(t *testing.T) {
	fixtures.Long(t)
	const toTS = "--verbose --to-ts 471206527097896961" // a full screen would shorten the loss
	s := newCarried(t, "v857-restored3", "/store0", "/store1", "/store2")
	local := s.run(1, "reset -n --pd /pd "+toTS+s.all())
	status, out := s.plan(toTS, "")
	if status != 1 || !strings.Contains(out, "most-rows-lost") {
		t.Fatalf("status %d\n%s", status, out)
	}
	out, results := s.apply(toTS, "--force=most-rows-lost")
	s.sameLoss(local, out)
	out = s.run(0, "release -y --json --plan /plan /store1"+results)
	if !strings.Contains(out, "regions_compared") || strings.Contains(out, "not_compared") {
		t.Error(out)
	}
}

func TestReleaseComparesReplicas(t *testing.T) {
	fixtures.Long(t)
	s := newCarried(t, "multi5-lost3", "/store0", "/store1", "/store2", "/store3", "/store4")
	shop.ChangeRow(t, memfs.New(s.mem), "/store3")
	_, results := s.apply("--to-ts 470610641898176515", "--force=most-rows-lost")
	for _, args := range []string{"/store0" + results, s.all()} {
		if out := s.run(3, "release -y --plan /plan "+args); !strings.Contains(out,
			"replicas-agree") {
			t.Error(out)
		}
	}
}

func TestStepsGiveLostRecordsBack(t *testing.T) {
	fixtures.Long(t)
	const log = "/store1/db/000004.log" // it begins with the identity
	for _, c := range []struct{ dirs, flags string }{
		{"/store0 /store1", "--failed-stores 1,5,9 --force=wal-damage"},
		{"/store1", "--failed-stores 1,4,5,9 --force=wal-damage,empty-region"},
	} {
		var sites [2]carried
		for i := range sites {
			sites[i] = newCarried(t, "multi5-lost3", strings.Fields(c.dirs)...)
			fs := memfs.New(sites[i].mem)
			b, err := fsys.ReadFile(fs, log, fsys.LargeFile)
			if err == nil {
				clear(b[:4096])
				err = fsys.WriteFileSync(fs, log, b, "")
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		one, steps := sites[0], sites[1]
		local := one.run(0, "recover -y --pd /pd "+c.flags+one.all())
		out, _ := steps.apply("", c.flags)
		steps.sameLoss(local, out)
		p, err := agent.ReadPlan(memfs.New(steps.mem), "/plan")
		if err != nil || len(p.Recalls) != 1 || len(p.Recalls[0].Regions) == 0 {
			t.Errorf("the plan gives no records back: %v", err)
		}
		steps.run(0, "release -y --plan /plan"+steps.all())
		for _, dir := range one.dirs {
			for _, look := range []string{"scan -q --cf write ", "region -q "} {
				if want, got := one.run(0, look+dir), steps.run(0, look+dir); got != want {
					t.Errorf("%s%s:\n%s\nwant\n%s", look, dir, got, want)
				}
			}
		}
	}
}

func TestStepsTakeMinResolvedTSFromReport(t *testing.T) {
	fixtures.Long(t)
	s := newCarried(t, "multi3-dr-autosync", "/store2")
	s.run(0, "collect --pd /pd -o /pd.report")
	s.run(0, "collect --to-ts min-resolved-ts /store2 -o /r")
	s.run(16, "plan --to-ts min-resolved-ts /r")
	const lost = "1,3"
	local := s.run(0, "recover -n --pd /pd --to-ts min-resolved-ts /store2 --failed-stores "+lost)
	out, _ := s.apply("--to-ts min-resolved-ts", "--failed-stores "+lost)
	s.sameLoss(local, out)
	if out := s.run(0, "release -y --plan /plan /store2"); !strings.Contains(out, "resume") {
		t.Errorf("the last steps are missing:\n%s", out)
	}
}
