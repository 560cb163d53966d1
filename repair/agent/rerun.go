package agent

import (
	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// The operator may apply a plan again, for example after an interruption. This file finds out how
// far the plan has come on one store. An earlier run has left a backup (an edit.Tx), whose journal
// (J) tells that.

// matchPlan looks up the store's part of the plan, and continues an earlier run of that plan if
// there is one. It refuses a store that does not fit the plan. needsChange is false if the store is
// idle, or if the earlier run has published its files.
func (a *storeChange) matchPlan(o *Options) (needsChange bool, err error) {
	if a.storePlan, err = commit.PartOf(a.Store, a.plan); err != nil {
		return false, err
	}
	a.Result.Before, a.Result.After = a.storePlan.Fingerprint, a.storePlan.Fingerprint
	a.Result.PlanHash, a.Idle = a.plan.Hash, a.storePlan.Idle()
	fenced, err := a.checkFence()
	if err != nil {
		return false, err
	}
	backup, err := a.findBackup()
	if err != nil {
		return false, err
	}
	if backup == nil {
		return !a.Idle, a.checkUnchanged()
	}
	return a.continueEarlierRun(backup, fenced, o)
}

// checkFence tells whether this plan has fenced the store. It refuses if another plan has.
func (a *storeChange) checkFence() (fenced bool, err error) {
	fence, err := engine.ReadFence(a.Store.FS, a.dir())
	if err != nil {
		return false, err
	}
	fenced = fence != nil && fence.Ours
	if fenced && fence.PlanID != a.plan.PlanID {
		return false, a.mismatchError("the store is fenced by the unfinished plan "+fence.PlanID,
			advice.Say("finish that plan first, or undo it: `undo %D`", a.dir()))
	}
	return fenced, nil
}

// findBackup returns the backup of an earlier run of this plan; nil if there is none.
func (a *storeChange) findBackup() (*edit.Tx, error) {
	backups, err := edit.List(a.Store.FS, a.dir())
	if err != nil {
		return nil, err
	}
	for _, backup := range backups {
		// A journal without a state belongs to a run that never began.
		if backup.J.PlanID == a.plan.PlanID && backup.J.State != "" {
			return backup, nil
		}
	}
	return nil, nil
}

// continueEarlierRun goes on from the state in the backup's journal. It returns as matchPlan does.
func (a *storeChange) continueEarlierRun(backup *edit.Tx, fenced bool,
	o *Options) (needsChange bool, err error) {
	recorded, err := a.readBackupRecord(backup)
	if err != nil {
		return false, err
	}
	if err := a.checkCanContinue(backup, fenced, o); err != nil {
		return false, err
	}
	a.brokenBefore = append([]uint64{}, recorded.Broken...) // not nil: planChange must keep it
	published, err := a.Resume(backup, &recorded.Record, o)
	if err != nil {
		return false, err
	}
	switch {
	case backup.J.State == edit.Done:
		a.Result.DoneBefore, a.Result.Fenced = true, fenced
		// No later step verifies an idle store, so check it before its fence is removed.
		if a.Idle && fenced {
			return false, a.checkFingerprint()
		}
		return false, nil
	case published: // the new files are in place, so the recorded preview stands for the change
		a.Result = recorded.Preview
		return false, nil
	default: // the store still has its old files, so the change is planned again
		return !a.Idle, a.checkUnchanged()
	}
}

// readBackupRecord reads the plan.json of a backup. It refuses one that another plan has written.
func (a *storeChange) readBackupRecord(backup *edit.Tx) (*backupRecord, error) {
	if backup.J.State == edit.Unreadable {
		return nil, a.mismatchError("the journal of an earlier run of this plan cannot be read",
			advice.Say("`status %D`", a.dir()))
	}
	var recorded backupRecord
	if err := backup.Plan(&recorded); err != nil {
		return nil, err
	}
	if recorded.PlanHash != a.plan.Hash {
		return nil, a.mismatchError("another plan with the same id was applied to this store",
			advice.Say("`undo %D`", a.dir()))
	}
	return &recorded, nil
}

// checkCanContinue refuses after a finished undo, during a discard, and in a dry run.
func (a *storeChange) checkCanContinue(backup *edit.Tx, fenced bool, o *Options) error {
	undoFinished := backup.J.State == edit.Undone && !fenced
	if undoFinished || backup.J.State == edit.Discarding {
		return a.mismatchError("this plan was undone on this store",
			advice.Say("`discard --plan-id %s %D`, then apply again; or make a new plan",
				a.plan.PlanID, a.dir()))
	}
	if o.DryRun {
		return a.mismatchError("cannot preview: apply has started or finished this plan on "+
			"this store", advice.Say("`status %D`", a.dir()))
	}
	return nil
}
