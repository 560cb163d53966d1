package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// These tests are about the question whether the rows of a rewind are saved.

func (s *site) clone(t *testing.T) *site {
	return &site{T: t, mem: fixtures.Clone(t, s.mem), dirs: s.dirs, runs: s.runs, facts: s.facts}
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) replaceFile(name string, content []byte) {
	s.check(s.mem.RemoveAll(name))
	s.check(fsys.WriteFileSync(memfs.New(s.mem), name, content, ""))
}

var printedSaving = regexp.MustCompile("tikv-repair (deleted-rows [^;\n]*)")

// demandUnsaved demands that discard refuses, and that both it and status give a reason. It returns
// the command that the refusal prints, if any.
func (s *site) demandUnsaved(reason string, dirs ...string) (command string) {
	s.Helper()
	status, _ := s.run(0, "status", dirs...)
	_, said := s.run(1, "discard --yes", dirs...)
	for _, screen := range []string{status, said} {
		if !strings.Contains(strings.Join(strings.Fields(screen), " "), reason) {
			s.Errorf("%q is not in:\n%s", reason, screen)
		}
	}
	if !strings.Contains(said, "--force=rows-not-saved") {
		s.Error(said)
	}
	if found := printedSaving.FindStringSubmatch(said); found != nil {
		return found[1]
	}
	return ""
}

func TestDiscardLooksAtTheFile(t *testing.T) {
	edit := func(change func([]byte) []byte) func(*site, string) {
		return func(s *site, file string) { s.replaceFile(file, change(s.file(file))) }
	}
	mishaps := []struct {
		name, reason string
		strike       func(s *site, file string)
	}{
		{"moved", "not on this machine", func(s *site, f string) { s.check(s.mem.Rename(f, "/f")) }},
		{"emptied", "changed", edit(func([]byte) []byte { return nil })},
		{"cut", "changed", edit(func(b []byte) []byte { return b[:bytes.IndexByte(b, '\n')+1] })},
		{"edited", "changed", edit(func(b []byte) []byte { b[len(b)/2] ^= 1; return b })},
		{"a directory", "unreadable", func(s *site, f string) {
			s.check(s.mem.Remove(f))
			s.check(s.mem.MkdirAll(f, 0o700))
		}},
	}
	for _, isLater := range []bool{false, true} {
		saved, reset := smallRewind(t, "single-default")
		file := saved.runRewind(reset).DeletedRows.File
		want := saved.file(file)
		if isLater {
			saved.check(saved.mem.Remove(file))
			file = "/later.jsonl"
			saved.run(0, "deleted-rows -o "+file, saved.dirs...)
		}
		for _, m := range mishaps {
			t.Run(fmt.Sprint(m.name, "/later=", isLater), func(t *testing.T) {
				s := saved.clone(t)
				m.strike(s, file)
				command := s.demandUnsaved(file+" is "+m.reason, s.dirs...)
				s.clone(t).run(0, "discard --yes --force=rows-not-saved", s.dirs...)
				again := s.saveLater(0, strings.Fields(command)[1:]...).File
				if !bytes.Equal(s.file(again), want) {
					t.Error(again, "differs from the first file")
				}
				if status, _ := s.run(0, "status", s.dirs...); printedSaving.MatchString(status) {
					t.Error(status)
				}
				if _, said := s.run(0, "discard --yes", s.dirs...); !strings.Contains(said, again) {
					t.Error("discard does not name the file:", said)
				}
			})
		}
	}
}

// The refusal for one store prints the command for all. Their file then counts for each.
func TestDiscardOfOneStoreNamesAll(t *testing.T) {
	s := newSite(t, "v857-restored3")
	if !s.rewindAnyway("v857-restored3", nil) {
		t.Fatal("no rewind")
	}
	s.check(s.mem.Rename("/now.jsonl", "/moved.jsonl"))
	if got, want := s.demandUnsaved("/now.jsonl is not", s.dirs[1]),
		"deleted-rows "+strings.Join(s.dirs, " "); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	s.run(0, "deleted-rows -o /moved.jsonl", s.dirs...)
	for _, dir := range s.dirs {
		s.run(0, "discard --yes", dir)
	}
}

