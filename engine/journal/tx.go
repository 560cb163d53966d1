package journal

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// Tx changes the files of one data directory, so that the change can be continued after a crash, or
// undone. The caller must hold the exclusive locks of the directory, and calls in this order:
//   - Begin makes the undo directory and the fence.
//   - Create and Add write new files under temporary names. Save links old files into the undo
//     files.
//   - Stage makes these files durable, and lists them in the journal J.
//   - Publish puts the new files in place, and Finish removes the fence.
//
// The journal also has Cuts, Switches and Logs. A cut truncates a file, and keeps its tail in the
// undo files. A switch replaces a small file such as CURRENT, and so activates the new files. A log
// is a new file to which an engine (RocksDB, raft-engine) will append.
type Tx struct {
	fs         fsys.FS
	view       *fsys.View // fs, plus missing files of the store found elsewhere, as in lost+found
	dir        string     // data directory
	journalDir string     // undo directory of this plan, or its record
	J          Journal
}

// UndoDir returns the directory with the journal, the plan and the result: that of the undo files,
// or the record.
func (t *Tx) UndoDir() string { return t.journalDir }

// UndoDir returns the undo directory of a plan.
func UndoDir(fs fsys.FS, dataDir, planID string) string {
	return fs.PathJoin(dataDir, UndoRoot, planID)
}

// Begin makes the undo directory with the plan and an empty journal, then the fence. dirs are the
// directories that will get staged files. Begin saves a foreign panic_mark_file before it replaces
// the file; the operator has accepted this by then.
//
//	crash before the fence is durable: the store is untouched; a rerun begins a new plan, status shows the old one as begun.
//	crash after: TiKV refuses to start; a rerun finds the plan id in the fence and continues.
func Begin(fs fsys.FS, dataDir, planID, command string, plan any, dirs []string,
	now time.Time) (*Tx, error) {
	t, err := begin(fs, dataDir, planID, command, plan, dirs, now)
	if err != nil {
		return nil, err
	}
	if err := t.keepForeignMark(); err != nil {
		return nil, err
	}
	if err := t.saveJournal(); err != nil {
		return nil, err
	}
	return t, engine.TakeOverMark(t.fs, dataDir, planID)
}

// keepMark saves TiKV's own panic_mark_file in the undo files. The copy is durable before a journal
// says that it exists.
func (t *Tx) keepMark(f *engine.Fence) error {
	if err := fsys.WriteFileSync(t.fs, t.fs.PathJoin(t.journalDir, engine.PanicMark), f.Raw,
		t.fs.PathJoin(t.dir, engine.PanicMark)); err != nil {
		return err
	}
	t.J.ForeignPanicMark = true
	return fsys.SyncDir(t.fs, t.journalDir)
}

func newTx(fs fsys.FS, dataDir, planID string) *Tx {
	dir := fs.PathJoin(dataDir) // clean: paths are compared with it
	view, ok := fs.(*fsys.View)
	if !ok {
		view = fsys.NewView(fs)
	}
	return &Tx{fs: fsys.Intact(view.FS), view: view, dir: dir, journalDir: UndoDir(fs, dir, planID)}
}

// begin makes the undo directory with the plan. It does not write the journal yet.
func begin(fs fsys.FS, dataDir, planID, command string, plan any, dirs []string, now time.Time) (
	*Tx, error) {
	t := newTx(fs, dataDir, planID)
	fs = t.fs
	t.J = Journal{Format: journalFormat, PlanID: planID, Command: command, State: Begun, Dir: t.dir,
		Started: now.UTC().Format(startedLayout)}
	t.J.Host, _ = os.Hostname() // without a name, OnSameHost is false
	earlier, err := List(fs, t.dir)
	if err != nil {
		return nil, err
	}
	t.J.Sequence = 1
	if len(earlier) > 0 {
		t.J.Sequence += earlier[len(earlier)-1].J.Sequence
	}
	for _, d := range dirs {
		r, err := t.rel(d)
		if err != nil {
			return nil, err
		}
		t.J.Dirs = append(t.J.Dirs, r)
	}
	root := fs.PathJoin(t.dir, UndoRoot)
	if st, err := fs.Stat(root); err == nil && !st.IsDir() {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "make the undo directory", Path: root,
			Reason: "there is a file with this name; nothing was written",
			Advice: hint.Words("mv " + root + " " + t.dir + "/..   (if it is the program, " +
				"run it from there)")}
	}
	if err := mkdirDurable(fs, t.dir, t.journalDir); err != nil {
		return nil, err
	}
	if err := writeLine(fs, fs.PathJoin(t.journalDir, "plan.json"), plan); err != nil {
		return nil, err
	}
	return t, t.reserveSpace()
}

