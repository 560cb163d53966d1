package fsys

import "github.com/cockroachdb/pebble/v2/vfs"

// NewMem is memfs.New, which the tests inside this package cannot import.
var NewMem func(vfs.FS) FS
