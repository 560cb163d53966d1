package backup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/clean"
)

// This file builds the commands that status suggests for a repair: how to finish it, to take it
// back, or to delete its backup. It runs none of them.
//
// A part is the journal of the repair in one directory. In advice.Say, backquotes enclose a
// command, %D stands for directories, and %F for a file.

// nextStep returns the advice for a repair in state s: one command, then remarks. The first case
// that fits wins. It never says that TiKV can start while a panic_mark_file exists.
func (r *clusterRepair) nextStep(s State) advice.Text {
	stores, pds := r.dirNames()
	all, undo := slices.Concat(stores, pds), s.Undo
	// Offer the undo, unless a store has changed since the repair.
	var undoOffer advice.Text
	if !r.hasJournal(func(p dirJournal) bool { return p.isStore() && p.Changed }) {
		undoOffer = advice.Say("; to go back: %s", undo)
	}
	discard := advice.Say("`discard --plan-id %s %D`", r.RepairID, all)
	undoOrDiscardOffer := advice.Say("%s; when all is well, delete the backup: %s", undoOffer,
		discard)
	start := "start TiKV"
	if len(stores) == 0 {
		start = "start PD"
	}
	// unnamed: the repair has stores whose places are unknown, so no command can name all stores.
	unnamed := s.NotGiven > len(r.placesNotAsked())
	// broken is the index of a fenced directory whose journal is unreadable or missing; -1: none.
	broken := slices.IndexFunc(r.journals, func(p dirJournal) bool {
		return p.Fenced && (p.State == edit.Unreadable || p.State == "")
	})
	switch {
	case len(s.Busy) > 0:
		return advice.Say("`status %D`; first wait until the other run of tikv-repair has ended", all)
	case broken >= 0:
		p := r.journals[broken]
		return advice.Say("restore %s/%s/%s/journal.json from a copy, or move the saved files back "+
			"by hand", p.dir.Dir, edit.BackupRoot, r.RepairID)
	// Rejected is the reason why the result has failed a check. The same command would fail again.
	case s.Phase == Unfinished && s.Rejected != "":
		return advice.Say("%s; after that, `check %D` shows what is wrong", undo, all)
	case s.Phase == Unfinished:
		if finish := r.finishCommand(stores, pds, unnamed); finish != nil {
			return slices.Concat(finish, undoOffer)
		}
		if r.Plan == nil || r.Plan.Mend {
			return advice.Say("%s; the interrupted %s can also finish the repair, with its old "+
				"arguments", undo, r.Command)
		}
		fallthrough // no command can finish the repair, so only undo is left
	case s.Phase == PartlyUndone:
		if unnamed {
			return advice.Say("%s; %s", undo, undoOthersText(s))
		}
		return undo
	// Marked are stores with a panic_mark_file that belongs to no known repair.
	case len(s.Marked) > 0:
		return advice.Say("`check %D`; read TiKV's log, too: TiKV does not start while %s exists",
			s.Marked, engine.PanicMark)
	// A directory that the operator has named cannot be read. A recorded one was not named.
	case slices.ContainsFunc(r.dirs,
		func(d *DirStatus) bool { return d.Err != nil && !d.addedBySurvey }):
		return advice.Say("`status %D`; first make all directories readable", all)
	case s.Phase == Undone && unnamed:
		return advice.Say("%s; after that: %s", undoOthersText(s), discard)
	case s.Phase == Undone && s.NotGiven > 0:
		return advice.Say("%s; %s", undo, undoOthersText(s))
	case s.Phase == Undone:
		return advice.Say("%s; this deletes the backup. With or without it, %s as usual", discard,
			start)
	// TiKV has run since the repair.
	case s.Phase == InService:
		return advice.Say("%s; this deletes the backup: wait until all is well. Undo is no longer "+
			"possible", discard)
	case s.Phase == Untouched && r.hasJournal(func(p dirJournal) bool {
		return isInPlace(p.State)
	}):
		return advice.Say("%s; this closes a repair that has stopped before its first change", undo)
	case s.Phase == Untouched && r.RepairID != "":
		return advice.Say("%s; this deletes the rest of a backup", discard)
	case s.Phase == Untouched:
		return advice.Say("`check %D`", all)
	// From here on, the phase is Done. Kept: a mend has kept replicas with gaps, which only recover
	// can fill.
	case r.hasJournal(func(p dirJournal) bool { return p.Kept }):
		return advice.Say("%s; name all stores that are left, and PD. Start no TiKV before%s",
			joinCommandLine(advice.Say("`recover`"), pds, stores), undoOffer)
	case r.Command == agent.CommandApply || r.Command == agent.CommandReset ||
		r.Command == agent.CommandRecover:
		url := advice.Say("`--pd-url PD-URL`")
		if r.Plan != nil && r.Plan.PDURL != "" {
			url = advice.Say("`--pd-url %s`", r.Plan.PDURL)
		}
		return advice.Say("%s; start no TiKV before. With --pd-url, start PD first%s",
			joinCommandLine(slices.Concat(advice.Say("`resume`"), url), nil, stores),
			undoOrDiscardOffer)
	}
	return advice.Say("`check %D`; then %s%s", all, start, undoOrDiscardOffer)
}

func undoOthersText(s State) string {
	return fmt.Sprintf("before you start any store, %s must be undone on %s, too", s.RepairID,
		s.Missing())
}

