package fsys

import (
	"errors"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Many readers go on after an error, because they must get past damage. After a transient error,
// their conclusion is wrong: for example, that an intact replica has lost its raft log. So the
// Rescue remembers such an error, whatever the reader makes of it, and no repair writes after it.

// transientErrors say nothing about a file. A network file system has lost its server, or the
// machine is short of file descriptors or memory.
var transientErrors = []syscall.Errno{
	syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN, syscall.ECONNABORTED, syscall.EHOSTDOWN,
	syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM,
}

// IsTransient tells whether a file operation has failed for a reason that may pass.
func IsTransient(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && slices.Contains(transientErrors, errno)
}

// noteIfTransient remembers the error of a read, if it is the first transient one.
func (r *Rescue) noteIfTransient(op, path string, err error) {
	if !IsTransient(err) {
		return
	}
	next := "the files may be intact: check the mount and the free memory before you try again"
	if errors.Is(err, syscall.EMFILE) {
		next = errs.MoreFiles
	}
	r.transient.CompareAndSwap(nil,
		&errs.Error{Class: errs.ErrIO, Op: op, Path: path, Err: err, Advice: hint.Words(next)})
}

// TransientError returns the first transient error of a read from fs. It returns nil if there was
// none, or if fs has no Rescue.
func TransientError(fs vfs.FS) error {
	if r := rescueOf(fs); r != nil && r.transient.Load() != nil {
		return r.transient.Load()
	}
	return nil
}
