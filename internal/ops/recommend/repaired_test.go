package recommend

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// journals returns the directories /1, /2, /3 and /pd, of which dirs describes each in a word:
// "-" is not given, "?" not reached, "." without a repair. Else the word lists journals, the oldest
// first, divided by "+". A journal is [ID:]STATE, then "!" if fenced, and "~" if changed since. The
// default id is that of a plan for all three stores, which leaves store 3 idle.
func journals(dirs string, change func(*undo.Journal)) (all []*undo.DirStatus) {
	names := []string{"/1", "/2", "/3", "/pd"}
	for i, word := range strings.Fields(dirs) {
		d := &undo.DirStatus{Dir: names[i], PD: i == 3}
		if word == "-" {
			continue
		}
		all = append(all, d)
		if word == "?" {
			d.Err = errors.New("unreachable")
		}
		for one := range strings.FieldsFuncSeq(word, func(r rune) bool {
			return strings.ContainsRune("+?.", r)
		}) {
			id, state, own := strings.Cut(one, ":")
			if !own {
				id, state = "recover-1", one
			}
			j := undo.Journal{RepairID: id, State: journal.State(strings.TrimRight(state, "!~")),
				Fenced: strings.Contains(state, "!"), Changed: strings.Contains(state, "~")}
			j.Command, _, _ = strings.Cut(id, "-")
			if d.PD {
				j.Command = "clean"
			} else {
				j.StoreID = uint64(i + 1)
				if !own {
					j.Idle, j.Places, j.PDs = i == 2, names, names[3:]
					j.Plan = &undo.Decisions{Stores: []uint64{1, 2, 3}, Changes: []uint64{1, 2},
						Failed: []uint64{7, 8}, PDURL: "http://pd:1"}
				}
			}
			if change != nil && j.Plan != nil {
				change(&j)
			}
			d.Journals = append(d.Journals, j)
		}
	}
	return all
}

