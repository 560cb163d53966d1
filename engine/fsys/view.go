package fsys

import (
	"errors"
	"maps"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Source is a file that a View shows under another name.
type Source struct {
	Open func(...vfs.OpenOption) (vfs.File, error)
	Info vfs.FileInfo
}

// View is a file system with extra files laid over it. For example, it can show lost+found/#1234 as
// db/000042.sst, so that a store can be read with that file before anything is moved. Open, Stat
// and List see the extra files. All changes go to the file system below.
type View struct {
	FS
	// shown has the files that With has added, by the path at which they appear.
	shown map[string]Source
}

// NewView returns a view that shows no more than fs.
func NewView(fs FS) *View { return &View{fs, map[string]Source{}} }

// With returns a view that also shows a file at path, instead of the one that may be there.
func (v *View) With(path string, s Source) *View {
	shown := maps.Clone(v.shown)
	shown[path] = s
	return &View{v.FS, shown}
}

// Shows tells whether the view has another file at path than the file system below.
func (v *View) Shows(path string) bool {
	_, ok := v.shown[path]
	return ok
}

// End makes the view show only the file system below. No other method may run meanwhile.
func (v *View) End() { clear(v.shown) }

// Unwrap returns the file system below.
func (v *View) Unwrap() vfs.FS { return v.FS }

func (v *View) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if s, ok := v.shown[name]; ok {
		return s.Open(o...)
	}
	return v.FS.Open(name, o...)
}

func (v *View) Stat(name string) (vfs.FileInfo, error) {
	if s, ok := v.shown[name]; ok {
		return s.Info, nil
	}
	return v.FS.Stat(name)
}

func (v *View) List(dir string) ([]string, error) {
	names, err := v.FS.List(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for path := range v.shown {
		if v.PathDir(path) != v.PathJoin(dir) {
			continue
		}
		err = nil // with a shown file, even a missing directory exists
		if !slices.Contains(names, v.PathBase(path)) {
			names = append(names, v.PathBase(path))
		}
	}
	return names, err
}

// Real returns an existing path from which to copy the owner and the mode for path. That is path
// itself, unless the view shows an extra file there. Such a file may not exist on disk, and a
// neighbour then stands in for it.
func (v *View) Real(path string) (string, error) {
	if !v.Shows(path) {
		return path, nil
	}
	like, err := Like(v.FS, path)
	if dir := v.PathDir(path); like == dir {
		// Like has found no file in dir. Take LOCK, or another file, of the directory above.
		return Like(v.FS, v.PathJoin(v.PathDir(dir), "LOCK"))
	}
	return like, err
}

func (v *View) CopyAttrs(name, like string) error {
	like, err := v.Real(like)
	if err != nil {
		return err
	}
	return v.FS.CopyAttrs(name, like)
}
