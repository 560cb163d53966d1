package crypt

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// As decrypts an opened file with the key that the file dictionary has for name. It is for a file
// that somebody else has moved: the dictionary still has the old name. As closes the file if it
// fails.
func As(fs base.FS, file vfs.File, name string) (vfs.File, error) {
	layer := findLayer(fs)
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

// CreateAs creates a file with the key that the dictionary has for like, to write the content of
// that file again. If the new file is renamed to like, a moved original stays readable.
func CreateAs(fs base.FS, name, like string) (vfs.File, error) {
	f, err := fs.Create(name, base.DiskWriteCategory)
	if err != nil {
		return f, err
	}
	layer := findLayer(fs)
	if layer == nil {
		return f, nil
	}
	from, to, _, err := layer.locateBoth(like, name)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if to.store == nil {
		return f, nil
	}
	// f would encrypt with the entry that Create has made. Replace that, and open the file again.
	if err := f.Close(); err != nil {
		return nil, err
	}
	if e := from.entry(from.name); e != nil {
		if err := to.set(to.name, e); err != nil {
			return nil, err
		}
	}
	return fs.OpenReadWrite(name, base.DiskWriteCategory)
}
