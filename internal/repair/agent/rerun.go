package agent

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
)

// The operator may apply a plan again, for example after an interruption. This file finds out how
// far the plan has come on one store. An earlier run has left undo files (a journal.Tx), whose
// journal (J) tells that.

// matchPlan looks up the store's part of the plan, and continues an earlier run of that plan if
// there is one. It refuses a store that does not fit the plan. needsChange is false if the store is
// idle, or if the earlier run has published its files.
func (sc *storeChange) matchPlan(o *Options) (needsChange bool, err error) {
	if sc.storePlan, err = commit.PartOf(sc.Store, sc.plan); err != nil {
		return false, err
	}
	sc.Result.Before, sc.Result.After = sc.storePlan.Fingerprint, sc.storePlan.Fingerprint
	sc.Result.PlanHash, sc.Idle = sc.plan.Hash, sc.storePlan.Idle()
	if sc.storePlan.HalfDestroyed && sc.Idle { // the missing values are no damage
		sc.Problems = slices.DeleteFunc(slices.Clone(sc.Problems), salvage.Solves)
	}
	fenced, err := sc.checkFence()
	if err != nil {
		return false, err
	}
	tx, err := sc.findUndoFiles()
	if err != nil {
		return false, err
	}
	if tx == nil {
		return !sc.Idle, sc.checkUnchanged()
	}
	return sc.continueEarlierRun(tx, fenced, o)
}

// checkFence tells whether this plan has fenced the store. It refuses if another plan has.
func (sc *storeChange) checkFence() (fenced bool, err error) {
	fence, err := engine.ReadFence(sc.Store.FS, sc.dir())
	if err != nil {
		return false, err
	}
	fenced = fence != nil && fence.Ours
	if fenced && fence.PlanID != sc.plan.PlanID {
		return false, sc.mismatchError("the store is fenced by the unfinished plan "+fence.PlanID,
			hint.Say("finish that plan first, or undo it: `undo %D`", sc.dir()))
	}
	return fenced, nil
}

// findUndoFiles returns the undo files of an earlier run of this plan; nil if there are none.
func (sc *storeChange) findUndoFiles() (*journal.Tx, error) {
	journals, err := journal.List(sc.Store.FS, sc.dir())
	if err != nil {
		return nil, err
	}
	for _, tx := range journals {
		// A journal without a state belongs to a run that never began.
		if tx.J.PlanID == sc.plan.PlanID && tx.J.State != "" {
			return tx, nil
		}
	}
	return nil, nil
}

// continueEarlierRun goes on from the state in the journal of the undo files. It returns as
// matchPlan does.
func (sc *storeChange) continueEarlierRun(tx *journal.Tx, fenced bool,
	o *Options) (needsChange bool, err error) {
	recorded, err := sc.readUndoRecord(tx)
	if err != nil {
		return false, err
	}
	if err := sc.checkCanContinue(tx, fenced, o); err != nil {
		return false, err
	}
	sc.brokenBefore = append([]uint64{}, recorded.Broken...) // not nil: planChange must keep it
	published, err := sc.Resume(tx, &recorded.Record, o)
	if err != nil {
		return false, err
	}
	switch {
	case tx.J.State == journal.Done:
		sc.Result.DoneBefore, sc.Result.Fenced = true, fenced
		// No later step verifies an idle store, so check it before its fence is removed.
		if sc.Idle && fenced {
			return false, sc.checkFingerprint()
		}
		return false, nil
	case published: // the new files are in place, so the recorded preview stands for the change
		sc.Result = recorded.preview()
		return false, nil
	default: // the store still has its old files, so the change is planned again
		return !sc.Idle, sc.checkUnchanged()
	}
}

// readUndoRecord reads the plan.json of undo files. It refuses one that another plan has written.
func (sc *storeChange) readUndoRecord(tx *journal.Tx) (*undoPlanFile, error) {
	if tx.J.State == journal.Unreadable {
		return nil, sc.referToStatus("the journal of an earlier run of this plan cannot be read")
	}
	var recorded undoPlanFile
	if err := tx.PlanWithLists(&recorded); err != nil {
		return nil, err
	}
	if recorded.PlanHash != sc.plan.Hash {
		return nil, sc.mismatchError("another plan with the same id was applied to this store",
			hint.Say("`undo %D`", sc.dir()))
	}
	return &recorded, nil
}

// referToStatus returns a refusal whose next step follows from the state of the entire repair.
func (sc *storeChange) referToStatus(reason string) error {
	e := commit.Mismatch(sc.Store, sc.plan, reason, hint.Say("`status %D`", sc.dir()))
	e.Class = errs.ErrOtherRepair
	return e
}

// checkCanContinue refuses after a finished undo, during a discard, and in a dry run.
func (sc *storeChange) checkCanContinue(tx *journal.Tx, fenced bool, o *Options) error {
	undoFinished := tx.J.State == journal.Undone && !fenced
	if undoFinished || tx.J.State == journal.Discarding {
		return sc.mismatchError("this plan was undone on this store",
			hint.Say("`discard --plan-id %s %D`, then apply again; or make a new plan",
				sc.plan.PlanID, sc.dir()))
	}
	if o.DryRun {
		return sc.referToStatus("cannot preview: apply has started or finished this plan on this store")
	}
	return nil
}
