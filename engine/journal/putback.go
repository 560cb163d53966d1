package journal

import (
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Package lostfiles finds missing files of a store elsewhere, for example in lost+found. Its
// result is a view: a file system that shows those files at their proper paths, although nothing
// has moved. This file copies them into the store as a part of an edit.

// PutBack stages a copy of the file that the view of the store shows at path. If there is another
// file at path, the copy replaces it, and undo restores it.
func (t *Tx) PutBack(path string) error {
	in, err := t.view.Open(path)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer in.Close()
	out, err := crypt.CreateAs(t.fs, t.Staged(path), path)
	if err != nil {
		return errs.IO("create", t.Staged(path), err)
	}
	// The wrappers hide ReadFrom and WriteTo, so that io.Copy uses only Read and Write.
	_, err = io.Copy(struct{ io.Writer }{out}, struct{ io.Reader }{in})
	if err := fsys.Finish(out, err); err != nil {
		return errs.IO("copy to", t.Staged(path), err)
	}
	// Add registers the copy for publishing. If the store has no file at path, that is all.
	// Otherwise Save keeps the old file in the undo files.
	if err := t.Add(path, path); err != nil {
		return err
	}
	if t.isOnlyInView(path) {
		return nil
	}
	if err := t.Save(path); err != nil {
		return err
	}
	// Log is the journal's way to replace a file, even one that is no log: undo then restores the
	// saved file.
	const noNextLog = ""
	return t.Log(path, noNextLog)
}

// isOnlyInView tells whether the view has a found file for path (Shows), and the store itself has
// no file there.
func (t *Tx) isOnlyInView(path string) bool {
	if !t.view.Shows(path) {
		return false
	}
	_, err := t.fs.Stat(path)
	return isNotExist(err)
}

// needsNoSaving tells Save to skip a path for which the view has a found file, in two cases. The
// store has no file there, or its file is already in the undo files, as after PutBack.
func (t *Tx) needsNoSaving(path string) bool {
	if !t.view.Shows(path) {
		return false
	}
	if t.isOnlyInView(path) {
		return true
	}
	r, err := t.rel(path)
	return err == nil && t.findSaved(r) != nil
}
