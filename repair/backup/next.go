package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/internal/startup/location"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// This file builds the commands that status suggests for a repair: how to finish it, to take it
// back, or to delete its backup. It runs none of them.
//
// A suggested command should name all stores of the repair. They are of three kinds:
//   - Status has asked the store, so it is in r.dirs.
//   - Status has not asked it, but a backup has recorded its place: see placesNotAsked.
//   - Its place is unknown. Then no command can name it, and the advice mentions it in words.
//
// State.NotGiven counts the last two kinds. In advice.Say, backquotes enclose a command, and %D
// stands for directories.

// SetSteps replaces the advice. Programs take the next command from the beginning of s.Next, so
// there the first command precedes its caption:
//
//	Steps   revert the repair: `undo DIR`; …
//	Next    `undo DIR`; revert the repair; …
//
// If the first step has no command, the order stays, because later commands must wait for it.
func (s *State) SetSteps(steps advice.Text) {
	s.Steps, s.Next = steps, steps
	if len(steps) > 1 && steps[1].Command != nil {
		caption, command, rest := strings.TrimSuffix(steps[0].Words, ": "), steps[1:2], steps[2:]
		s.Next = advice.Say("%s; %s%s", command, caption, rest)
	}
}

// nextStep returns the advice for a repair in state s: commands with their captions. It never
// says that TiKV can start while a panic_mark_file exists. It may set s.Start.
func (r *clusterRepair) nextStep(s *State) advice.Text {
	if len(s.Busy) > 0 {
		return advice.Say("wait until the other tikv-repair process has exited, "+
			"and then read the state again: `status %D`", r.allDirNames())
	}
	if i := slices.IndexFunc(r.journals, dirJournal.isFencedAndUnreadable); i >= 0 {
		return advice.Say("restore %s/%s/%s/journal.json from a copy, or move the saved files back "+
			"by hand", r.journals[i].dir.Dir, edit.BackupRoot, r.RepairID)
	}
	switch s.Phase {
	case Unfinished:
		return r.adviseUnfinished(*s)
	case PartlyUndone:
		return r.adviseUndo(*s)
	}
	return r.adviseUnmixed(s)
}

// isFencedAndUnreadable tells whether the journal of a fenced directory is damaged or missing.
func (j dirJournal) isFencedAndUnreadable() bool {
	return j.Fenced && (j.State == edit.Unreadable || j.State == "")
}

// adviseUnfinished suggests finishing the repair if a command can do that, and otherwise the undo.
func (r *clusterRepair) adviseUnfinished(s State) advice.Text {
	if s.Rejected != "" { // the result has failed a check, and would fail it again
		return advice.Say("revert the repair: %s; after that, find out what is wrong: `check %D`",
			s.Undo, r.allDirNames())
	}
	if finish := r.finishCommand(r.hasUnknownPlaces(s)); finish != nil {
		return advice.Say("finish the repair: %s%s", finish, r.undoOffer(s))
	}
	if r.Plan == nil || r.Plan.Mend {
		return advice.Say("revert the repair: %s; or finish it: repeat the interrupted %s with "+
			"the same arguments", s.Undo, r.Command)
	}
	return r.adviseUndo(s)
}

func (r *clusterRepair) adviseUndo(s State) advice.Text {
	if r.hasUnknownPlaces(s) {
		return advice.Say("revert the repair: %s; %s", s.Undo, undoOthersText(s))
	}
	return advice.Say("revert the repair: %s", s.Undo)
}

// adviseUnmixed returns the advice if no repair or undo is under way.
func (r *clusterRepair) adviseUnmixed(s *State) advice.Text {
	if len(s.Marked) > 0 { // stores with a panic_mark_file that belongs to no known repair
		return advice.Say("TiKV does not start while %s exists. Read its log, and look for "+
			"damage: `check %D`", engine.PanicMark, s.Marked)
	}
	givenAndUnreadable := func(d *DirStatus) bool { return d.Err != nil && !d.addedBySurvey }
	if slices.ContainsFunc(r.dirs, givenAndUnreadable) {
		return advice.Say("make all directories readable, and then read the state again: "+
			"`status %D`", r.allDirNames())
	}
	switch s.Phase {
	case Undone:
		if s.NotGiven > 0 {
			return r.adviseUndoOfOthers(*s)
		}
		s.Start = r.adviseStart()
		return advice.Say("%s; before you start a server: `check %D`", s.Start.Discard,
			s.Start.Dirs)
	case InService: // TiKV has run since the repair
		return advice.Say("undo is no longer possible, because TiKV has run. When you have "+
			"checked your data, delete the undo files: %s", r.discardCommand())
	case Untouched:
		return r.adviseUntouched(*s)
	}
	return r.adviseDone(*s)
}

// adviseUndoOfOthers returns the advice if the stores that have answered are undone, and others may
// still be repaired.
func (r *clusterRepair) adviseUndoOfOthers(s State) advice.Text {
	if r.hasUnknownPlaces(s) { // s.Undo cannot name all other stores
		return advice.Say("%s; after that: %s", undoOthersText(s), r.discardCommand())
	}
	return advice.Say("%s: %s", undoOthersText(s), s.Undo)
}

func (r *clusterRepair) adviseStart() *StartAdvice {
	stores, _ := r.dirNames()
	discard := advice.Say("optional: to free disk space, delete the undo files: %s",
		r.discardCommand())
	return &StartAdvice{Dirs: append(stores, r.listPDDirs()...), Discard: discard,
		IfSound: advice.Say("%s; with or without them, %s as usual", discard, r.startText())}
}

