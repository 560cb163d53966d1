package journal

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// This file has the edits that move files or directories into the undo files, such as TiKV's
// last_tikv.toml or PD's region-meta. A server that starts meanwhile recreates these two. The
// recreated ones move into the undo files, too, below again/.

// Witness is a file that an engine writes anew at each start, with its content before the edit.
// CURRENT of a RocksDB names another MANIFEST after each open (tikv/rocksdb 8.10.tikv
// db/version_set.cc). Any other content means that an engine has used the directory since.
type Witness struct {
	Path    string `json:"path"`
	Content string `json:"content"`
}

// Rename is a directory that moves into the undo files with one rename.
//
// Invariant: in states begun and staged the directory is at Path or, after a crash, at UndoPath. In
// states published and done it is at UndoPath, in state undone at Path.
type Rename struct {
	Path     string `json:"path"`
	UndoPath string `json:"backup"`
	Bytes    int64  `json:"bytes"`
}

// Moves lists what an edit moves into the undo files.
type Moves struct {
	// moved by link and remove: the link in the undo files exists before the original is removed
	Files   []string
	Dirs    []string // moved by rename
	Witness []string // not moved: their content shows later whether an engine was started
	// Fence keeps TiKV from starting meanwhile. PD has no such file: only the journal shows that an
	// edit of its directory was interrupted.
	Fence bool
	// Ordered is for Files that depend on each other. They always leave one by one. Undo then also
	// puts them back one by one, the last one first. So a crash leaves only the states that
	// publishing can leave, too.
	Ordered bool
	// Write stages new files in the directories NewIn. They are in place before any of Files
	// leaves. It may be nil.
	Write func(*Tx) error
	NewIn []string
}

// recreatedDir is the part of the undo files for files and directories that a server has made again
// after the edit moved them away.
const recreatedDir = "again"

// BeginMoves begins an edit that moves files and directories away. It stages everything before
// it writes the fence. A start of TiKV that the fence stops still overwrites last_tikv.toml, so
// that file must be safe by then.
//
//	crash before the journal: a directory without a journal, as with Begin.
//	crash before the fence: nothing has moved; the journal says staged and there is no fence: a rerun abandons it and begins anew.
//	crash after: TiKV refuses to start; a rerun publishes.
func BeginMoves(fs fsys.FS, dataDir, planID, command string, plan any, m Moves,
	now time.Time) (*Tx, error) {
	t, err := begin(fs, dataDir, planID, command, plan, m.NewIn, now)
	if err != nil {
		return nil, err
	}
	t.J.Unfenced, t.J.Ordered = !m.Fence, m.Ordered
	if m.Write != nil {
		if err := m.Write(t); err != nil {
			_ = t.removeStaged() // it may have filled the disk; err is the more important error
			return nil, err
		}
	}
	for _, p := range m.Witness {
		if err := t.addWitness(p); err != nil {
			return nil, err
		}
	}
	for _, p := range m.Files {
		if err := t.MoveAway(p); err != nil {
			return nil, err
		}
	}
	for _, p := range m.Dirs {
		if err := t.moveDirAway(p); err != nil {
			return nil, err
		}
	}
	if m.Fence {
		if err := t.keepForeignMark(); err != nil {
			return nil, err
		}
	}
	if err := t.Stage(); err != nil {
		return nil, err
	}
	if !m.Fence {
		return t, nil
	}
	return t, engine.TakeOverMark(t.fs, dataDir, planID)
}

func (t *Tx) addWitness(path string) error {
	b, err := fsys.ReadFile(t.fs, path, fsys.SmallFile)
	if err != nil {
		return err
	}
	r, err := t.rel(path)
	if err != nil {
		return err
	}
	t.J.Witness = append(t.J.Witness, Witness{r, string(b)})
	return nil
}

// keepForeignMark saves a panic_mark_file that is not ours.
func (t *Tx) keepForeignMark() error {
	f, err := engine.ReadFence(t.fs, t.dir)
	if err != nil {
		return err
	}
	if f == nil || f.Ours {
		return nil
	}
	return t.keepMark(f)
}

// moveDirAway registers a directory that publishing moves into the undo files. It makes the parent
// of the new place now.
func (t *Tx) moveDirAway(path string) error {
	var r Rename
	var err error
	if r.Path, err = t.rel(path); err != nil {
		return err
	}
	names, err := t.fs.List(path)
	if err != nil {
		return errs.IO("list", path, err)
	}
	for _, n := range names {
		st, err := t.fs.Stat(t.fs.PathJoin(path, n))
		if err != nil {
			return errs.IO("stat", t.fs.PathJoin(path, n), err)
		}
		r.Bytes += st.Size()
	}
	dest := t.fs.PathJoin(t.journalDir, "files", r.Path)
	if err := mkdirDurable(t.fs, t.dir, t.fs.PathDir(dest)); err != nil {
		return err
	}
	r.UndoPath, err = t.rel(dest)
	if err != nil {
		return err
	}
	t.J.Renames = append(t.J.Renames, r)
	return nil
}

