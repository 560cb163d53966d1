package undo

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// After an interrupted repair, status suggests the command that finishes it. Usually that is the
// original command, built again from its plan and from the flags that the operator typed (Typed).
// This file chooses the command, and rerun.go builds its flags.

// finishCommand returns the command that finishes the repair; nil if the journals do not tell one.
// unknownPlaces means that the repair has stores that the command cannot name.
func (r *clusterRepair) finishCommand(unknownPlaces bool) hint.Message {
	switch {
	case r.isLeftToClean():
		return hint.Say("`clean %D`", r.unfinishedDirs())
	case !r.hasJournal(dirJournal.isFenced):
		return nil // a second run finds the repair only by its fence
	case r.hasTypedFlags() && slices.Contains(oneStoreCommands, r.Command):
		return r.withTypedFlags(allFlags, hint.Say("`%s %D`", r.Command, r.unfinishedDirs()))
	case r.Plan == nil && r.Command == agent.CommandReset:
		return hint.Say("`reset --to-ts %s %D`", r.ToTS, r.unfinishedDirs())
	case r.canContinuePlan():
		return r.finishPlanCommand(unknownPlaces)
	}
	return nil
}

// isLeftToClean tells whether the repair is a clean, or all its stores are done and released. Then
// only the move of PD's region-meta is left, and clean can do that.
func (r *clusterRepair) isLeftToClean() bool {
	return r.Command == clean.Command ||
		!r.hasJournal(dirJournal.isFenced) && !r.hasJournal(dirJournal.isUnfinishedStore)
}

func (j dirJournal) isUnfinishedStore() bool { return j.isStore() && j.State != journal.Done }

// hasTypedFlags is false for old undo files, which lack the flags of the original command.
func (r *clusterRepair) hasTypedFlags() bool { return r.Typed != nil }

func (r *clusterRepair) unfinishedDirs() (dirs []string) {
	for _, j := range r.journals {
		if j.Fenced || j.isHalfWay() {
			dirs = append(dirs, j.dir.Dir)
		}
	}
	return dirs
}

// canContinuePlan tells whether a command can be built from the plan, and can carry it out.
func (r *clusterRepair) canContinuePlan() bool {
	if r.Plan == nil || r.Plan.Mend { // the plan of a mend is not enough to build its command
		return false
	}
	// This version cannot carry out an outdated plan. It can only publish files that are staged.
	notStaged := func(j dirJournal) bool { return j.State == journal.Begun }
	if r.Plan.Outdated && r.hasJournal(notStaged) {
		return false
	}
	planFileDamaged := func(j dirJournal) bool { return j.Fenced && j.Plan == nil }
	return !r.hasJournal(planFileDamaged)
}

// finishPlanCommand returns the command that continues r.Plan; nil if its arguments are unknown.
func (r *clusterRepair) finishPlanCommand(unknownPlaces bool) hint.Message {
	stores, pds := r.dirNames()
	fromPlanCommand := !agent.OneCommand(r.RepairID) // and not from recover or reset
	if fromPlanCommand && (unknownPlaces || r.localPlanFile() != "") {
		return r.finishApplyCommand(stores, unknownPlaces)
	}
	// A second recover or reset must name all stores, and the paths of --look-in.
	if unknownPlaces || r.lacksLookInPaths() {
		return nil
	}
	if len(pds) == 0 && r.isAtRecordedPlaces() {
		pds = r.PDs
	}
	return r.withTypedFlags(clusterFlags, r.recoverOrResetCommand(pds, stores))
}

// lacksLookInPaths tells whether an unfinished store uses files from --look-in, at unknown paths.
func (r *clusterRepair) lacksLookInPaths() bool {
	return !r.hasTypedFlags() &&
		r.hasJournal(func(j dirJournal) bool { return j.LookedIn && j.State != journal.Done })
}

// localPlanFile returns a plan.json of the repair on this machine; "" if there is none.
func (r *clusterRepair) localPlanFile() string {
	for _, j := range r.journals {
		if j.Plan != nil && !transport.Parse(j.dir.Dir).Remote() {
			return j.dir.Dir + "/" + journal.UndoRoot + "/" + r.RepairID + "/plan.json"
		}
	}
	return ""
}

// finishApplyCommand returns the apply or release command that continues a plan file.
func (r *clusterRepair) finishApplyCommand(stores []string, unknownPlaces bool) hint.Message {
	file, done := cmp.Or(r.localPlanFile(), "PLAN"), 0
	for _, j := range r.journals {
		if j.isStore() && j.State == journal.Done {
			done++
		}
	}
	switch {
	case done < len(stores) && (unknownPlaces || r.hasUnfinishedStore()):
		return r.withTypedFlags(applyFlags, hint.Say("`apply --plan %F %D`", file, stores))
	case unknownPlaces:
		return r.withTypedFlags(storeFlags,
			hint.Say("`release --plan %F %D RESULT…`; RESULT is the "+
				"result.json of each other store, when all are done", file, stores))
	}
	return r.withTypedFlags(storeFlags, hint.Say("`release --plan %F %D`", file, stores))
}

// hasUnfinishedStore tells whether a store has not done its part of the plan.
func (r *clusterRepair) hasUnfinishedStore() bool {
	notBegun := func(storeID uint64) bool {
		return !r.hasJournal(func(j dirJournal) bool { return j.StoreID == storeID })
	}
	return r.hasJournal(dirJournal.isUnfinishedStore) ||
		slices.ContainsFunc(r.Plan.Changes, notBegun)
}
