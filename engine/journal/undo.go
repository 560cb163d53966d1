package journal

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// Undo follows the journal, t.J, which lists each kind of change that an edit makes:
//   - Saved: old files that the undo files keep. Undo links or copies them back.
//   - Created: new files. Undo moves them into the undo files.
//   - Logs: new files that an engine may append to. With Old, such a file has replaced a saved one.
//   - Switches: small files such as CURRENT, whose content was replaced. Undo writes the old one.
//   - Cuts: truncated files. Undo appends the tails that were cut off.
//   - Renames: directories that were moved into the undo files. Undo moves them back.

// Undo returns the store to its old state. It works in any state until TiKV is started on the
// result, and it is idempotent. It refuses (ErrPlanMismatch) if a switched file holds neither its
// old nor its new content, or if an engine has written to a new log file. A start that the fence
// stopped is no reason to refuse: it rewrites only last_tikv.toml.
//
// Undo calls verify before it removes the fence, and keeps the fence if verify returns an error. It
// does not call verify if nothing had been staged, because no file of the store was touched then.
//
// After a crash, run Undo again. It writes the fence before it restores any file, so TiKV cannot
// start in between. If the journal already says Undone, the rerun verifies the store again and
// removes the fence.
func (t *Tx) Undo(verify func() error) error {
	return runInOrder(t.BeginUndo, func() error { return t.Restore(verify) }, t.EndUndo)
}

// MayUndo returns why Undo would refuse. It writes nothing.
func (t *Tx) MayUndo() error {
	switch t.J.State {
	case Undone:
		return nil
	case Discarding:
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "undo", Path: t.journalDir,
			Reason: "a discard has begun: the undo files are incomplete",
			Advice: hint.Say("`discard %D`", t.dir)}
	}
	if t.LacksUndoFiles() {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "undo " + t.J.PlanID, Path: t.dir,
			Reason: "discard has deleted the undo files of this repair; nothing was written",
			Advice: hint.Say("`status %D`", t.dir)}
	}
	if err := t.CheckUndo(); err != nil {
		return err
	}
	if t.J.Unfenced { // a directory of PD has no fence
		return nil
	}
	f, err := engine.ReadFence(t.fs, t.dir)
	if err != nil {
		return err
	}
	return t.refuseOtherFence(f)
}

// BeginUndo, Restore and EndUndo are the steps of Undo, for the stores of a cluster, which take
// each step together. BeginUndo writes the fence, and records that the edit will not be finished.
func (t *Tx) BeginUndo() error {
	if t.J.State == Undone {
		return nil
	}
	// The disk may be full, so free space first. The reserve is a file that exists for this
	// purpose.
	if err := runInOrder(t.MayUndo, t.freeReserve, t.freeStaged); err != nil {
		return err
	}
	if !t.J.Unfenced {
		if err := t.Fence(); err != nil {
			return err
		}
	}
	t.J.State = Undoing
	return t.saveJournal()
}

// Restore puts the old files back, and calls verify. The fence stays.
func (t *Tx) Restore(verify func() error) error {
	if t.J.State == Undone {
		return t.verifyUndo(verify)
	}
	// The order matters. The old files must be back before CURRENT names the old MANIFEST. Only
	// then may the new files be moved away. The tails come last, because only the newest log file
	// may have an unreadable tail.
	if err := runInOrder(t.restoreSavedFiles, t.syncSavedDirs, t.renameBack, t.switchAllBack,
		t.syncDirs,
		t.moveCreatedToUndoFiles, t.restoreLogs, t.restoreTails); err != nil {
		return err
	}
	t.J.State = Undone
	if err := t.saveJournal(); err != nil {
		return err
	}
	return t.verifyUndo(verify)
}

// EndUndo removes the fence. Restore must have succeeded. No rows are deleted any more, so it first
// frees the files of Hold: they would take more space with each compaction.
func (t *Tx) EndUndo() error { return runInOrder(t.FreeHeld, t.removeFenceRestoringMark) }

