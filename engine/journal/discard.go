package journal

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// Discard deletes the undo files and the record of a finished or undone repair, if MayDiscard
// allows it. Obsolete files in the store's own directories remain: the engine deletes them at its
// next start.
//
// Before it deletes the old files, Discard calls each function in keep. There the caller saves data
// that must outlast the undo files.
//
// After a crash, a second discard deletes the rest. The journal (t.J) is deleted last, so that run
// finds either the journal, or an empty undo directory.
func (t *Tx) Discard(keep ...func() error) error {
	if err := t.prepareDiscard(keep); err != nil {
		return err
	}
	// From the state Discarding on, undo refuses.
	if t.J.State == Done || t.J.State == Undone {
		t.J.State, t.J.Discarded = Discarding, false
		if err := t.saveJournal(); err != nil {
			return err
		}
	}
	if err := t.removeBeside(); err != nil {
		return err
	}
	return t.removeDirs(t.undoDir(), t.recordDir())
}

func (t *Tx) prepareDiscard(keep []func() error) error {
	// freeReserve frees the disk space that the undo files have reserved. keepReplaced saves the
	// list of replaced files outside of the undo files, because a rebuild of the MANIFEST needs it.
	if err := runInOrder(t.MayDiscard, t.freeReserve, t.keepReplaced); err != nil {
		return err
	}
	return runInOrder(keep...)
}

// MayDiscard returns the error with which Discard would refuse, or nil. It writes nothing. There
// are three reasons:
//   - The store still has the fence of this repair. Finish and undo need the journal, and the undo
//     files may hold the panic_mark_file that the fence replaced.
//   - The repair or its undo is unfinished. Undo files with a damaged journal (Unreadable) or
//     without a journal (state "") do not count as unfinished.
//   - The data directory is a copy, and the journal names files outside of it. These belong to the
//     original, see checkOwner.
func (t *Tx) MayDiscard() error {
	f, err := engine.ReadFence(t.fs, t.dir)
	if err != nil {
		return err
	}
	if t.isOwnFence(f) {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "discard", Path: t.journalDir,
			Reason: "the store still has the fence of this repair, and needs its undo files",
			Advice: hint.Say("run the interrupted command again, or: `undo %D`", t.dir)}
	}
	switch t.J.State {
	case Done, Undone, Discarding, Unreadable, "":
	default:
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "discard", Path: t.journalDir,
			Reason: fmt.Sprintf("the repair is unfinished (%s): it still needs its undo files",
				t.J.State),
			Advice: hint.Say("run the interrupted command again, or: `undo %D`", t.dir)}
	}
	return t.checkOwner()
}

// removeBeside deletes the parts of the undo files on other file systems. Only the journal lists
// them.
func (t *Tx) removeBeside() error {
	defer progress.Begin(t.fs, "removing the undo files").End()
	for _, b := range t.J.Beside {
		if err := progress.Stopped(t.fs); err != nil {
			return err
		}
		p := t.abs(b)
		if there, err := fsys.Exists(t.fs, p); err != nil {
			return err
		} else if !there {
			continue
		}
		if err := t.fs.RemoveAll(p); err != nil {
			return errs.IO("remove", p, err)
		}
		if err := fsys.SyncDir(t.fs, t.fs.PathDir(p)); err != nil {
			return err
		}
	}
	return nil
}

// empty deletes the content of a directory durably, except for some names.
func (t *Tx) empty(dir string, except ...string) error {
	defer progress.Begin(t.fs, "removing the undo files").End()
	names, err := t.fs.List(dir)
	if err != nil {
		return errs.IO("list", dir, err)
	}
	for _, n := range names {
		if slices.Contains(except, n) {
			continue
		}
		p := t.fs.PathJoin(dir, n)
		if err := t.fs.RemoveAll(p); err != nil && !isNotExist(err) {
			return errs.IO("remove", p, err)
		}
	}
	return fsys.SyncDir(t.fs, dir)
}

// removeDirs deletes those of some directories that exist, and the journal of each last.
func (t *Tx) removeDirs(dirs ...string) error {
	dirs, err := fsys.Existing(t.fs, dirs)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := t.empty(dir, "journal.json"); err != nil {
			return err
		}
		if err := removeIfThere(t.fs, t.fs.PathJoin(dir, "journal.json")); err != nil {
			return err
		}
		if err := t.remove(dir); err != nil {
			return err
		}
	}
	// Delete the directory of all undo files, too, if these were the last ones.
	root := t.fs.PathJoin(t.dir, UndoRoot)
	left, err := t.fs.List(root)
	if err != nil && !isNotExist(err) {
		return errs.IO("list", root, err)
	}
	if err != nil || len(left) > 0 {
		return nil
	}
	return t.remove(root)
}