// listPDDirs returns the given directories of PD, or else the recorded ones. If the stores have
// moved since the repair, the recorded ones may belong to their original.
func (r *clusterRepair) listPDDirs() []string {
	if _, given := r.dirNames(); len(given) > 0 || !r.isAtRecordedPlaces() {
		return given
	}
	return r.PDs
}

// adviseUntouched returns the advice if no data has changed. A repair may still have left a journal
// or a backup.
func (r *clusterRepair) adviseUntouched(s State) advice.Text {
	switch {
	case r.hasJournal(dirJournal.isBegunAndNotUndone):
		return advice.Say("close the repair, which stopped before its first change: %s", s.Undo)
	case r.RepairID != "":
		return advice.Say("delete the remaining undo files: %s", r.discardCommand())
	}
	return advice.Say("find out whether a repair is needed: `check %D`", r.allDirNames())
}

func (j dirJournal) isBegunAndNotUndone() bool { return isInPlace(j.State) }

// adviseDone says how to get from a finished repair back to service.
func (r *clusterRepair) adviseDone(s State) advice.Text {
	stores, pds := r.dirNames()
	// If a mend has kept replicas with gaps, only recover can fill them.
	if r.hasJournal(func(j dirJournal) bool { return j.Kept }) {
		return advice.Say("do not start TiKV yet. Repair all stores together, with the "+
			"directories of PD and of every surviving store: %s%s",
			joinCommandLine(advice.Say("`recover`"), pds, stores), r.undoOffer(s))
	}
	undoOrDiscard := advice.Say("%s; when the cluster runs and you have checked your data, "+
		"delete the undo files: %s", r.undoOffer(s), r.discardCommand())
	switch r.Command {
	case agent.CommandApply, agent.CommandReset, agent.CommandRecover:
		if s.location.HasMoved() {
			return advice.Say("do not start any server yourself. Bring the cluster back to "+
				"service: %s%s", r.resumeCommand(stores, s.location), undoOrDiscard)
		}
		return advice.Say("do not start TiKV yet: resume tells you when. "+
			"Unless you use --tiup or --kube, start PD first: %s%s",
			r.resumeCommand(stores, s.location), undoOrDiscard)
	}
	return advice.Say("find out whether you can %s: `check %D`%s", r.startText(), r.allDirNames(),
		undoOrDiscard)
}

// hasUnknownPlaces tells whether the repair has stores that no command can name.
func (r *clusterRepair) hasUnknownPlaces(s State) bool {
	return s.NotGiven > len(r.placesNotAsked())
}

// undoOffer returns a remark that offers the undo; nil if a store has changed since the repair.
func (r *clusterRepair) undoOffer(s State) advice.Text {
	if r.hasJournal(func(j dirJournal) bool { return j.isStore() && j.Changed }) {
		return nil
	}
	return advice.Say("; to revert the repair instead, until TiKV starts: %s", s.Undo)
}

func (r *clusterRepair) startText() string {
	if stores, _ := r.dirNames(); len(stores) == 0 {
		return "start PD"
	}
	return "start TiKV"
}

func undoOthersText(s State) string {
	return fmt.Sprintf("before you start any store, %s must be undone on %s, too", s.RepairID,
		s.Missing())
}

// dirNames returns the directories that a suggested command must name. It leaves out a directory
// that the operator has not given and that has not answered: that store may be lost.
func (r *clusterRepair) dirNames() (stores, pds []string) {
	for _, d := range r.dirs {
		switch {
		case d.addedBySurvey && d.Err != nil:
		case d.PD:
			pds = append(pds, d.Dir)
		default:
			stores = append(stores, d.Dir)
		}
	}
	return append(stores, r.placesNotAsked()...), pds
}

func (r *clusterRepair) allDirNames() []string { return slices.Concat(r.dirNames()) }

// undoCommand returns the command that takes the repair back on all stores. The command names the
// repair if undo could choose another one.
func (r *clusterRepair) undoCommand() advice.Text {
	couldBeChosen := func(other *clusterRepair) bool {
		return other.RepairID != r.RepairID && other.compare(r) >= 0 &&
			other.hasJournal(dirJournal.isBegunAndNotUndone)
	}
	if slices.ContainsFunc(repairsOf(r.dirs), couldBeChosen) {
		return advice.Say("`undo --plan-id %s %D`", r.RepairID, r.allDirNames())
	}
	return advice.Say("`undo %D`", r.allDirNames())
}

func (r *clusterRepair) discardCommand() advice.Text {
	return advice.Say("`discard --plan-id %s %D`", r.RepairID, r.allDirNames())
}

// resumeCommand also names PD's directories if resume has to isolate them.
func (r *clusterRepair) resumeCommand(dirs []string, place location.Fact) advice.Text {
	url := ""
	if r.Plan != nil {
		url = place.TrustedURL(r.Plan.PDURL)
	}
	words := []advice.Arg{{Text: "--pd-url"}, location.URLArg(url)}
	if pds := r.listPDDirs(); place.HasMoved() && len(pds) == 0 {
		words = append(words, advice.Arg{Text: "PD-DIR…"})
	} else if place.HasMoved() {
		dirs = slices.Concat(pds, dirs)
	}
	command := advice.Say("`resume %D`", dirs)
	command[0].Command = slices.Insert(command[0].Command, 1, words...)
	return command
}
