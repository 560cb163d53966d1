package undo_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/repairs/status"
)

// status names the true next step in every state of a journal, and never a start that a
// panic_mark_file would stop.
func TestStatusNext(t *testing.T) {
	const (
		none    = ""
		ours    = "tikv-repair plan: p\n"
		others  = "tikv-repair plan: q\n"
		foreign = "\x00"
	)
	reset, byHand := journal.Journal{Command: "reset"}, journal.Journal{Command: "cut-tail"}
	pd := journal.Journal{Command: clean.Command, Unfenced: true}
	started := journal.Journal{Command: "reset", Switches: []journal.Switch{
		{Path: "CURRENT", Old: "1", New: "2"}}}
	const (
		again = "tikv-repair reset --to-ts 7 /data; "
		check = "tikv-repair check /data; "
		drop  = "tikv-repair discard --plan-id p /data; "
		undo  = "tikv-repair undo /data"
	)
	for _, c := range []struct {
		name  string
		j     journal.Journal
		state journal.State
		mark  string
		next  string // how it begins
		undo  bool   // it names undo
	}{
		{"no journal", reset, "", none, drop, false},
		{"killed before the fence", reset, journal.Begun, none, undo, true},
		{"killed while it staged", reset, journal.Begun, ours, again, true},
		{"killed before it published", reset, journal.Staged, ours, again, true},
		{"killed before it verified", reset, journal.Published, ours, again, true},
		{"killed before the fence went", reset, journal.Done, ours, again, true},
		{"done", reset, journal.Done, none, "tikv-repair resume ", true},
		{"by hand, done", byHand, journal.Done, none, check + "find out whether you can start TiKV",
			true},
		{"done; TiKV has marked it", reset, journal.Done, foreign, check + "TiKV does not", false},
		{"done; another one in progress", reset, journal.Done, others, check, false},
		{"done; TiKV has been started", started, journal.Done, none, drop, false},
		{"undo killed", reset, journal.Undoing, ours, undo, true},
		{"undo killed before it verified", reset, journal.Undone, ours, undo, true},
		{"undone", reset, journal.Undone, none, check, false},
		{"undone; TiKV's own mark is back", reset, journal.Undone, foreign, check, false},
		{"discard killed", reset, journal.Discarding, none, drop, false},
		{"by hand, killed", byHand, journal.Begun, ours,
			undo + "; revert the repair; or finish it: repeat the interrupted cut-tail", true},
		{"PD, done", pd, journal.Done, none, check + "find out whether you can start PD", true},
		{"PD, undone", pd, journal.Undone, none, check, false},
	} {
		fs := memfs.New(vfs.NewMem())
		write := func(path, text string) {
			t.Helper()
			if err := fs.MkdirAll(fs.PathDir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := fsys.WriteFileSync(fs, path, []byte(text), ""); err != nil {
				t.Fatal(err)
			}
		}
		write("/data/CURRENT", "3")
		write("/data/tikv-repair/p/plan.json", `{"verb": "reset", "to_ts": "7"}`)
		if c.state != "" {
			c.j.Format, c.j.PlanID, c.j.State = 1, "p", c.state
			text, err := json.Marshal(&c.j)
			if err != nil {
				t.Fatal(err)
			}
			write("/data/tikv-repair/p/journal.json", string(text))
		}
		if c.j.Unfenced {
			write("/data/member/wal/0.wal", "")
		}
		if c.mark != none {
			write("/data/"+engine.PanicMark, strings.TrimPrefix(c.mark, foreign))
		}
		next := status.Next(fs, "/data")
		if !strings.HasPrefix(next, c.next) || strings.Contains(next, undo) != c.undo {
			t.Errorf("%s: next: %s", c.name, next)
		}
		if c.mark != none && strings.Contains(next, "start TiKV") {
			t.Errorf("%s: the server does not start; next: %s", c.name, next)
		}
	}
}