// freeStaged deletes the files of an interrupted staging before undo writes anything: they may have
// filled the disk.
func (t *Tx) freeStaged() error {
	f, err := engine.ReadFence(t.fs, t.dir)
	if err != nil {
		return err
	}
	if t.J.State != Begun || f == nil || f.PlanID != t.J.PlanID {
		return nil
	}
	return t.removeStaged()
}

// restoreSavedFiles restores the saved files, except those that later steps put back.
func (t *Tx) restoreSavedFiles() error {
	later := map[string]bool{}
	for _, s := range t.J.Switches {
		later[s.Path] = true // switchAllBack: the journal holds their old content
	}
	for _, l := range t.J.Logs {
		if l.Old {
			later[l.Path] = true // restoreLogs, after the new files are moved away
		}
	}
	ph := progress.Begin(t.fs, "restoring the saved files").Items(len(t.J.Saved), "files")
	defer ph.End()
	files, restore := slices.All(t.J.Saved), t.restoreSavedFile
	if t.J.Ordered {
		files, restore = slices.Backward(t.J.Saved), t.restoreDurably
	}
	for _, s := range files {
		if err := ph.Did(1); err != nil {
			return err
		}
		if later[s.Path] {
			continue
		}
		if err := restore(s); err != nil {
			return err
		}
	}
	return nil
}

