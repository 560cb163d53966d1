package steps

import (
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// runDetector finds out whether TiKV has run on a store since an edit, such as a repair. Later
// edits have changed the files, too. So the detector goes through the edits from the newest to the
// oldest, and looks for a change in the time after each.
type runDetector struct {
	fs base.FS
	// reached is the oldest edit so far whose changes the store has; nil at first.
	reached *edit.Tx
	// tikvHasRun is true if TiKV has run since that edit, or if the backups cannot rule that out.
	tikvHasRun bool
}

// stepBackTo takes the next older edit into account.
func (d *runDetector) stepBackTo(tx *edit.Tx) {
	if !tx.InPlace() { // the store does not have its changes, as after an undo
		return
	}
	if d.reached == nil {
		d.tikvHasRun = hasRunAfterNewest(tx)
	} else if !d.tikvHasRun {
		d.tikvHasRun = hasRunBetween(d.fs, tx, d.reached)
	}
	d.reached = tx
}

// hasRunAfterNewest tells whether the newest edit is finished, and can no longer be undone.
// CheckUndo fails once TiKV has changed the files.
func hasRunAfterNewest(tx *edit.Tx) bool {
	return tx.J.State == edit.Done && tx.CheckUndo() != nil
}

// hasRunBetween is false only if the newer edit began with the fingerprint with which the older
// edit ended.
func hasRunBetween(fs base.FS, older, newer *edit.Tx) bool {
	var result struct {
		After plan.Fingerprint `json:"fingerprint_after"`
	}
	resultFile := fs.PathJoin(older.Backup(), "result.json")
	if err := backup.SkimResult(fs, resultFile, &result); err != nil {
		return true
	}
	return !beganAt(newer, result.After)
}