// mkdirDurable makes dir and its missing parents below root, and syncs every parent.
func mkdirDurable(fs fsys.FS, root, dir string) error {
	if err := fsys.MakeDir(fs, dir); err != nil {
		return err
	}
	for d := fs.PathDir(dir); len(d) >= len(strings.TrimSuffix(root, "/")); d = fs.PathDir(d) {
		if err := fsys.SyncDir(fs, d); err != nil {
			return err
		}
		if d == fs.PathDir(d) {
			break
		}
	}
	return nil
}

// Open loads the edit of a plan. If there are no undo files, the error has class ErrPlanMismatch.
func Open(fs fsys.FS, dataDir, planID string) (*Tx, error) {
	t, err := locate(fs, dataDir, planID)
	if err != nil {
		return nil, err
	}
	file := fs.PathJoin(t.journalDir, "journal.json")
	t.J = Journal{}
	err = readJSON(fs, file, fsys.LargeFile, &t.J)
	if errors.Is(err, os.ErrNotExist) {
		return nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "open undo files",
			Path: t.journalDir, Reason: fmt.Sprintf("there is no journal of plan %s", planID),
			Advice: hint.Say("`status %D`", dataDir)}
	}
	if err != nil {
		return nil, err
	}
	if t.J.Format != journalFormat || t.J.PlanID != planID {
		return nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "open undo files",
			Path:   t.journalDir,
			Reason: fmt.Sprintf("journal of format %d for plan %q", t.J.Format, t.J.PlanID),
			Advice: hint.Words("use the version of tikv-repair that wrote the journal")}
	}
	t.J.upgrade()
	return t, t.J.check(file)
}

// Restart deletes the files of an interrupted staging, so that staging can begin anew. The state
// must be begun.
func (t *Tx) Restart() error {
	if t.J.State != Begun {
		return fmt.Errorf("restart of plan %s in state %s", t.J.PlanID, t.J.State)
	}
	if err := t.checkOwner(); err != nil {
		return err
	}
	t.J = t.J.withoutStaging()
	return t.removeStaged()
}

// removeStaged deletes staged files that were not published. They may have filled the disk.
func (t *Tx) removeStaged() error {
	for _, rd := range t.J.Dirs {
		d := t.abs(rd)
		names, err := t.fs.List(d)
		if err != nil && !isNotExist(err) { // the edit may not have created it yet
			return errs.IO("list", d, err)
		}
		for _, n := range names {
			if strings.HasSuffix(n, StagedSuffix) {
				if err := removeIfThere(t.fs, t.fs.PathJoin(d, n)); err != nil {
					return err
				}
			}
		}
	}
	return t.syncDirs()
}

// Create opens a new file under its staged name. The caller writes, syncs and closes it, then calls
// Add.
func (t *Tx) Create(final string) (vfs.File, error) {
	f, err := t.fs.Create(final+StagedSuffix, fsys.DiskWriteCategory)
	return f, errs.IO("create", final+StagedSuffix, err)
}

// Staged returns the path that a new file has until it is published.
func (t *Tx) Staged(final string) string { return final + StagedSuffix }

// Add registers a staged file that is complete and synced. The file gets the owner, group and mode
// of like.
func (t *Tx) Add(final, like string) error {
	like, err := t.view.Real(like)
	if err != nil {
		return err
	}
	if err := t.fs.CopyAttrs(final+StagedSuffix, like); err != nil {
		return err
	}
	return t.addCreated(final)
}