// switchAllBack undoes the switches in reverse order and makes each durable. So a crash leaves the
// databases only in combinations that publishing can leave, too.
func (t *Tx) switchAllBack() error {
	for _, s := range slices.Backward(t.J.Switches) {
		isOld, _, _, err := s.compareContent(t)
		if err != nil {
			return err
		}
		if isOld { // an earlier run may have stopped before the sync
			err = fsys.SyncDir(t.fs, t.fs.PathDir(t.abs(s.Path)))
		} else {
			err = t.switchBack(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// CheckUndo refuses if a server has been started since the edit.
func (t *Tx) CheckUndo() error {
	return runInOrder(t.Check, t.checkRenames, t.checkOrderedAreGone)
}

// verifyUndo verifies the store. If our fence is missing, the undo had already ended.
// Then it does not check the store, which may have changed since.
func (t *Tx) verifyUndo(verify func() error) error {
	f, err := engine.ReadFence(t.fs, t.dir)
	if err != nil {
		return err
	}
	if !t.isOwnFence(f) {
		return nil
	}
	// After the last step of the undo, a start that the fence stopped may have overwritten
	// last_tikv.toml.
	for _, s := range t.J.Saved {
		if !isRewrittenAtStart(s.Path) {
			continue
		}
		if err := t.restoreSavedFile(s); err != nil {
			return err
		}
		if err := fsys.SyncDir(t.fs, t.dir); err != nil {
			return err
		}
	}
	if len(t.J.Created)+len(t.J.Switches)+len(t.J.Cuts) > 0 && verify != nil {
		return verify()
	}
	return nil
}

// Fence makes sure that TiKV cannot start while the edit continues, or while undo moves files back.
// If a crash came between the journal and the fence, it writes the fence again.
func (t *Tx) Fence() error {
	f, err := engine.ReadFence(t.fs, t.dir)
	if err != nil {
		return err
	}
	if t.isOwnFence(f) {
		// The run that wrote the fence may have ended before it was durable.
		return fsys.SyncDir(t.fs, t.dir)
	}
	if err := t.refuseOtherFence(f); err != nil {
		return err
	}
	if f != nil && !t.J.ForeignPanicMark {
		// TiKV wrote its own panic_mark_file after the repair. Undo must not lose that file.
		if err := t.keepMark(f); err != nil {
			return err
		}
		if err := t.saveJournal(); err != nil {
			return err
		}
	}
	return engine.TakeOverMark(t.fs, t.dir, t.J.PlanID)
}

// isOwnFence tells whether f, which may be nil, is the fence of this edit.
func (t *Tx) isOwnFence(f *engine.Fence) bool {
	return f != nil && f.Ours && f.PlanID == t.J.PlanID
}

// refuseOtherFence refuses if f is the fence of another repair.
func (t *Tx) refuseOtherFence(f *engine.Fence) error {
	if f == nil || !f.Ours || f.PlanID == t.J.PlanID {
		return nil
	}
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "write the fence", Path: t.dir,
		Reason: fmt.Sprintf("another repair of this store, %s, is unfinished", f.PlanID),
		Advice: hint.Say("`undo --plan-id %s %D`", f.PlanID, t.dir)}
}

// removeFenceRestoringMark removes our fence. If the undo files hold a foreign panic_mark_file,
// that file takes the place of the fence.
func (t *Tx) removeFenceRestoringMark() error {
	f, err := engine.ReadFence(t.fs, t.dir)
	if err != nil {
		return err
	}
	if !t.isOwnFence(f) {
		return nil
	}
	if !t.J.ForeignPanicMark {
		return engine.RemoveFence(t.fs, t.dir, t.J.PlanID)
	}
	old := t.fs.PathJoin(t.journalDir, engine.PanicMark)
	raw, err := fsys.ReadFile(t.fs, old, fsys.SmallFile)
	if err != nil {
		return err
	}
	return fsys.ReplaceFile(t.fs, t.fs.PathJoin(t.dir, engine.PanicMark), ".tmp", raw, old)
}

// restoreSavedFile restores a saved file if it is missing from its place.
func (t *Tx) restoreSavedFile(s Saved) error {
	path, undoPath := t.abs(s.Path), t.abs(s.UndoPath)
	if _, err := t.setRecreatedFileAside(s.Path); err != nil {
		return err
	}
	st, err := t.fs.Stat(path)
	if err == nil && st.Size() == s.Bytes {
		return nil
	}
	if err != nil && !isNotExist(err) {
		return errs.IO("stat", path, err)
	}
	if err == nil {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "undo", Path: path,
			Reason: fmt.Sprintf("it has %d bytes, before the repair it had %d", st.Size(), s.Bytes),
			Advice: hint.Words("the saved file is " + undoPath)}
	}
	if err := t.fs.Link(undoPath, path); err == nil {
		return nil
	}
	// Copy, then rename, so that a rerun never finds an incomplete file.
	if err := t.copyFile(undoPath, path+StagedSuffix); err != nil {
		return err
	}
	return errs.IO("rename to", path, t.fs.Rename(path+StagedSuffix, path))
}

func (t *Tx) syncSavedDirs() error {
	seen := map[string]bool{}
	for _, s := range t.J.Saved {
		d := t.fs.PathDir(t.abs(s.Path))
		if !seen[d] {
			seen[d] = true
			if err := fsys.SyncDir(t.fs, d); err != nil {
				return err
			}
		}
	}
	return nil
}

// undonePart is the part of the undo files for files that an undo removes from the store.
const undonePart = "undone"

// moveCreatedToUndoFiles moves the published files to the undo files. Files that an engine may have
// used are deleted only by discard.
func (t *Tx) moveCreatedToUndoFiles() error {
	if err := t.removeStaged(); err != nil {
		return err
	}
	created := map[string][]string{} // by directory
	ph := progress.Begin(t.fs, "setting the new files aside").Items(len(t.J.Created), "files")
	defer ph.End()
	for _, c := range t.J.Created {
		if slices.ContainsFunc(t.J.Logs, func(l Log) bool { return l.Old && l.Path == c }) {
			continue // restoreLogs replaces this file by the old one
		}
		p := t.abs(c)
		created[t.fs.PathDir(p)] = append(created[t.fs.PathDir(p)], t.fs.PathBase(p))
	}
	for _, dir := range slices.Sorted(maps.Keys(created)) {
		relDir, err := t.rel(dir)
		if err != nil {
			return err
		}
		aside := t.fs.PathJoin(t.journalDir, undonePart, strings.TrimPrefix(relDir, "/"))
		if err := mkdirDurable(t.fs, t.dir, aside); err != nil {
			return err
		}
		for _, name := range created[dir] {
			if err := ph.Did(1); err != nil {
				return err
			}
			p := t.fs.PathJoin(dir, name)
			if there, err := fsys.Exists(t.fs, p); err != nil {
				return err
			} else if !there {
				continue // never published, or moved by an earlier run
			}
			err := t.fs.Rename(p, t.fs.PathJoin(aside, name))
			if errors.Is(err, syscall.EXDEV) { // the undo files are on another file system
				if aside, err = t.makeUndoDirBeside(dir, undonePart); err != nil {
					return err
				}
				err = t.fs.Rename(p, t.fs.PathJoin(aside, name))
			}
			if err != nil {
				return errs.IO("set aside", p, err)
			}
		}
		if err := fsys.SyncDir(t.fs, aside); err != nil {
			return err
		}
		if err := fsys.SyncDir(t.fs, dir); err != nil {
			return err
		}
	}
	return nil
}

func removeIfThere(fs fsys.FS, p string) error {
	if err := fs.Remove(p); err != nil && !isNotExist(err) {
		return errs.IO("remove", p, err)
	}
	return nil
}

// remove deletes a file or an empty directory, if it is there, and makes that durable.
func (t *Tx) remove(p string) error {
	if err := removeIfThere(t.fs, p); err != nil {
		return err
	}
	return fsys.SyncDir(t.fs, t.fs.PathDir(p))
}

// List loads the journals below a data directory, the oldest first. An undo directory without a
// journal has an empty state. A crash leaves one before the first journal is written or at the end
// of a discard.
func List(fs fsys.FS, dataDir string) ([]*Tx, error) {
	names, err := listIDs(fs, dataDir)
	if err != nil {
		return nil, err
	}
	var out []*Tx
	for _, n := range names {
		t, err := Open(fs, dataDir, n)
		switch {
		case errors.Is(err, os.ErrNotExist),
			errors.Is(err, errs.ErrPlanMismatch) && !hasJournal(fs, dataDir, n):
			// There is no journal, so the state stays empty.
			t = newTx(fs, dataDir, n)
			t.J.PlanID = n
		case errors.Is(err, errs.ErrCorrupt):
			t = newTx(fs, dataDir, n)
			t.J.PlanID, t.J.State = n, Unreadable
		case err != nil:
			return nil, err
		}
		out = append(out, t)
	}
	slices.SortStableFunc(out, func(a, b *Tx) int {
		return cmp.Or(cmp.Compare(a.J.Sequence, b.J.Sequence),
			cmp.Compare(a.J.Started, b.J.Started))
	})
	return out, nil
}

func hasJournal(fs fsys.FS, dataDir, planID string) bool {
	_, ok, err := Find(fs, dataDir, planID)
	return err == nil && ok
}

// LacksUndoFiles tells whether discard has deleted files that an undo needs. An idle edit needs
// none, so its record can still be undone together with the other stores of its repair.
func (t *Tx) LacksUndoFiles() bool { return t.J.Discarded && !t.J.Idle }

// InPlace tells whether the store holds this edit or a part of it.
func (t *Tx) InPlace() bool {
	switch t.J.State {
	case Begun, Staged, Published, Done, Undoing:
		return true
	}
	return false
}

// Bytes returns the size of all undo files. Discard frees them, or removes their second hard link.
func (t *Tx) Bytes() int64 {
	if t.J.Discarded {
		return 0
	}
	var n int64
	for _, s := range t.J.Saved {
		n += s.Bytes
	}
	for _, c := range t.J.Cuts {
		n += c.Old - c.New
	}
	for _, r := range t.J.Renames {
		n += r.Bytes
	}
	return n
}
