package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// terminal runs a command on a terminal of 100 columns, and returns all that the operator sees.
func terminal(t *testing.T, mem *vfs.MemFS, status int, line string, dirs ...string) string {
	t.Helper()
	var out bytes.Buffer
	env := memEnv(mem, &out, &out)
	env.OutColumns = func() int { return 100 }
	args := slices.Concat(strings.Fields(line), []string{"--progress=none", "--threads=2"}, dirs)
	if got := newApp(env).Run(t.Context(), args); got != status {
		t.Fatalf("%s: exit status %d, want %d\n%s", line, got, status, &out)
	}
	return out.String()
}

var secondsTaken = regexp.MustCompile(`\b[\d.]+ s\b`)

// oneScreen compares a screen with testdata/screens, which UPDATE_SCRIPTS=1 renews.
func oneScreen(t *testing.T, name, got string) {
	t.Helper()
	if n := strings.Count(got, "\n"); n > term.Lines {
		t.Errorf("%s has %d lines:\n%s", name, n, got)
	}
	got = secondsTaken.ReplaceAllString(got, "1 s")
	file := filepath.Join("testdata", "screens", name+".txt")
	if os.Getenv("UPDATE_SCRIPTS") != "" {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if diff := cmp.Diff(string(want), got); err != nil || diff != "" {
		t.Errorf("%s: %v\n%s", file, err, diff)
	}
}

func TestScreensOfOneStore(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "single-default")
	at := fixtures.Facts(t, "single-default").T3
	oneScreen(t, "reset-1", terminal(t, mem, 0, fmt.Sprint("reset -n --safe-point 0 --to-ts ", at),
		"/data"))
	hurt(t, mem, "/data/db/000004.log", func(b []byte) []byte {
		b[700_000] ^= 1
		return b
	})
	oneScreen(t, "recover-1", terminal(t, mem, 0, "recover -n", "/data"))
}

func TestScreensOfThreeStores(t *testing.T) {
	t.Parallel()
	dirs := []string{"/store0", "/store1", "/store2"}
	mem := fixtures.Mem(t, "v857-restored3")
	const reset = "reset --to-ts 471206526023106561"
	refused := terminal(t, mem, 1, reset+" -n", dirs...)
	oneScreen(t, "reset-3", refused)
	if !strings.HasSuffix(refused, " --pd PD-DIR --force=most-rows-lost\n") {
		t.Errorf("the last line lacks a flag:\n%s", refused)
	}

	mem = fixtures.Mem(t, "v857-power3-nosst")
	shown := terminal(t, mem, 0, "recover -n", dirs...)
	oneScreen(t, "recover-3", shown)
	// plan has no stores to ask, and another last line.
	for _, dir := range dirs {
		terminal(t, mem, 0, "collect -o "+dir+".report", dir)
	}
	changes := regexp.MustCompile(`(?sm)^Recover 3 stores\n|\nChanges\n.*?\n\n|\nPlan: [^\n]*`)
	files := withAnswers(t, mem, "/store0.report /store1.report /store2.report", dirs...)
	planned := terminal(t, mem, 0, "plan --verbose "+files)
	shown = terminal(t, mem, 0, "recover -n --verbose", dirs...)
	shown = strings.Replace(shown, ", about 1 s", "", 1) // plan has read no store, and has no speed
	got, want := changes.FindAllString(planned, -1), changes.FindAllString(shown, -1)
	if len(got) != 3 || !slices.Equal(got, want) {
		t.Errorf("plan shows\n%s\nrecover shows\n%s", planned, shown)
	}
}

// withAnswers lets the stores answer all questions of the plan of some reports. It returns the
// reports, followed by the files with the answers.
func withAnswers(t *testing.T, mem *vfs.MemFS, reports string, dirs ...string) string {
	t.Helper()
	for round := range 12 {
		planFile := fmt.Sprintf("/plan.%d", round)
		planned := read(t, mem, "plan -o "+planFile+" "+reports)
		if !strings.Contains(planned.out+planned.talk, "collect --answer") {
			return reports
		}
		for _, dir := range dirs {
			answers := fmt.Sprintf("%s.answers.%d", dir, round)
			terminal(t, mem, 0, "collect --answer "+planFile+" -o "+answers, dir)
			reports += " " + answers
		}
	}
	t.Fatal("the questions do not end")
	return ""
}

func TestScreensOfThirtyStores(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	mem := fixtures.Mem(t, "multi3-lost2")
	var dirs []string
	for i := range 30 {
		dirs = append(dirs, fmt.Sprintf("/s%d", i+1))
		if _, err := vfs.Clone(mem, mem, "/store0", dirs[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := many.Spread(fixtures.Disk(mem), dirs); err != nil {
		t.Fatal(err)
	}
	const at uint64 = 470610559129878531
	reset := terminal(t, mem, 0, fmt.Sprint("reset -n --safe-point ", at-360_000<<18, " --to-ts ",
		at), dirs...)
	oneScreen(t, "reset-30", reset)
	keys := fixtures.ExpectAt(t, "multi3-lost2", at)
	indexEntries := regexp.MustCompile(`(?m)^74[0-9A-F]{16}5F69`).FindAll(keys, -1) // t<id>_i
	rows := bytes.Count(keys, []byte("\n")) - len(indexEntries)
	if !strings.Contains(reset, fmt.Sprintf("The cluster will have %d rows,", rows)) {
		t.Errorf("the live cluster had %d rows", rows)
	}

	// Five stores are lost, and six have lost a file.
	for _, dir := range dirs[12:18] {
		hurt(t, mem, dir+"/db/CURRENT", nil)
	}
	left := slices.Concat(dirs[3:4], dirs[6:])
	refused := terminal(t, mem, 1, "recover", left...)
	oneScreen(t, "recover-30-refused", refused)
	// The flags of the last line are all that is needed.
	flags := refused[strings.LastIndex(refused, " with ")+len(" with "):]
	both := terminal(t, mem, 0, "recover -y "+flags, left...)
	asked := planLine.FindStringIndex(both)[1]
	shown, end := both[:asked], both[asked:]
	oneScreen(t, "recover-30", shown)
	oneScreen(t, "recover-30-done", end)
	_, undo, _ := strings.Cut(end, "tikv-repair undo")
	undo, _, _ = strings.Cut(undo, "\n")
	terminal(t, mem, 0, "undo -y"+undo)
	for _, dir := range dirs[12:18] {
		if _, err := mem.Stat(dir + "/db/CURRENT"); err == nil {
			t.Errorf("undo%s has left the repair of %s", undo, dir)
		}
	}
}

// An SST without a footer loses no record. The screen still says why the store changes.
func TestScreensNameHealedDamage(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "v857-levels")
	hurt(t, mem, "/data/db/000217.sst", func(b []byte) []byte {
		b[len(b)-3] ^= 1
		return b
	})
	for _, command := range []string{"recover -n", "mend -n"} {
		if got := terminal(t, mem, 0, command, "/data"); !strings.Contains(got,
			"~ /data/db/000217.sst: the SST is damaged, but none of its records is lost") {
			t.Errorf("%s:\n%s", command, got)
		}
	}
}