// addCreated adds a path to Journal.Created.
func (t *Tx) addCreated(final string) error {
	r, err := t.rel(final)
	if err != nil {
		return err
	}
	t.J.Created = append(t.J.Created, r)
	return nil
}

// Link stages an existing file by a hard link. It copies the file if a link is not possible. It
// also copies a file outside the data directory, because its owner may change it. The file at path
// remains.
func (t *Tx) Link(path, final, like string) (copied bool, err error) {
	staged := final + StagedSuffix
	relative, relErr := t.rel(path)
	inDataDir := relErr == nil && relative != path // rel returns an outside path unchanged
	linked := false
	if inDataDir {
		linkErr := t.link(path, staged)
		linked = linkErr == nil
	}
	if !linked {
		if err := t.copyFile(path, staged); err != nil {
			return true, err
		}
		return true, t.Add(final, like)
	}
	// The writer of the file may not have synced it.
	f, err := t.fs.Open(staged)
	if err != nil {
		return false, errs.IO("open", staged, err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return false, errs.IO("sync", staged, err)
	}
	return false, t.addCreated(final)
}

// Save makes a hard link in the undo files of a file that the edit stops referring to. Then undo
// still has the file if the engine or another tool deletes the original.
func (t *Tx) Save(path string) error {
	if t.cutIndex(path) >= 0 {
		return fmt.Errorf("cannot save %s by a hard link: the file is to be cut, and the link "+
			"would be cut too", path)
	}
	if t.needsNoSaving(path) {
		return nil
	}
	st, err := t.fs.Stat(path)
	if err != nil {
		return errs.IO("stat", path, err)
	}
	s := Saved{Bytes: st.Size()}
	if s.Path, err = t.rel(path); err != nil {
		return err
	}
	kept, copied, err := t.saveFile(path, "files")
	if err != nil {
		return err
	}
	s.Copied = copied
	if s.UndoPath, err = t.rel(kept); err != nil {
		return err
	}
	t.J.Saved = append(t.J.Saved, s)
	return nil
}

// MoveAway saves a file that publishing removes from its place. Undo puts the file back.
func (t *Tx) MoveAway(path string) error {
	if err := t.Save(path); err != nil {
		return err
	}
	if t.isOnlyInView(path) {
		return nil // the store has no file to remove
	}
	r, err := t.rel(path)
	if err != nil {
		return err
	}
	t.J.Moved = append(t.J.Moved, r)
	return nil
}

// applyMoves removes the files of Moved from their place. It is idempotent.
func (t *Tx) applyMoves() error {
	for _, m := range t.J.Moved {
		// A start that the fence stopped may have written this file again. Keep that version, too.
		if _, err := t.setRecreatedFileAside(m); err != nil {
			return err
		}
		if err := t.remove(t.abs(m)); err != nil {
			return err
		}
	}
	return nil
}

// Stage makes all staged and saved files durable, then records state staged. Nothing that an engine
// reads has changed yet.
//
//	crash before: state begun; a rerun stages anew. crash after: a rerun publishes.
func (t *Tx) Stage() error {
	// Prepare for undo: it needs an undo directory on each file system, and reserved disk space.
	if err := t.prepareBeside(); err != nil {
		return err
	}
	if err := t.reserveSpace(); err != nil {
		return err
	}
	// Collect the directories with new entries: those of the staged files, and those on the way to
	// each saved file and each tail in the undo files.
	seen := map[string]bool{}
	var dirs []string
	note := func(d string) {
		if !seen[d] {
			seen[d] = true
			dirs = append(dirs, d)
		}
	}
	for _, d := range t.J.Dirs {
		note(t.abs(d))
	}
	for _, s := range t.J.Saved {
		p := t.abs(s.UndoPath)
		for d := t.fs.PathDir(p); ; d = t.fs.PathDir(d) {
			note(d)
			// Stop at the undo directory, the data directory, the original file's directory, or the
			// root.
			if d == t.journalDir || d == t.dir || d == t.fs.PathDir(t.abs(s.Path)) ||
				d == t.fs.PathDir(d) {
				break
			}
		}
	}
	for _, c := range t.J.Cuts {
		for d := t.fs.PathDir(t.abs(c.Tail)); len(d) >= len(t.journalDir); d = t.fs.PathDir(d) {
			note(d)
		}
	}
	ph := progress.Begin(t.fs, "making it durable").Items(len(dirs), "directories")
	defer ph.End()
	for _, d := range dirs {
		if err := ph.Did(1); err != nil {
			return err
		}
		if err := fsys.SyncDir(t.fs, d); err != nil {
			return err
		}
	}
	t.J.State = Staged
	return t.saveJournal()
}

// Publish truncates the files of Cuts, renames the staged files to their final names, and then
// replaces the files of Switches. It is idempotent, so a rerun completes it after a crash:
//   - Between the cuts: the removed bytes were unreadable, and an engine would cut them off, too.
//   - Between the renames: nothing refers to the new files yet. An engine that ignored the fence
//     would purge them, and run on the old version. But it would read a renamed log file entirely.
//   - Around a switch: the database is on the old version or on the new one, never between. A rerun
//     tells which from the content of the file.
func (t *Tx) Publish() error {
	defer progress.Begin(t.fs, "publishing").End()
	if err := runInOrder(t.Check, t.checkStagedLogs, t.applyCuts); err != nil {
		return err
	}
	for _, c := range t.J.Created {
		final := t.abs(c)
		staged, err := fsys.Exists(t.fs, final+StagedSuffix)
		if err != nil {
			return err
		}
		if staged {
			if err := t.fs.Rename(final+StagedSuffix, final); err != nil {
				return errs.IO("rename to", final, err)
			}
			continue
		}
		published, err := fsys.Exists(t.fs, final)
		if err != nil {
			return err
		}
		if !published {
			return &errs.Error{Class: errs.ErrPlanMismatch, Op: "publish", Path: final,
				Reason: "both the staged file and the final one are missing",
				Advice: hint.Say("`undo %D`", t.dir)}
		}
	}
	if err := t.syncDirs(); err != nil {
		return err
	}
	for _, s := range t.J.Switches {
		p := t.abs(s.Path)
		_, isNew, _, err := s.compareContent(t)
		if err != nil {
			return err
		}
		if isNew {
			// An earlier run may have renamed the file and stopped before the sync.
			if err := fsys.SyncDir(t.fs, t.fs.PathDir(p)); err != nil {
				return err
			}
			continue
		}
		// Make each rename durable before the next one. Of two databases, the second must never be
		// the only one that is new.
		if err := fsys.RenameSync(t.fs, p+StagedSuffix, p); err != nil {
			return err
		}
	}
	// Remove old files last. The store is complete with them and without them, and their links in
	// the undo files are durable since staging.
	if err := runInOrder(t.syncDirs, t.applyMoves, t.applyRenames); err != nil {
		return err
	}
	t.J.State = Published
	return t.saveJournal()
}

// runInOrder calls the steps until one fails.
func runInOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (t *Tx) syncDirs() error {
	for _, d := range t.J.Dirs {
		if err := fsys.SyncDir(t.fs, t.abs(d)); err != nil && !isNotExist(err) {
			return err
		}
	}
	return nil
}

// Check compares every file of Switches, Cuts and Logs with the journal. Each must hold its old
// content or its new content. Anything else means that an engine or another tool has changed the
// store since.
func (t *Tx) Check() error {
	if err := runInOrder(t.checkOwner, t.checkCuts, t.checkLogs, t.checkWitness); err != nil {
		return err
	}
	for _, s := range t.J.Switches {
		isOld, isNew, content, err := s.compareContent(t)
		if err != nil {
			return err
		}
		if !isOld && !isNew {
			return &errs.Error{Class: errs.ErrPlanMismatch, Op: "compare with journal",
				Path: t.abs(s.Path),
				Reason: fmt.Sprintf("it holds %q; before the repair it held %q, after it %q: "+
					"TiKV or another tool has changed the store since",
					bytes.TrimSpace(content), strings.TrimSpace(s.oldContent()),
					strings.TrimSpace(s.New)),
				Advice: hint.Words("the saved files are in " + t.journalDir)}
		}
	}
	return nil
}
