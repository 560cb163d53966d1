package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The state of 30 stores fits on a screen, with one command for all.
func TestStatusOf30Stores(t *testing.T) {
	var all []*undo.DirStatus
	for id := uint64(1); id <= 30; id++ {
		b := &undo.Repair{RepairID: fmt.Sprint("mend-", id), State: "begun", Fenced: true,
			Error: strings.Repeat("a long reason, ", 9), Operations: make([]undo.Operation, 50)}
		all = append(all, &undo.DirStatus{Dir: fmt.Sprint("/my data/", id),
			Repairs: []*undo.Repair{b}, Journals: []undo.Journal{
				{RepairID: b.RepairID, Command: "mend", State: journal.Begun, Fenced: true}}})
	}
	all = append(all, &undo.DirStatus{Dir: "/pd", PD: true})
	state := undo.StateOf(all)
	text := statusDoc(all, state, recommend.AfterRepair(state), openSteps{}, nil).
		Text(term.Format{Width: 100, Terminal: true})
	contains(t, text, "\nNext\n  revert the repair:\n    tikv-repair undo ",
		"'/my data/1' ", " '/my data/30' /pd\n",
		"\nResult: the repair of 30 stores is unfinished. Do not start TiKV.\n")
	if strings.Count(text, "\n") > 40 {
		t.Errorf("more than 40 lines:\n%s", text)
	}
}

// No command builds on a cluster whose stores do not fit together, and each names the way out.
func TestMixedClusterRefuses(t *testing.T) {
	fixtures.Long(t)
	p := newProd(t, "http://127.0.0.1:1")
	refused := func(state, next string, more ...string) {
		t.Helper()
		p.want(0, "status", next, "Result: the repair of 2 stores is "+state)
		p.want(0, "status --json", `"state": "`+state+`"`,
			`"next": "tikv-repair `+strings.Fields(next)[1], `"advice": [ { "command": [`)
		p.want(1, "check --quick --without h2,h3", "is "+state+": do not start TiKV")
		for _, line := range append(more, "resume", "resume --dry-run", "discard", "discard h1:1",
			"clean", "clean h1:2379") {
			p.want(12, line, "is "+state, "the repair: tikv-repair "+strings.Fields(next)[1])
		}
		if p.ran() != "" {
			t.Fatalf("tiup has run: %s", p.ran())
		}
	}
	const repair = recoverProd
	p.want(0, repair)
	p.want(0, "status",
		"yourself. Bring the cluster back to service: tikv-repair resume --tiup prod ",
		"until TiKV starts: tikv-repair undo --tiup prod when",
		"Result: the repair of 2 stores is done.")

	p.want(0, "undo h1:1", "Next revert the repair: tikv-repair undo --tiup prod ")
	refused("partly undone", "tikv-repair undo --tiup prod Result", repair,
		"discard h1:2", "tombstone --regions 6 h1:2", "mend h1:1")
	p.want(0, "undo", "Result: the repair of 2 stores is undone.")
	p.want(16, "resume --without h2,h3", "is undone", "undo files: tikv-repair discard")

	p.want(0, "discard")
	p.want(0, repair+" --dry-run -o /plan.json")
	p.want(0, "apply --plan /plan.json --without h2,h3 h1:1")
	const finish = "recover --tiup prod --quick --failed-stores 1,5,9"
	refused("unfinished", "tikv-repair "+finish+" --force=living-store to revert the "+
		"repair instead, until TiKV starts: tikv-repair undo --tiup prod Result")
	p.want(12, repair+" --to-ts consistent", "the repair: tikv-repair recover --tiup prod",
		"--failed-stores 1,5,9 --force=living-store; to revert the repair instead, until TiKV "+
			"starts: tikv-repair undo --tiup prod")
	p.want(12, "tombstone --regions 6 h1:1", "tikv-repair undo --tiup prod")
	p.want(0, finish)
	p.want(0, "status", "Result: the repair of 2 stores is done.")
}

// status takes no lock, but sees that of another run.
func TestStatusSeesAnotherRun(t *testing.T) {
	dir := t.TempDir()
	lock := filepath.Join(dir, "db", "LOCK")
	if err := os.Mkdir(filepath.Dir(lock), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(lock, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	status := func(want string) {
		t.Helper()
		var out strings.Builder
		e := memEnv(nil, &out, &out)
		e.FS = fsys.NewOS()
		newApp(e).Run(t.Context(), []string{"status", dir})
		contains(t, out.String(), want)
	}
	held, err := fsys.NewOS().LockFile(lock, fsys.Fcntl, fsys.LockExclusive)
	if err != nil {
		t.Fatal(err)
	}
	status("Result: another tikv-repair process is working on " + dir)
	held.Close()
	status("Result: no repair was done here")
}

// The steps of an interrupted resume are for a repair that is no longer there.
func TestResumeDoesNotContinueAfterUndo(t *testing.T) {
	fixtures.Long(t)
	pd, dirs := playPD(t), lost3(t)
	pd.refuse = 2
	args := append([]string{"resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state")}, dirs...)
	if status, out := runApp(t, args...); status != 3 {
		t.Fatalf("status %d, %s", status, out)
	}
	if status, out := runApp(t, append([]string{"undo", "--yes"}, dirs...)...); status != 0 {
		t.Fatalf("undo: status %d, %s", status, out)
	}
	pd.writes, pd.refuse = nil, 0
	if status, out := runApp(t, args...); status != 16 || len(pd.writes) > 0 ||
		!strings.Contains(out, " is undone") {
		t.Errorf("status %d, %q, %s", status, pd.writes, out)
	}
}

// The undo files of PD do not have T, but belong to the same repair.
func TestStatusListsARewindOnce(t *testing.T) {
	const id, to = "reset-7", "2026-12-30T12:48:31.000Z"
	d := new(term.Doc)
	addRepairTable(d, []*undo.DirStatus{
		{Dir: "/pd", PD: true, Repairs: []*undo.Repair{{RepairID: id, State: "done"}}},
		{Dir: "/data", Repairs: []*undo.Repair{{RepairID: id, State: "done", ToTime: to}}}})
	if text := d.String(); strings.Count(text, id) != 1 || !strings.Contains(text, to) {
		t.Error(text)
	}
}
