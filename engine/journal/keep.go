package journal

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// saveFile makes a hard link of a file below part, a subdirectory of the undo files, and returns
// the link's path. If a hard link is not possible, it copies the file.
func (t *Tx) saveFile(path, part string) (kept string, copied bool, err error) {
	r, err := t.rel(path)
	if err != nil {
		return "", false, err
	}
	kept = t.fs.PathJoin(t.journalDir, part, strings.TrimPrefix(r, "/"))
	// Make the directory here, although link does it too: this error must end the call, while an
	// error of link only leads to a copy.
	if err := fsys.MakeDir(t.fs, t.fs.PathDir(kept)); err != nil {
		return "", false, err
	}
	err = t.link(path, kept)
	if errors.Is(err, syscall.EXDEV) {
		var dir string
		if dir, err = t.makeUndoDirBeside(t.fs.PathDir(path), part); err != nil {
			return "", false, err
		}
		kept = t.fs.PathJoin(dir, t.fs.PathBase(path))
		err = t.link(path, kept)
	}
	if err == nil {
		return kept, false, nil
	}
	return kept, true, t.copyFile(path, kept)
}

// makeUndoDirBeside makes the subdirectory part of the undo files inside dir, a directory on
// another file system than the data directory. Links and renames between file systems are not
// possible. No engine reads this part. The journal names it before it exists, so that discard finds
// it.
func (t *Tx) makeUndoDirBeside(dir, part string) (string, error) {
	root := t.fs.PathJoin(dir, UndoRoot+"-"+t.J.PlanID)
	r, err := t.rel(root)
	if err != nil {
		return "", err
	}
	if !slices.Contains(t.J.Beside, r) {
		t.J.Beside = append(t.J.Beside, r)
		if err := t.saveJournal(); err != nil {
			return "", err
		}
	}
	root = t.fs.PathJoin(root, part)
	return root, mkdirDurable(t.fs, dir, root)
}

// link makes a hard link of path at dest. It creates the directory of dest, and replaces an
// existing dest.
func (t *Tx) link(path, dest string) error {
	if err := fsys.MakeDir(t.fs, t.fs.PathDir(dest)); err != nil {
		return err
	}
	err := t.fs.Link(path, dest)
	if err != nil && errors.Is(err, os.ErrExist) {
		// An interrupted staging has left dest, maybe as an incomplete copy. The original is still
		// at path.
		if err := removeIfThere(t.fs, dest); err != nil {
			return err
		}
		err = t.fs.Link(path, dest)
	}
	return err
}

func (t *Tx) copyFile(path, dest string) error {
	in, err := t.fs.Open(path)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer in.Close()
	out, err := t.fs.Create(dest, fsys.DiskWriteCategory)
	if err != nil {
		return errs.IO("create", dest, err)
	}
	_, err = io.Copy(struct{ io.Writer }{out}, struct{ io.Reader }{in})
	if err := fsys.Finish(out, err); err != nil {
		return errs.IO("copy to", dest, err)
	}
	return t.fs.CopyAttrs(dest, path)
}
