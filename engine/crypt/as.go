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
	layer := findLayer(fs)
	if err != nil || layer == nil {
		return f, err
	}
	from, to, _, err := layer.locateBoth(like, name)
	if err == nil && to.store == nil {
		return f, nil
	}
	if err = errors.Join(err, f.Close()); err == nil && from.entry(from.name) != nil {
		err = to.set(to.name, from.entry(from.name))
	}
	if err != nil {
		return nil, err
	}
	return fs.OpenReadWrite(name, base.DiskWriteCategory)
}