// Missing names the stores that were not given.
func (s State) Missing() string {
	if s.NotGiven < len(s.Absent) {
		return fmt.Sprintf("%d of %s", s.NotGiven, text.Stores(s.Absent))
	}
	return text.Stores(s.Absent)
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

// undoCommand returns the command that takes the repair back on all stores. The command names the
// repair if undo could choose another one.
func (r *clusterRepair) undoCommand() advice.Text {
	all := slices.Concat(r.dirNames())
	if slices.ContainsFunc(repairsOf(r.dirs), func(other *clusterRepair) bool {
		return other.RepairID != r.RepairID && other.compare(r) >= 0 &&
			other.hasJournal(func(p dirJournal) bool { return isInPlace(p.State) })
	}) {
		return advice.Say("`undo --plan-id %s %D`", r.RepairID, all)
	}
	return advice.Say("`undo %D`", all)
}

// finishCommand returns the command that finishes the repair; nil if the journals do not tell one.
// Usually that is the original command, built again from its plan and its recorded flags. stores
// and pds are the directories to name. unnamed means that the repair has more stores, at unknown
// places.
func (r *clusterRepair) finishCommand(stores, pds []string, unnamed bool) advice.Text {
	var open []string
	for _, p := range r.journals {
		if p.Fenced || p.isHalfWay() {
			open = append(open, p.dir.Dir)
		}
	}
	p := r.Plan
	fenced := r.hasJournal(dirJournal.isFenced)
	storeUnfinished := r.hasJournal(func(p dirJournal) bool {
		return p.isStore() && p.State != edit.Done
	})
	switch {
	// If all stores are done and released, only the move of PD's region-meta is left. clean does
	// that, too.
	case r.Command == clean.Command, !fenced && !storeUnfinished:
		return advice.Say("`clean %D`", open)
	// A second run finds the repair by its fence. Without a fence, it would not continue the
	// repair.
	case !fenced:
		return nil
	// Typed are the flags of the original command. Old records lack them.
	case r.Typed != nil && slices.Contains(oneStoreCommands, r.Command):
		return r.withTypedFlags(allFlags, advice.Say("`%s %D`", r.Command, open))
	case p == nil && r.Command == agent.CommandReset:
		return advice.Say("`reset --to-ts %s %D`", r.ToTS, open)
	// All cases below build the command from the plan. The plan of a mend is not enough for that.
	case p == nil || p.Mend:
		return nil
	// An Outdated plan is one that this version cannot carry out. Only files that are staged
	// already could be published, and a store in the state Begun has not got that far.
	case p.Outdated && r.hasJournal(func(p dirJournal) bool { return p.State == edit.Begun }):
		return nil
	// The plan.json of a fenced store is damaged.
	case r.hasJournal(func(p dirJournal) bool { return p.Fenced && p.Plan == nil }):
		return nil
	// The command plan has made the plan, not recover or reset. So apply continues it.
	case !agent.OneCommand(r.RepairID) && (unnamed || r.localPlanFile() != ""):
		return r.finishApplyCommand(stores, unnamed)
	// A second run must name all stores.
	case unnamed:
		return nil
	// An unfinished store uses files from --look-in, and only Typed would have these paths.
	case r.Typed == nil &&
		r.hasJournal(func(p dirJournal) bool { return p.LookedIn && p.State != edit.Done }):
		return nil
	}
	if len(pds) == 0 && r.isAtRecordedPlaces() {
		pds = r.PDs
	}
	return r.withTypedFlags(clusterFlags, joinCommandLine(r.recoverOrResetCommand(), pds, stores))
}

// localPlanFile returns a plan.json of the repair on this machine; "" if there is none.
func (r *clusterRepair) localPlanFile() string {
	for _, p := range r.journals {
		if p.Plan != nil && !remote.Parse(p.dir.Dir).Remote() {
			return p.dir.Dir + "/" + edit.BackupRoot + "/" + r.RepairID + "/plan.json"
		}
	}
	return ""
}

// finishApplyCommand returns the apply or release command that continues a plan file. unnamed: the
// command cannot name all stores.
func (r *clusterRepair) finishApplyCommand(stores []string, unnamed bool) advice.Text {
	file, done := cmp.Or(r.localPlanFile(), "PLAN"), 0
	for _, p := range r.journals {
		if p.isStore() && p.State == edit.Done {
			done++
		}
	}
	switch {
	case done < len(stores) && (unnamed || r.hasUnfinishedStore()):
		return r.withTypedFlags(applyFlags, advice.Say("`apply --plan %F %D`", file, stores))
	case unnamed:
		return r.withTypedFlags(storeFlags,
			advice.Say("`release --plan %F %D RESULT…`; RESULT is the "+
				"result.json of each other store, when all are done", file, stores))
	}
	return r.withTypedFlags(storeFlags, advice.Say("`release --plan %F %D`", file, stores))
}

// hasUnfinishedStore tells whether a store has not done its part.
func (r *clusterRepair) hasUnfinishedStore() bool {
	return r.hasJournal(func(p dirJournal) bool { return p.isStore() && p.State != edit.Done }) ||
		slices.ContainsFunc(r.Plan.Changes, func(id uint64) bool {
			return !r.hasJournal(func(p dirJournal) bool { return p.StoreID == id })
		})
}
