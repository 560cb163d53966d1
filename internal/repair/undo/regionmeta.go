package undo

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// region-meta is PD's database of region descriptors. A repair moves it into undo files inside PD's
// directory, with the same repair id as the undo files of the stores. The result in the undo files
// of a store lists these directories. So undo and discard of a store can treat PD, too.
//
// In this file, t has the undo files of the store, and t.J is their journal. notes are lines for
// the operator.

const metaIsBack = "PD's region cache (region-meta) is restored: "

// pdDirsOf returns the directories of PD whose region-meta a repair has set aside. For a copy of
// the repaired store it only adds a note: these directories belong to the original.
func pdDirsOf(t *journal.Tx, notes *[]string) []string {
	r := new(agent.Result)
	// Without a readable result, no directory is known. If the result was never written, PD has no
	// undo files: a repair moves region-meta only after it has written all results.
	if t.Result(r) != nil {
		return nil
	}
	if isCopy, _ := t.IsCopy(); isCopy && len(r.PDDirs) > 0 {
		*notes = append(*notes, fmt.Sprintf("the store is a copy of %s: PD in %s stays as it is",
			t.J.Dir, strings.Join(r.PDDirs, ", ")))
		return nil
	}
	return r.PDDirs
}

// restoreMeta gives region-meta back to the PD directories of a repair, and adds the outcomes to
// notes. It fails only if it is interrupted.
func restoreMeta(fs fsys.FS, t *journal.Tx, notes *[]string) error {
	for _, dir := range pdDirsOf(t, notes) {
		if tx, err := journal.Open(fs, dir, t.J.PlanID); err != nil ||
			tx.J.State == journal.Undone {
			continue // it was undone with another store, or discarded
		}
		_, err := Undo(fs, dir, Options{RepairID: t.J.PlanID})
		switch {
		case errors.Is(err, errs.ErrInterrupted):
			return err
		case err != nil:
			const discard = false
			*notes = append(*notes, metaFailureNote(discard, dir, err))
		default:
			*notes = append(*notes, metaIsBack+dir)
		}
	}
	return nil
}

// discardMeta deletes the undo files of region-meta that belong to a repair.
func discardMeta(fs fsys.FS, t *journal.Tx) (notes []string) {
	for _, dir := range pdDirsOf(t, &notes) {
		if _, err := journal.Open(fs, dir, t.J.PlanID); err != nil {
			continue // for example, it was discarded with another store
		}
		if _, err := Discard(fs, dir, Options{RepairID: t.J.PlanID}); err != nil {
			const discard = true
			notes = append(notes, metaFailureNote(discard, dir, err))
		}
	}
	return notes
}

// metaFailureNote says that undo, or discard, has failed for the region-meta of a directory.
func metaFailureNote(discard bool, dir string, err error) string {
	if discard {
		return hint.Say("the undo files of region-meta are still there: %v. When PD is stopped: "+
			"`discard %D`", err, dir).String()
	}
	return fmt.Sprintf("PD works without its old region-meta, which stays an undo file: %v", err)
}
