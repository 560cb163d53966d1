// Package errs has the classes of error that decide the exit status, and the form in which an error
// travels between hosts.
package errs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/hint"
)

// One sentinel per error class. Test with errors.Is; cmd maps each to its exit status in one
// switch.
var (
	// ErrProblems: problems were found and nothing was written. Exit 1.
	ErrProblems = errors.New("problems found")
	// ErrCorrupt: bytes on disk do not decode. Exit 2.
	ErrCorrupt = errors.New("store not cleanly readable")
	// ErrMendable is an ErrCorrupt that mend repairs. After ErrNoRaftDir, it does so only if the
	// operator declares the raft directory lost.
	ErrMendable  = fmt.Errorf("%w", ErrCorrupt)
	ErrNoRaftDir = fmt.Errorf("%w", ErrCorrupt)
	// ErrUnsupported: the bytes are legal but this tool does not handle them. Exit 2.
	ErrUnsupported = errors.New("not supported")
	// ErrPartial: stopped part way; a rerun is safe. Exit 3.
	ErrPartial = errors.New("stopped part way")
	// ErrFenced is the ErrPartial of a repair that has fenced stores, and that undo can revert.
	ErrFenced = fmt.Errorf("%w", ErrPartial)
	// ErrIO: the operating system refused a file operation. Exit 8.
	ErrIO = errors.New("i/o error")
	// ErrNotStore: the directory is not a TiKV (or PD) directory. Exit 10.
	ErrNotStore = errors.New("not a TiKV data directory")
	// ErrInUse: a live process holds a lock of the directory. Exit 11.
	ErrInUse = errors.New("directory in use")
	// ErrOtherRun is the ErrInUse of a lock that tikv-repair holds: to stop servers does not help.
	ErrOtherRun = fmt.Errorf("%w by tikv-repair", ErrInUse)
	// ErrPlanMismatch: the plan does not fit what is on disk. Exit 12.
	ErrPlanMismatch = errors.New("plan does not match the store")
	// ErrOtherRepair is the ErrPlanMismatch of a run that is not the one to finish an open repair.
	ErrOtherRepair = fmt.Errorf("%w", ErrPlanMismatch)
	// ErrUsage: the command line is wrong. Exit 16.
	ErrUsage = errors.New("usage")
	// ErrDeclined: the operator said no. Exit 32.
	ErrDeclined = errors.New("declined")
	// ErrInterrupted: SIGINT, SIGTERM or SIGHUP. Exit 130.
	ErrInterrupted = errors.New("interrupted")
)

// Error is an error of one class with all that an operator needs: what failed, where, why, and what
// to type next. Fields that do not apply are zero.
type Error struct {
	Class  error  // one of the sentinels above
	Op     string // what was attempted: "read MANIFEST", "open store"
	Path   string // file or directory
	Offset int64  // byte offset in Path; 0: all of Path
	CF     string // column family
	Region uint64 // region id
	Key    []byte // raw database key, printed in upper-case hex
	Reason string // why
	// Undecodable: Reason is in the terms of a file format, such as a wrong checksum of a block.
	Undecodable bool
	// DiskFails: the disk could not read some sectors, so the store must be copied first.
	DiskFails bool
	// Advice is what to do next.
	Advice hint.Message
	Err    error // cause
}

// Error returns one line: operation, path, offset, column family, region, key, reason, cause.
func (e *Error) Error() string {
	var b strings.Builder
	if e.Op != "" {
		b.WriteString(e.Op)
	} else {
		b.WriteString(e.Class.Error())
	}
	if e.Path != "" {
		fmt.Fprintf(&b, " %s", e.Path)
	}
	if e.Offset > 0 && e.Path != "" && errors.Is(e.Class, ErrCorrupt) {
		fmt.Fprintf(&b, " at offset %d", e.Offset)
	}
	if e.CF != "" {
		fmt.Fprintf(&b, ", column family %s", e.CF)
	}
	if e.Region != 0 {
		fmt.Fprintf(&b, ", region %d", e.Region)
	}
	if len(e.Key) > 0 {
		fmt.Fprintf(&b, ", key %X", e.Key)
	}
	if e.Reason != "" {
		fmt.Fprintf(&b, ": %s", e.Reason)
	}
	if e.Err != nil {
		fmt.Fprintf(&b, ": %v", e.Err)
	}
	return b.String()
}

// Unwrap lets errors.Is find both the class and the cause.
func (e *Error) Unwrap() []error {
	if e.Err == nil {
		return []error{e.Class}
	}
	return []error{e.Class, e.Err}
}

// Corruptf reports damage of path. With an offset, the error is Undecodable.
func Corruptf(path string, off int64, format string, args ...any) *Error {
	return &Error{Class: ErrCorrupt, Op: "read", Path: path, Offset: off, Undecodable: off > 0,
		Reason: fmt.Sprintf(format, args...)}
}

// Undecodablef is Corruptf for bytes that do not decode, and may be the first ones of path.
func Undecodablef(path string, off int64, format string, args ...any) *Error {
	e := Corruptf(path, off, format, args...)
	e.Undecodable = true
	return e
}