func TestStateOf(t *testing.T) {
	const (
		all     = " /1 /2 /3 /pd"
		check   = "check" + all
		finish  = "recover --failed-stores 7,8 --pd /pd /1 /2 /3"
		revert  = "undo" + all
		undoID  = "undo --plan-id recover-1" + all
		resume  = "resume --pd-url http://pd:1 /1 /2 /3"
		discard = "discard --plan-id recover-1" + all
	)
	moved := func(j *undo.Journal) { j.Places = []string{"/a", "/b", "/c"} }
	applied := func(j *undo.Journal) { j.RepairID, j.Command, j.Places = "plan-1", "apply", nil }
	const file = " --plan /1/tikv-repair/plan-1/plan.json "
	for _, c := range []struct {
		name, dirs string
		change     func(*undo.Journal)
		phase      undo.Phase
		next       string
		notGiven   string
	}{
		{"nothing", ". . . .", nil, undo.Untouched, "check" + all, ""},
		{"killed before the first fence", "begun . . .", nil, undo.Untouched, revert, ""},
		{"one fence", "begun! . . .", nil, undo.Unfinished, finish, ""},
		{"one store is written", "done! staged! begun! .", nil, undo.Unfinished, finish, ""},
		{"one fence is left", "done done! done done", nil, undo.Unfinished, finish, ""},
		{"a free store has run", "done~ done! done done", nil, undo.Unfinished, finish, ""},
		{"fences deleted by hand", "done published done .", nil, undo.Unfinished, revert, ""},
		{"a store is silent", "done! ? done! .", nil, undo.Unfinished, finish, ""},
		{"the others are recorded", "done! - - -", nil, undo.Unfinished, finish, "stores 2, 3"},
		{"a copy", "done! - - -", moved, undo.Unfinished, "undo /1", "stores 2, 3"},
		{"PD is half moved", "done done done published", nil, undo.Unfinished, "clean /pd", ""},
		{"clean is fenced", "done+clean-1:staged! done . .", nil, undo.Unfinished, "clean /1", ""},
		{"by hand", "tombstone-1:staged! - - -", nil, undo.Unfinished, "undo /1", ""},
		{"an outdated plan", "begun! begun! . .", func(j *undo.Journal) { j.Plan.Outdated = true },
			undo.Unfinished, revert, ""},
		{"files from elsewhere", "begun! begun! . .", func(j *undo.Journal) { j.LookedIn = true },
			undo.Unfinished, revert, ""},
		{"all decisions", "begun! . . .", func(j *undo.Journal) {
			j.ToTS, j.RaftLost, j.Plan.Forced = 9, true, []string{"a", "b"}
			j.Plan.ByHand = []plan.ByHand{{Region: 4, Store: 1, What: "winner"},
				{Region: 5, Store: 2, What: "tombstone"}}
		}, undo.Unfinished, "recover --raft-lost --failed-stores 7,8 --winner 4=1 " +
			"--tombstone 5@2 --to-ts 9 --force=a,b --pd /pd /1 /2 /3", ""},
		{"consistent", "begun! . . .", func(j *undo.Journal) {
			j.RepairID, j.ToTS, j.Plan.Consistent, j.Plan.Failed = "reset-1", 9, true, nil
		}, undo.Unfinished, "reset --to-ts consistent --pd /pd /1 /2 /3", ""},
		{"apply, one store", "done! . . -", applied, undo.Unfinished, "apply" + file + "/1 /2 /3",
			""},
		{"apply, all stores", "done! done! . -", applied, undo.Unfinished,
			"release" + file + "/1 /2 /3", ""},
		{"apply in a fleet", "done! - - -", applied, undo.Unfinished, "release" + file +
			"/1 RESULT…",
			"stores 2, 3"},

		{"done", "done done done done", nil, undo.Done, resume, ""},
		{"done by a release", "done done . done", nil, undo.Done, resume, ""},
		{"done, and PD has run", "done done done done~", nil, undo.Done, resume, ""},
		{"done, and cleaned", "done+clean-1:done done done clean-2:done", nil, undo.Done, resume,
			""},
		{"done; which store is it", "done - . -", moved, undo.Done,
			"resume --pd-url http://pd:1 /1 /3", "1 of stores 2, 3"},
		{"done; a store is silent", "done ? done .", nil, undo.Done, "status" + all, ""},
		{"an earlier repair is back", "mend-1:done+undone undone undone .", nil, undo.Done,
			"check" + all, ""},

		{"undone on one", "undone! done! done! undone", nil, undo.PartlyUndone, revert, ""},
		{"undone on one by a release", "undone done . undone", nil, undo.PartlyUndone, revert, ""},
		{"and cleaned", "undone+clean-1:done done+clean-1:done . .", nil, undo.PartlyUndone, undoID,
			""},
		{"and PD cleaned", "undone done . undone+clean-1:done", nil, undo.PartlyUndone, undoID, ""},
		{"undo has begun", "undoing! done done done", nil, undo.PartlyUndone, revert, ""},
		{"undo has left a fence", "undone undone! undone .", nil, undo.PartlyUndone, revert, ""},
		{"unfinished, and undone on one", "undone staged! . .", nil, undo.PartlyUndone, revert, ""},
		{"undo names the others", "- undone! - -", nil, undo.PartlyUndone, "undo /2 /1 /3",
			"stores 1, 3"},

		{"undone", "undone undone undone undone", nil, undo.Undone, check, ""},
		{"undone; the others are not asked", "undone - - -", nil, undo.Undone, "undo /1 /2 /3",
			"stores 2, 3"},
		{"undone without PD", "undone undone . done", nil, undo.Undone, check, ""},
		{"undone without the idle store", "undone undone done .", nil, undo.Undone, check, ""},
		{"undone, and cleaned", "undone+clean-1:done undone . .", nil, undo.Undone, check, ""},
		{"undone over an old one", "reset-0:done~+undone undone . .", nil, undo.Undone, check, ""},

		{"in service", "done~ done~ done~ done~", nil, undo.InService, discard, ""},
		{"started half undone", "undone done~ . .", nil, undo.InService, discard, ""},
	} {
		dirs := journals(c.dirs, c.change)
		s := undo.StateAt(dirs, relocation.Status{Kind: relocation.Same})
		next, missing := AfterRepair(s).CommandFirst(), ""
		if s.NotGiven > 0 {
			missing = s.Missing()
		}
		if got := next[0].String(); s.Phase != c.phase || got != "tikv-repair "+c.next ||
			missing != c.notGiven {
			t.Errorf("%s: %s, not given: %q, next: %s", c.name, s.Phase, missing, next)
		}
		words := strings.Fields(c.dirs)[:3]
		if want := len(slices.DeleteFunc(words, func(w string) bool {
			return w == "-" || w == "?"
		})); s.Stores != want || strings.Contains(c.dirs, "?") != (len(s.NotReached) > 0) {
			t.Errorf("%s: %d stores, not reached: %v", c.name, s.Stores, s.NotReached)
		}
		slices.Reverse(dirs)
		if undo.StateOf(dirs).Phase != s.Phase {
			t.Errorf("%s: the order of the directories changes the state", c.name)
		}
	}
}

// The order of the journals in a directory decides which repair is the newest.
func TestStateIgnoresClocks(t *testing.T) {
	dirs := journals("mend-1:done+done done . .", nil)
	dirs[0].Journals[0].Started = "2999"
	if s := undo.StateOf(dirs); fmt.Sprint(s) != "the repair recover-1 is done" {
		t.Error(s)
	}
}
