package steps

import (
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/journal"
)

// runDetector finds out whether TiKV has run on a store since an edit, such as a repair. Later
// edits have changed the files, too. So the detector goes through the edits from the newest to the
// oldest, and looks for a change in the time after each.
type runDetector struct {
	// reached is the oldest edit so far whose changes the store has; nil at first.
	reached *journal.Tx
	// tikvHasRun is true if TiKV has run since that edit, or if the undo files cannot rule that
	// out.
	tikvHasRun bool
}

// stepBackTo takes the next older edit into account.
func (d *runDetector) stepBackTo(tx *journal.Tx) {
	if !tx.InPlace() { // the store does not have its changes, as after an undo
		return
	}
	if d.reached == nil {
		// CheckUndo fails once TiKV has changed the files.
		d.tikvHasRun = tx.J.State == journal.Done && tx.CheckUndo() != nil
	} else if !d.tikvHasRun {
		d.tikvHasRun = hasRunBetween(tx, d.reached)
	}
	d.reached = tx
}

// hasRunBetween is false only if the newer edit began with the fingerprint with which the older
// edit ended.
func hasRunBetween(older, newer *journal.Tx) bool {
	var result struct {
		After replicastate.Fingerprint `json:"fingerprint_after"`
	}
	if err := older.Result(&result); err != nil {
		return true
	}
	return !beganAt(newer, result.After)
}
