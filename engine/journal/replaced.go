package journal

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// The SSTs and write-ahead logs that a repair has replaced stay in the database directory until
// TiKV starts. If the MANIFEST is lost before that, a rebuild from the SSTs must not bring them
// back. So the journal lists them, and discard copies that list into the data directory.

// replacedPrefix begins the name of a file in the data directory that outlasts undo files. It has
// Journal.Replaced.
const replacedPrefix = UndoRoot + ".replaced-"

// keepReplaced writes Journal.Replaced to a file outside the undo files, if TiKV has not yet
// deleted all replaced files.
func (t *Tx) keepReplaced() error {
	if t.J.Replaced == nil || t.J.State != Done {
		return nil
	}
	var paths []string
	for _, s := range t.J.Saved {
		// A rewind also saves SSTs that stay in use.
		kind, number, _ := manifest.ParseFileName(filepath.Base(s.Path))
		_, isReplaced := slices.BinarySearch(t.J.Replaced.Tables, number)
		if kind == manifest.FileTable && isReplaced || filepath.Ext(s.Path) == ".log" {
			paths = append(paths, t.abs(s.Path))
		}
	}
	left, err := fsys.Existing(t.fs, paths)
	if err != nil {
		return err
	}
	if len(left) == 0 {
		return nil
	}
	return writeJSON(t.fs, t.fs.PathJoin(t.dir, replacedPrefix+t.J.PlanID), t.J.Replaced,
		fsys.ModelDir(t.fs, t.dir))
}

// Replaced returns the files of the key-value database that finished edits have replaced. They stay
// in its directory until TiKV starts. Only a reader without the MANIFEST needs to know them.
func Replaced(fs fsys.FS, dataDir string) (out []manifest.Replaced, err error) {
	names, err := fs.List(dataDir)
	if err != nil {
		return nil, errs.IO("list", dataDir, err)
	}
	slices.Sort(names)
	// The lists are in two places: in files of the data directory, and in the journals.
	for _, name := range names {
		if !strings.HasPrefix(name, replacedPrefix) {
			continue
		}
		var r manifest.Replaced
		err := readJSON(fs, fs.PathJoin(dataDir, name), fsys.LargeFile, &r)
		if errs.Unreadable(err) {
			continue // ignore a damaged list
		}
		if err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	edits, err := List(fs, dataDir)
	if err != nil {
		return out, err
	}
	for _, t := range edits {
		if t.J.Replaced != nil && (t.J.State == Done || t.J.State == Published) {
			out = append(out, *t.J.Replaced)
		}
	}
	return out, nil
}
