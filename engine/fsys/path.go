package fsys

import (
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Abs returns the absolute and clean form of a path that the operator has typed. Symbolic links in
// it stay: TiKV's own records name the same path.
func Abs(path string) (string, error) {
	if path == "" {
		return "", &errs.Error{Class: errs.ErrUsage, Op: "read the command line",
			Reason: "the name of a directory is empty",
			Advice: hint.Words("check the variable that should hold it")}
	}
	p, err := filepath.Abs(path)
	return p, errs.IO("find out the current directory for", path, err)
}

// RealPath returns a path without symbolic links. A file system in memory has none.
func RealPath(fs vfs.FS, path string) (string, error) {
	for ; fs != nil; fs = fs.Unwrap() {
		if _, ok := fs.(osFS); ok {
			real, err := filepath.EvalSymlinks(path)
			return real, errs.IO("resolve", path, err)
		}
	}
	return path, nil
}
