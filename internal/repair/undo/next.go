package undo

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// This file builds the commands that status suggests for a repair: how to finish it, to take it
// back, or to delete its backup. It runs none of them.
//
// A suggested command should name all stores of the repair. They are of three kinds:
//   - Status has asked the store, so it is in r.dirs.
//   - Status has not asked it, but a backup has recorded its place: see placesNotAsked.
//   - Its place is unknown. Then no command can name it, and the advice mentions it in words.
//
// State.NotGiven counts the last two kinds. In hint.Say, backquotes enclose a command, and %D
// stands for directories.

// step is advice in its parts: a caption, its command, and further sentences. command is nil if the
// operator must first do something else.
type step struct {
	caption string
	command hint.Message
	later   []hint.Message
}

func newStep(caption string, command hint.Message, later ...hint.Message) step {
	return step{caption, command, later}
}

// Advise replaces the advice. later are further sentences; nil ones are left out. Programs take the
// next command from the beginning of s.Next, so there the command precedes its caption:
//
//	Steps   revert the repair: `undo DIR`; …
//	Next    `undo DIR`; revert the repair; …
//
// If command is nil, both begin with the caption, because later commands must wait for it.
func (s *State) Advise(caption string, command hint.Message, later ...hint.Message) {
	s.Steps, s.Next, s.later = hint.Words(caption), hint.Words(caption), later
	if command != nil {
		s.Steps = hint.Say("%s: %s", caption, command)
		s.Next = hint.Say("%s; %s", command, caption)
	}
	for _, sentence := range later {
		if sentence != nil {
			s.Steps = hint.Say("%s; %s", s.Steps, sentence)
			s.Next = hint.Say("%s; %s", s.Next, sentence)
		}
	}
}

// AdviseForDeployment adapts the advice to --tiup and --kube, where resume starts PD, too.
func (s *State) AdviseForDeployment() {
	if s.resume != nil {
		s.Advise(resumeStartsAll, s.resume, s.later...)
	}
}

// AdviseOnStop adapts a repair in service to a deployment in which no store runs any more. The
// caller must then add the advice of a hold.
func (s *State) AdviseOnStop(dirs []string) {
	s.Stopped = true
	s.Advise("all stores are stopped. Find out whether they can start",
		hint.Say("`check %D`", dirs))
}

const resumeStartsAll = "do not start any server yourself. Bring the cluster back to service"