// Abandon ends an edit that was interrupted before its fence was written, when nothing had moved
// yet. It can be called twice.
func (t *Tx) Abandon() error {
	t.J.State = Undone
	return t.saveJournal()
}

// applyRenames moves the directories into the undo files. It is idempotent.
//
//	crash between rename and sync: the directory is in one of the two places; a rerun finds out which.
func (t *Tx) applyRenames() error { return t.moveDirs(intoUndoFiles) }

// renameBack is the inverse of applyRenames.
func (t *Tx) renameBack() error { return t.moveDirs(outOfUndoFiles) }

// The directions of moveDirs.
const intoUndoFiles, outOfUndoFiles = false, true

// locateDir tells whether the directory of r exists in the store, and whether it exists in the undo
// files.
func (t *Tx) locateDir(r Rename) (inStore, inUndoFiles bool, err error) {
	inStore, storeErr := fsys.Exists(t.fs, t.abs(r.Path))
	inUndoFiles, undoErr := fsys.Exists(t.fs, t.abs(r.UndoPath))
	return inStore, inUndoFiles, cmp.Or(storeErr, undoErr)
}

// moveDirs renames each directory of Renames into the undo files, or out of it if back is set. It
// skips the rename if an earlier run has done it.
func (t *Tx) moveDirs(back bool) error {
	for _, r := range t.J.Renames {
		p, b := t.abs(r.Path), t.abs(r.UndoPath)
		inStore, inUndoFiles, err := t.locateDir(r)
		if err != nil {
			return err
		}
		if inStore && inUndoFiles {
			// PD was started after a crash and has made a new directory.
			if err := t.setRecreatedDirAside(p); err != nil {
				return err
			}
			inStore = false
		}
		if !inStore && !inUndoFiles {
			return t.changedError(p, "the directory is missing, and it is not among the undo files")
		}
		from, to, pending := p, b, inStore
		if back {
			from, to, pending = b, p, inUndoFiles
		}
		if pending {
			if err := t.fs.Rename(from, to); err != nil {
				return errs.IO("rename to", to, err)
			}
		}
		// Sync the new parent first: the old name must not disappear from the disk before the new
		// one is durable.
		for _, d := range []string{t.fs.PathDir(to), t.fs.PathDir(from)} {
			if err := fsys.SyncDir(t.fs, d); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkWitness refuses if an engine has been started since the edit.
func (t *Tx) checkWitness() error {
	for _, w := range t.J.Witness {
		p := t.abs(w.Path)
		content, err := fsys.ReadFile(t.fs, p, fsys.SmallFile)
		if err != nil {
			return err
		}
		if string(content) != w.Content {
			return t.changedError(p, "it holds %q, before the repair it held %q",
				strings.TrimSpace(string(content)), strings.TrimSpace(w.Content))
		}
	}
	return nil
}

// checkRenames refuses an undo if there is a new directory in the place of one that was moved: PD
// has been started since. It allows an undo that has begun to continue.
func (t *Tx) checkRenames() error {
	if t.J.State == Undoing {
		return nil
	}
	for _, r := range t.J.Renames {
		p, b := t.abs(r.Path), t.abs(r.UndoPath)
		inStore, inUndoFiles, err := t.locateDir(r)
		if err != nil {
			return err
		}
		if !inStore || !inUndoFiles {
			continue
		}
		// If both directories have the same content, a crash has interrupted the rename.
		if same, err := t.sameDir(p, b); err != nil {
			return err
		} else if !same {
			return t.changedError(p, "there is a new directory: PD has been started")
		}
	}
	return nil
}

// sameDir compares two flat directories by names and content.
func (t *Tx) sameDir(a, b string) (bool, error) {
	x, err := t.fs.List(a)
	if err != nil {
		return false, errs.IO("list", a, err)
	}
	y, err := t.fs.List(b)
	if err != nil {
		return false, errs.IO("list", b, err)
	}
	slices.Sort(x)
	slices.Sort(y)
	if !slices.Equal(x, y) {
		return false, nil
	}
	for _, n := range x {
		sizeA, sumA, err := t.digest(t.fs.PathJoin(a, n))
		if err != nil {
			return false, err
		}
		sizeB, sumB, err := t.digest(t.fs.PathJoin(b, n))
		if err != nil {
			return false, err
		}
		if sizeA != sizeB || sumA != sumB {
			return false, nil
		}
	}
	return true, nil
}

// isRewrittenAtStart tells whether TiKV writes the file even if the fence stops its start
// (tikv/tikv master components/server/src/setup.rs validate_and_persist_config runs before
// common.rs checks panic_mark_file).
func isRewrittenAtStart(path string) bool { return path == engine.LastConfig }

// SetAgainAside moves into the undo files what a server has made again after this edit moved it
// away. That is last_tikv.toml after a start that the fence stopped, and region-meta after a start
// of PD. It is idempotent.
func (t *Tx) SetAgainAside() error {
	for _, m := range t.J.Moved {
		p := t.abs(m)
		there, err := fsys.Exists(t.fs, p)
		if err != nil {
			return err
		}
		if !there || !isRewrittenAtStart(m) {
			continue
		}
		if kept, err := t.setRecreatedFileAside(m); err != nil {
			return err
		} else if kept != "" {
			continue
		}
		// The file is the same as the saved one, so no second copy is needed.
		if err := t.remove(p); err != nil {
			return err
		}
	}
	for _, r := range t.J.Renames {
		p := t.abs(r.Path)
		there, err := fsys.Exists(t.fs, p)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		if err := t.setRecreatedDirAside(p); err != nil {
			return err
		}
	}
	return nil
}

// Again lists the files and directories that SetAgainAside has moved.
func (t *Tx) Again() ([]string, error) {
	dir := t.fs.PathJoin(t.journalDir, recreatedDir)
	names, err := t.fs.List(dir)
	if isNotExist(err) {
		return nil, nil
	}
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	slices.Sort(names)
	for i, n := range names {
		names[i] = t.fs.PathJoin(dir, n)
	}
	return names, nil
}

// setRecreatedFileAside moves a file that a stopped start has written again into the undo files. It
// returns the new path, or "" if there is no file or it equals the saved one. The new name is
// durable before the old one is removed.
func (t *Tx) setRecreatedFileAside(moved string) (string, error) {
	p := t.abs(moved)
	s := t.findSaved(moved)
	if !isRewrittenAtStart(moved) || s == nil {
		return "", nil
	}
	if there, err := fsys.Exists(t.fs, p); err != nil || !there {
		return "", err
	}
	content, err := fsys.ReadFile(t.fs, p, fsys.MediumFile)
	if err != nil {
		return "", err
	}
	old, err := fsys.ReadFile(t.fs, t.abs(s.UndoPath), fsys.MediumFile)
	if err != nil {
		return "", err
	}
	if bytes.Equal(content, old) {
		return "", nil
	}
	kept, err := t.saveRecreatedFile(p, content)
	if err != nil {
		return "", err
	}
	return kept, t.remove(p)
}

// saveRecreatedFile makes a link of a file in the undo files. If the undo files have a file with
// the same content, that is enough: every stopped start writes the same.
func (t *Tx) saveRecreatedFile(p string, content []byte) (string, error) {
	dest, err := t.chooseRecreatedName(t.fs.PathBase(p), func(have string) (bool, error) {
		b, err := fsys.ReadFile(t.fs, have, fsys.MediumFile)
		return bytes.Equal(b, content), err
	})
	if err != nil {
		return "", err
	}
	there, err := fsys.Exists(t.fs, dest)
	if err != nil {
		return "", err
	}
	if !there {
		if err := t.link(p, dest); err != nil {
			// If a crash leaves an incomplete copy, the next run makes another one: the content
			// differs.
			if err := t.copyFile(p, dest); err != nil {
				return "", err
			}
		}
	}
	return dest, fsys.SyncDir(t.fs, t.fs.PathDir(dest))
}

// setRecreatedDirAside durably moves a directory that a server has recreated into the undo files.
func (t *Tx) setRecreatedDirAside(p string) error {
	dest, err := t.chooseRecreatedName(t.fs.PathBase(p), func(string) (bool, error) {
		return false, nil
	})
	if err != nil {
		return err
	}
	if err := t.fs.Rename(p, dest); err != nil {
		return errs.IO("set aside", p, err)
	}
	if err := fsys.SyncDir(t.fs, t.fs.PathDir(dest)); err != nil {
		return err
	}
	return fsys.SyncDir(t.fs, t.fs.PathDir(p))
}

// chooseRecreatedName returns a free name in the undo files, or one for which same is true.
func (t *Tx) chooseRecreatedName(name string, same func(string) (bool, error)) (string, error) {
	dir := t.fs.PathJoin(t.journalDir, recreatedDir)
	if err := mkdirDurable(t.fs, t.dir, dir); err != nil {
		return "", err
	}
	for n := 1; ; n++ {
		p := t.fs.PathJoin(dir, fmt.Sprintf("%s.%d", name, n))
		there, err := fsys.Exists(t.fs, p)
		if err != nil || !there {
			return p, err
		}
		if ok, err := same(p); err != nil || ok {
			return p, err
		}
	}
}
