package edit

import (
	"io"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
)

// Package found finds missing files of a store elsewhere, for example in lost+found. Its result is
// a view: a file system that shows those files at their proper paths, although nothing has moved.
// This file copies them into the store as a part of an edit.

// PutBack stages a copy of the file that the view of the store shows at path. If there is another
// file at path, the copy replaces it, and undo restores it.
func (t *Tx) PutBack(path string) error {
	in, err := t.view.Open(path)
	if err != nil {
		return base.IO("open", path, err)
	}
	defer in.Close()
	out, err := crypt.CreateAs(t.fs, t.Staged(path), path)
	if err != nil {
		return base.IO("create", t.Staged(path), err)
	}
	_, err = io.Copy(struct{ io.Writer }{out}, struct{ io.Reader }{in})
	if err := base.Finish(out, err); err != nil {
		return base.IO("copy to", t.Staged(path), err)
	}
	if err := t.Add(path, path); err != nil || t.isOnlyInView(path) {
		return err
	}
	if err := t.Save(path); err != nil {
		return err
	}
	return t.Log(path, "")
}

// isOnlyInView tells whether a file exists only in the view of the store.
func (t *Tx) isOnlyInView(path string) bool {
	if !t.view.Shows(path) {
		return false
	}
	_, err := t.fs.Stat(path)
	return isNotExist(err)
}

// needsNoSaving tells whether a file of the view is not in the store, or was saved by PutBack.
func (t *Tx) needsNoSaving(path string) bool {
	if !t.view.Shows(path) {
		return false
	}
	r, err := t.rel(path)
	return t.isOnlyInView(path) || err == nil && t.findSaved(r) != nil
}