// nextStep returns the advice for a repair in state s. It never says that TiKV can start while a
// panic_mark_file exists. It may set s.Start and s.resume.
func (r *clusterRepair) nextStep(s *State) step {
	if len(s.Busy) > 0 {
		return newStep("wait until the other tikv-repair process has exited, "+
			"and then read the state again", r.statusCommand())
	}
	if i := slices.IndexFunc(r.journals, dirJournal.isFencedAndUnreadable); i >= 0 {
		return step{caption: fmt.Sprintf("restore %s/%s/%s/journal.json from a copy, or move the "+
			"saved files back by hand", r.journals[i].dir.Dir, journal.BackupRoot, r.RepairID)}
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
	return j.Fenced && (j.State == journal.Unreadable || j.State == "")
}

// adviseUnfinished suggests finishing the repair if a command can do that, and otherwise the undo.
func (r *clusterRepair) adviseUnfinished(s State) step {
	if s.Rejected != "" { // the result has failed a check, and would fail it again
		return newStep("revert the repair", s.Undo,
			hint.Say("after that, find out what is wrong: %s", r.checkCommand()))
	}
	if finish := r.finishCommand(r.hasUnknownPlaces(s)); finish != nil {
		return newStep("finish the repair", finish, r.undoOffer(s))
	}
	if r.Plan == nil || r.Plan.Mend {
		return newStep("revert the repair", s.Undo, hint.Say("or finish it: repeat the "+
			"interrupted %s with the same arguments", r.Command))
	}
	return r.adviseUndo(s)
}

func (r *clusterRepair) adviseUndo(s State) step {
	if r.hasUnknownPlaces(s) {
		return newStep("revert the repair", s.Undo, hint.Words(undoOthersText(s)))
	}
	return newStep("revert the repair", s.Undo)
}

// adviseUnmixed returns the advice if no repair or undo is under way.
func (r *clusterRepair) adviseUnmixed(s *State) step {
	if len(s.Marked) > 0 { // stores with a panic_mark_file that belongs to no known repair
		return newStep("TiKV does not start while "+engine.PanicMark+" exists. Read its log, and "+
			"look for damage", hint.Say("`check %D`", s.Marked))
	}
	givenAndUnreadable := func(d *DirStatus) bool { return d.Err != nil && !d.addedBySurvey }
	if slices.ContainsFunc(r.dirs, givenAndUnreadable) {
		return newStep("make all directories readable, and then read the state again",
			r.statusCommand())
	}
	switch s.Phase {
	case Undone:
		if s.NotGiven > 0 {
			return r.adviseUndoOfOthers(*s)
		}
		s.Start = r.adviseStart()
		return newStep("before you start a server", hint.Say("`check %D`", s.Start.Dirs),
			s.Start.Discard)
	case InService: // TiKV has run since the repair
		if s.LossSummary.ForbidsTiDB() {
			return newStep("export the rows. TiDB must never start on this cluster", nil)
		}
		return newStep("undo is no longer possible, because TiKV has run. When you have "+
			"checked your data, "+describeDiscard(*s), r.discardCommand())
	case Untouched:
		return r.adviseUntouched(*s)
	}
	return r.adviseDone(s)
}

// adviseUndoOfOthers returns the advice if the stores that have answered are undone, and others may
// still be repaired.
func (r *clusterRepair) adviseUndoOfOthers(s State) step {
	if r.hasUnknownPlaces(s) { // s.Undo cannot name all other stores
		return newStep(undoOthersText(s), nil, hint.Say("after that: %s", r.discardCommand()))
	}
	return newStep(undoOthersText(s), s.Undo)
}

func (r *clusterRepair) adviseStart() *StartAdvice {
	stores, _ := r.dirNames()
	discard := hint.Say("optional: to free disk space, delete the undo files: %s",
		r.discardCommand())
	return &StartAdvice{Dirs: append(stores, r.listPDDirs()...), Discard: discard,
		IfSound: hint.Say("%s as usual; %s", r.startText(), discard)}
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
func (r *clusterRepair) adviseUntouched(s State) step {
	switch {
	case r.hasJournal(dirJournal.isBegunAndNotUndone):
		return newStep("close the repair, which stopped before its first change", s.Undo)
	case r.RepairID != "":
		return newStep("delete the remaining undo files", r.discardCommand())
	}
	return newStep("find out whether a repair is needed", r.checkCommand())
}

func (j dirJournal) isBegunAndNotUndone() bool { return isInPlace(j.State) }

// adviseDone says how to get from a finished repair back to service.
func (r *clusterRepair) adviseDone(s *State) step {
	stores, pds := r.dirNames()
	undo := r.undoOffer(*s)
	// If a mend has kept replicas with gaps, only recover can fill them.
	if r.hasJournal(func(j dirJournal) bool { return j.Kept }) {
		return newStep("do not start TiKV yet. Repair all stores together, with the "+
			"directories of PD and of every surviving store",
			joinCommandLine(hint.Say("`recover`"), pds, stores), undo)
	}
	discard := hint.Say("when the cluster runs and you have checked your data, %s: %s",
		describeDiscard(*s), r.discardCommand())
	if s.LossSummary.ForbidsTiDB() {
		discard = nil
	}
	switch r.Command {
	case agent.CommandApply, agent.CommandReset, agent.CommandRecover:
		s.resume = r.resumeCommand(stores, s.location)
		if s.location.HasMoved() {
			return newStep(resumeStartsAll, s.resume, undo, discard)
		}
		return newStep("do not start TiKV yet: resume tells you when. Start PD first",
			s.resume, undo, discard)
	}
	return newStep("find out whether you can "+r.startText(), r.checkCommand(), undo, discard)
}

// describeDiscard says what the discard of a repair in service does.
func describeDiscard(s State) string {
	if s.Discarded {
		return "close the repair"
	}
	return "delete the undo files"
}

// hasUnknownPlaces tells whether the repair has stores that no command can name.
func (r *clusterRepair) hasUnknownPlaces(s State) bool {
	return s.NotGiven > len(r.placesNotAsked())
}

// undoOffer returns a remark that offers the undo; nil if undo would refuse.
func (r *clusterRepair) undoOffer(s State) hint.Message {
	if s.Discarded || r.hasJournal(func(j dirJournal) bool { return j.isStore() && j.Changed }) {
		return nil
	}
	return hint.Say("to revert the repair instead, until TiKV starts: %s", s.Undo)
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
func (r *clusterRepair) undoCommand() hint.Message {
	couldBeChosen := func(other *clusterRepair) bool {
		return other.RepairID != r.RepairID && other.compare(r) >= 0 &&
			other.hasJournal(dirJournal.isBegunAndNotUndone)
	}
	if slices.ContainsFunc(repairsOf(r.dirs), couldBeChosen) {
		return hint.Say("`undo --plan-id %s %D`", r.RepairID, r.allDirNames())
	}
	return hint.Say("`undo %D`", r.allDirNames())
}

func (r *clusterRepair) checkCommand() hint.Message {
	return hint.Say("`check %D`", r.allDirNames())
}

func (r *clusterRepair) statusCommand() hint.Message {
	return hint.Say("`status %D`", r.allDirNames())
}

func (r *clusterRepair) discardCommand() hint.Message {
	return hint.Say("`discard --plan-id %s %D`", r.RepairID, r.allDirNames())
}

// resumeCommand also names PD's directories if resume has to isolate them.
func (r *clusterRepair) resumeCommand(dirs []string, place relocation.Status) hint.Message {
	url := ""
	if r.Plan != nil {
		url = place.TrustedURL(r.Plan.PDURL)
	}
	words := []hint.Arg{{Text: "--pd-url"}, relocation.URLArg(url)}
	if pds := r.listPDDirs(); place.HasMoved() && len(pds) == 0 {
		words = append(words, hint.Arg{Text: "PD-DIR…"})
	} else if place.HasMoved() {
		dirs = slices.Concat(pds, dirs)
	}
	command := hint.Say("`resume %D`", dirs)
	command[0].Command = slices.Insert(command[0].Command, 1, words...)
	return command
}
