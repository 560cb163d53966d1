package crypt

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// With encryption at rest, TiKV's file dictionary maps the name of each file to its key and IV. If
// somebody else moves a file, for example fsck into lost+found, the dictionary knows only the old
// name. The functions here read such a file, and write a copy of it, with the entry of the old
// name.

// As returns a decrypting view of an opened file that once had the path name. If fs has no
// encryption layer, or name was not encrypted, it returns file itself. As closes file if it fails.
func As(fs fsys.FS, file vfs.File, name string) (vfs.File, error) {
	layer := fsys.Layer[*FS](fs)
	if layer == nil {
		return file, nil
	}
	p, err := layer.locateFile(name)
	if err != nil {
		file.Close()
		return nil, err
	}
	return p.wrapFile(file, nil)
}

// CreateAs creates the file name with the key and the IV that the dictionary has for like. The
// caller copies the moved file into it, and then renames it to like. The dictionary entry of like
// is thus the same as before, and still decrypts the moved original.
func CreateAs(fs fsys.FS, name, like string) (vfs.File, error) {
	f, err := fs.Create(name, fsys.DiskWriteCategory)
	if err != nil {
		return f, err
	}
	layer := fsys.Layer[*FS](fs)
	if layer == nil {
		return f, nil
	}
	from, to, _, err := layer.locateBoth(like, name)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if to.store == nil { // the file is in no encrypted store
		return f, nil
	}
	// Create has made a new dictionary entry for name, and f encrypts with it. Overwrite that entry
	// with the one of like, and reopen the file so that the change takes effect.
	if err := f.Close(); err != nil {
		return nil, err
	}
	if e := from.entry(from.name); e != nil {
		if err := to.set(to.name, e); err != nil {
			return nil, err
		}
	}
	return fs.OpenReadWrite(name, fsys.DiskWriteCategory)
}
