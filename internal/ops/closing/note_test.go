package closing

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func saveNote(t *testing.T, notes Notes, s Subject, url string, commands ...string) {
	t.Helper()
	n := Note{ClusterID: 7, Subject: s, URL: url}
	for _, command := range commands {
		n.Steps = append(n.Steps, restart.Step{Nodes: []string{"h"}, Commands: []string{command}})
	}
	if err := notes.Save(n, nil); err != nil {
		t.Fatal(err)
	}
}

func wantNoted(t *testing.T, notes Notes, s Subject, want string) {
	t.Helper()
	var got []string
	for _, n := range notes.Find(s) {
		for _, step := range n.Steps {
			got = append(got, step.Commands...)
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%+v has %q, want %q", s, got, want)
	}
}

// A restored copy has the cluster id and the repairs of its original.
func TestEachDeploymentHasItsNote(t *testing.T) {
	for _, names := range [][2]string{{"prod", "copy"}, {"prod", ""}, {"", "copy"}, {"", ""}} {
		for _, copySteps := range [][]string{nil, {"trial"}} {
			notes := Notes{FS: memfs.New(vfs.NewMem()), Dir: "/cache"}
			prod := Subject{Deployment: names[0], RepairID: "r", Dirs: []string{"a:/data"}}
			trial := Subject{Deployment: names[1], RepairID: "r", Dirs: []string{"b:/data"}}
			saveNote(t, notes, prod, "a:2379", "first")
			saveNote(t, notes, trial, "b:2379", copySteps...)
			saveNote(t, notes, prod, "a:2379", "second")
			wantNoted(t, notes, prod, "second first")
			wantNoted(t, notes, trial, strings.Join(copySteps, " "))
		}
	}
}

func TestNoteOfAnEarlierRelease(t *testing.T) {
	notes := Notes{FS: memfs.New(vfs.NewMem()), Dir: "/"}
	const old = `{"cluster_id":7,"deployment":"prod","repair_id":"r","dirs":["a:/data"],` +
		`"pd_url":"a:2379","steps":[{"nodes":["h"],"commands":["old"]}]}`
	if err := fsys.WriteFileSync(notes.FS, "/closing-7.json", []byte(old), ""); err != nil {
		t.Fatal(err)
	}
	prod := Subject{Deployment: "prod"}
	wantNoted(t, notes, Subject{RepairID: "r", Dirs: []string{"other-name:/data"}}, "old")
	saveNote(t, notes, Subject{Deployment: "copy", RepairID: "r"}, "b:2379", "trial")
	wantNoted(t, notes, prod, "old")
	saveNote(t, notes, prod, "a:2379", "new")
	wantNoted(t, notes, prod, "new old")
}

func TestLaterRepairKeepsUnseenStepsUntilDiscard(t *testing.T) {
	for want, undiscarded := range map[string][]string{
		"back up, re-enter 2, re-enter 1": {"1", "2"},
		"back up, re-enter 2":             {"2"},
		"":                                nil,
	} {
		notes := Notes{FS: memfs.New(vfs.NewMem()), Dir: "/cache", Undiscarded: undiscarded}
		for _, id := range []string{"1", "2"} {
			err := notes.Save(Note{ClusterID: 1, Subject: Subject{Deployment: "prod", RepairID: id},
				Steps: []restart.Step{{What: "save", SavesRows: true}, {What: "back up"},
					{What: "re-enter " + id}, {What: "discard", Discards: true}}}, nil)
			if err != nil {
				t.Fatal(err)
			}
		}
		open, err := notes.FindOpen(t.Context(), notes.Find(Subject{Deployment: "prod"})[0],
			onlyPD{}, nil)
		var got []string
		for _, s := range open.Steps {
			got = append(got, s.What)
		}
		if err != nil || strings.Join(got, ", ") != want {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
}