// The releases up to 0.10.0 have noted only the path of a file.
func TestFileWithoutChecksum(t *testing.T) {
	saved, reset := smallRewind(t, "single-default")
	repair := saved.runRewind(reset)
	content := saved.file(repair.DeletedRows.File)
	saved.check(saved.mem.Remove(repair.DeletedRows.File))
	note := path.Join(saved.dirs[0], "tikv-repair", repair.Plan.PlanID, "rows-saved.json")
	saved.replaceFile(note, []byte(`{"files":["/old.jsonl"]}`))
	_, rest, _ := bytes.Cut(content, []byte("\n"))
	doubted := regexp.MustCompile(`("lines":\d+).*`).
		ReplaceAll(content, []byte(`$1,"doubts":["other-stores"]}}`))
	for _, spoiled := range [][]byte{nil, rest, content[:len(content)-1], doubted} {
		s := saved.clone(t)
		s.replaceFile("/old.jsonl", spoiled)
		s.demandUnsaved("/old.jsonl is possibly incomplete", s.dirs...)
	}
	saved.replaceFile("/old.jsonl", content)
	saved.run(0, "discard --yes", saved.dirs...)
}

// The undo of a copy leaves the file valid, so the original can still be discarded.
func TestDiscardAfterUndoOfACopy(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	file := s.runRewind(reset).DeletedRows.File
	s.check(errorOf(vfs.Clone(s.mem, s.mem, s.dirs[0], "/copy")))
	if out, _ := s.run(0, "undo --yes", "/copy"); strings.Contains(out, file+" are restored") {
		t.Error(out)
	}
	if _, said := s.run(0, "discard --yes", s.dirs...); !strings.Contains(said, file) {
		t.Error(said)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// applyOnEachHost applies /plan.json to one store after the other, and releases them.
func (s *site) applyOnEachHost(flags string) (screens string) {
	for _, dir := range s.dirs {
		out, _ := s.run(0, "apply --yes --plan /plan.json "+flags, dir)
		screens += out
	}
	s.run(0, "release --yes --plan /plan.json"+strings.TrimPrefix(flags, declineRows), s.dirs...)
	return screens
}

const declineRows = "--deleted-rows none"

// gatherUndoFiles returns a machine that has only what the runbook's tar takes from each store.
func (s *site) gatherUndoFiles() *site {
	control := &site{T: s.T, mem: vfs.NewMem()}
	for _, dir := range s.dirs {
		copied := "/copies" + dir
		control.dirs = append(control.dirs, copied)
		s.check(control.mem.MkdirAll(copied+"/db", 0o700))
		for _, name := range []string{"/db/CURRENT", "/tikv-repair", "/file.dict", "/key.dict"} {
			s.check(errorOf(vfs.Clone(s.mem, control.mem, dir+name, copied+name,
				vfs.CloneSkip(func(p string) bool { return path.Base(p) == "files" }))))
		}
	}
	return control
}

// The file of one host is incomplete: a lock has its primary key on another one. The copies of all
// undo files give the file that one machine with all stores writes, also after a large rewind.
func TestFleetSavesAllRows(t *testing.T) {
	planned := newSite(t, "bank-lost3-both-lag-6")
	planned.fleetPlan("--to-ts consistent")
	direct := planned.clone(t)
	direct.runRewind("recover --pd /pd --to-ts consistent --deleted-rows /all.jsonl" +
		direct.failed())
	for size, caps := range map[string]int{"small": 0, "large": 1} {
		t.Run(size, func(t *testing.T) {
			defer limits.Shrink(caps)()
			s := planned.clone(t)
			s.applyOnEachHost("")
			for _, dir := range s.dirs {
				s.run(2, "deleted-rows -o "+dir+".jsonl", dir)
				s.demandUnsaved(dir+".jsonl is incomplete", dir)
			}
			control := s.gatherUndoFiles()
			control.replaceFile("/all.jsonl", direct.file("/all.jsonl"))
			control.demandSameFile(control.saveLater(0, control.dirs...).File, "/all.jsonl")
			s.run(0, "discard --yes --force=rows-not-saved", s.dirs[0])
		})
	}
}

func TestEncryptedFleetSavesItsRows(t *testing.T) {
	const key = " --master-key-file=/master.key"
	s, reset := smallRewind(t, "single-encrypted")
	direct := s.clone(t)
	direct.run(0, reset+" --yes --deleted-rows /all.jsonl"+key, s.dirs...)
	s.run(0, strings.Replace(reset, "reset", "recover", 1)+" -n -o /plan.json"+key, s.dirs...)
	defer limits.Shrink(1)() // the rewind is large
	s.applyOnEachHost(key)
	control := s.gatherUndoFiles()
	control.replaceFile("/master.key", s.file("/master.key"))
	control.replaceFile("/all.jsonl", direct.file("/all.jsonl"))
	control.run(0, "deleted-rows -o /later.jsonl"+key, control.dirs...)
	control.demandSameFile("/later.jsonl", "/all.jsonl")
}

func TestFleetDeclinesTheRows(t *testing.T) {
	for _, declines := range []string{"plan", "apply", "apply of all"} {
		t.Run(declines, func(t *testing.T) {
			s := newSite(t, "bank-lost3-both-lag-6")
			var screens string
			switch declines {
			case "plan":
				s.fleetPlan("--to-ts consistent " + declineRows)
				screens = s.applyOnEachHost("")
			case "apply":
				s.fleetPlan("--to-ts consistent")
				s.run(16, "apply --yes --plan /plan.json --deleted-rows /rows.jsonl", s.dirs[0])
				screens = s.applyOnEachHost(declineRows)
			default:
				s.run(0, "recover --pd /pd --to-ts consistent -n -o /plan.json"+s.failed(),
					s.dirs...)
				screens, _ = s.run(0, "apply --yes --plan /plan.json "+declineRows, s.dirs...)
				s.run(0, "release --yes --plan /plan.json", s.dirs...)
			}
			status, _ := s.run(0, "status", s.dirs...)
			if printedSaving.MatchString(screens + status) {
				t.Error(screens, status)
			}
			for _, dir := range s.dirs {
				s.run(0, "discard --yes", dir)
			}
		})
	}
}

func TestRawEntriesAreNotSaved(t *testing.T) {
	const reset = "reset --to-ts 470611158540222464 --safe-point 0 --force=raw-data --yes "
	const entries = "1200 deleted RawKV entries"
	s := newSite(t, "raw-v2")
	declined := s.clone(t)
	if out, _ := s.run(0, reset, s.dirs...); !strings.Contains(out, "RawKV entries are not saved") {
		t.Error(out)
	}
	for range 2 {
		if command := s.demandUnsaved(entries, s.dirs...); command != "" {
			t.Error("this command saves nothing:", command)
		}
		if _, said := s.run(2, "deleted-rows", s.dirs...); !strings.Contains(said, entries) {
			t.Error(said)
		}
	}
	s.run(0, "discard --yes --force=rows-not-saved", s.dirs...)
	declined.run(0, reset+declineRows, s.dirs...)
	declined.run(0, "discard --yes", s.dirs...)
}

// A rewind whose file is incomplete does not keep an older one from being saved.
func TestIncompleteFileBlocksNoOtherRewind(t *testing.T) {
	s := newSite(t, "single-default")
	facts := fixtures.Facts(t, "single-default")
	var ids []string
	for _, to := range []uint64{facts.T2, facts.T1} {
		r := s.runRewind(fmt.Sprint("reset --safe-point 1 --force=most-rows-lost --to-ts ", to))
		s.check(s.mem.Remove(r.DeletedRows.File))
		ids = append(ids, r.Plan.PlanID)
		s.check(many.Start(memfs.New(s.mem), s.dirs[0])) // so the next rewind undoes nothing
	}
	s.check(s.mem.RemoveAll(path.Join(s.dirs[0], "tikv-repair", ids[1], "deleted-rows")))
	got := []string{s.saveLater(2, s.dirs...).RepairID, s.saveLater(0, s.dirs...).RepairID}
	slices.Reverse(ids)
	if !slices.Equal(got, ids) {
		t.Errorf("%v, want %v", got, ids)
	}
	out, _ := s.run(0, "status --json", s.dirs...)
	var status map[string][]struct {
		Unsaved bool `json:"deleted_rows_unsaved"`
	}
	s.check(json.Unmarshal([]byte(out), &status))
	if all := status[s.dirs[0]]; len(all) != 2 || all[0].Unsaved || !all[1].Unsaved {
		t.Errorf("%+v", all)
	}
}