// IsUndecodable tells whether an Error in err's tree is Undecodable.
func IsUndecodable(err error) bool {
	return find(err, func(e *Error) bool { return e.Undecodable }) != nil
}

// DiskFails tells whether an Error in err's tree has that field set.
func DiskFails(err error) bool {
	return find(err, func(e *Error) bool { return e.DiskFails }) != nil
}

// find returns the outermost Error in err's tree that matches; nil if there is none.
func find(err error, matches func(*Error) bool) *Error {
	var e *Error
	for ; errors.As(err, &e); err = e.Err {
		if matches(e) {
			return e
		}
	}
	return nil
}

// Unsupportedf reports legal content of path that this tool refuses by name.
func Unsupportedf(path string, format string, args ...any) *Error {
	return &Error{Class: ErrUnsupported, Op: "read", Path: path,
		Reason: fmt.Sprintf(format, args...)}
}

// errMayBeNewer is the cause of the errors of UnknownTypef.
var errMayBeNewer = fmt.Errorf("%w, and may be from a newer TiKV", ErrUnsupported)

// UnknownTypef reports a version or a type that this tool does not know, although nothing points to
// damage: its checksum is right, or several files agree on it. The error is of both ErrCorrupt and
// ErrUnsupported. So readers skip the bytes as they skip damage, and go on. No repair may do that.
func UnknownTypef(path string, off int64, format string, args ...any) *Error {
	e := Corruptf(path, off, format, args...)
	e.Err = errMayBeNewer
	return e
}

// UseNewerTool is the next step after an error of class ErrUnsupported that has none of its own.
var UseNewerTool = hint.Words("change nothing, and use a newer release of this tool")

// IO wraps a failed file operation. It returns nil for a nil cause and leaves an *Error as it is.
func IO(op, path string, err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*Error](err); ok {
		return err
	}
	out := &Error{Class: ErrIO, Op: op, Path: path, Err: err}
	switch {
	case errors.Is(err, os.ErrPermission):
		out.Advice = hint.Words("run the command as the owner of the files, or as root")
	case errors.Is(err, syscall.EMFILE):
		out.Advice = hint.Words(MoreFiles)
	case errors.Is(err, syscall.EROFS):
		out.Advice = hint.Words("mount the file system for writing; --dry-run works without that")
	case errors.Is(err, syscall.EIO) && slices.Contains(readOps, op):
		out.Advice, out.DiskFails = FailingDisk, true
	}
	return out
}

// CopyFirst is the first step after the disk could not read a file: no command can repair a file
// that it cannot read to its end.
const CopyFirst = "the disk fails: first copy the files to a good disk with ddrescue, which fills " +
	"unreadable sectors"

// FailingDisk is the complete next step, if no repair of the store is unfinished.
var FailingDisk = hint.Say(CopyFirst + "; then, on the copy: `mend COPY`")

// readOps are the operations, as callers of IO name them, that change nothing on the disk.
var readOps = []string{"list", "open", "read", "stat"}

// Unreadable tells whether err means that bytes of a store are damaged or missing. After any other
// error, such as a missing permission, the data may be intact.
func Unreadable(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, os.ErrNotExist)
}

// IgnoreUnreadable returns nil for an error that is Unreadable, and any other error as it is. It is
// for readers that take what is left of a store whose damage is reported elsewhere.
func IgnoreUnreadable(err error) error {
	if Unreadable(err) {
		return nil
	}
	return err
}

// Advice returns the next step of the outermost Error in err's tree that has one.
func Advice(err error) hint.Message {
	if e := find(err, func(e *Error) bool { return e.Advice != nil }); e != nil {
		return e.Advice
	}
	return nil
}

// Next returns Advice as a sentence.
func Next(err error) string { return Advice(err).String() }

// Reason returns the text of an error without operation, path, column family, key and region. It is
// for problems that have these in fields of their own.
func Reason(err error) string {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return err.Error()
	}
	bare := *e
	bare.Op, bare.Path, bare.CF, bare.Key, bare.Region = "", "", "", nil, 0
	s := bare.Error()
	if bare.Class != nil {
		s = strings.TrimPrefix(strings.TrimPrefix(s, bare.Class.Error()), ": ")
	}
	if e.Offset > 0 && errors.Is(e.Class, ErrCorrupt) {
		s = fmt.Sprintf("at offset %d: %s", e.Offset, s)
	}
	return s
}

// Interrupted returns an error of class ErrInterrupted once ctx is cancelled.
func Interrupted(ctx context.Context) error {
	if ctx == nil || ctx.Err() == nil {
		return nil
	}
	return &Error{Class: ErrInterrupted, Op: "interrupted", Err: context.Cause(ctx)}
}

// IsInterrupted tells whether the run was stopped. Then err does not describe the store.
func IsInterrupted(err error) bool {
	return errors.Is(err, ErrInterrupted) || errors.Is(err, context.Canceled) ||
		errors.Is(err, context.DeadlineExceeded)
}

// MoreFiles is the next step if the process has too few file descriptors.
const MoreFiles = "raise the limit for this command, and run it again: ulimit -n 1000000"
