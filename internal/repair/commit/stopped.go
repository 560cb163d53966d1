package commit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// Stopped wraps the error of a command that writes. It tells the operator in which state the store
// is, and what to type next.
//
// If the store is fenced, the error says so first, and usually suggests a second run or an undo.
// Without a fence, the store is unchanged or completely repaired, and only an I/O error gets
// advice.
//
// begun tells whether this run has begun to write. If so, a store whose fence cannot be read counts
// as fenced.
func Stopped(fs fsys.FS, dir, command string, begun bool, err error) error {
	if err == nil {
		return nil
	}
	// Once the run is interrupted, fs refuses file operations. err may be only a consequence of
	// that, so report the interruption instead.
	if cause := progress.Refused(fs); cause != nil {
		err = cause
	}
	progress.Unwind(fs) // lets an interrupted run read the fence below
	class := errs.ErrIO
	if e, ok := errors.AsType[*errs.Error](err); ok {
		class = e.Class
	} else if !isOSError(err) {
		class = nil // interrupted, or a bug: its own class is right
	}
	// Refusals pass unchanged. So does ErrPartial, which describes the state already.
	switch class {
	case errs.ErrPartial, errs.ErrPlanMismatch, errs.ErrProblems, errs.ErrDeclined, errs.ErrUsage,
		errs.ErrInUse, errs.ErrOtherRun, errs.ErrNotStore, errs.ErrFenced, errs.ErrOtherRepair:
		return err
	}
	fence, fenceErr := engine.ReadFence(fs, dir)
	fenced := fenceErr == nil && fence != nil && fence.Ours
	mayBeFenced := fenceErr != nil && begun
	if fenced || mayBeFenced {
		next := hint.Say("run the same command again to finish, or: `undo %D`", dir)
		if command == "undo" {
			next = hint.Say("`undo %D`", dir)
		}
		next = hint.Say("%s%s", fullDiskAdvice(fs, dir, command, fence, err), next)
		if errors.Is(err, context.Canceled) {
			return &errs.Error{Class: errs.ErrInterrupted,
				Op: command + " was interrupted; the store is fenced, no data is lost", Err: err,
				Advice: next}
		}
		// A failing disk must be copied first. Otherwise the error's own advice replaces the rerun,
		// or precedes it after an I/O error.
		switch own := errs.Advice(err); {
		case errs.DiskFails(err) || errs.DiskFails(fsys.DiskFails(fs)):
			next = CopyAndUndo
		case own != nil && class != errs.ErrIO:
			next = own
		case own != nil:
			next = hint.Say("%s; then %s", own, next)
		}
		return &errs.Error{Class: errs.ErrFenced,
			Op: command + " stopped part way; the store is fenced, no data is lost", Err: err,
			Advice: next}
	}
	// There is no fence. Only an I/O error without advice needs some. Of the cases below, the last
	// one that fits wins.
	if class != errs.ErrIO || errs.Advice(err) != nil {
		return err
	}
	next := hint.Say("no repair is unfinished: look for the cause in the kernel's log, free " +
		"space and permissions, then run the same command again")
	if full := fullDiskAdvice(fs, dir, command, fence, err); full != nil {
		next = hint.Say("%srun the same command again; no repair is unfinished", full)
	}
	if begun && pd.Is(fs, dir) {
		// No fence keeps PD from starting.
		next = hint.Say("do not start PD yet; look for the cause in the kernel's log, free "+
			"space and permissions, then run the same command again, or: `undo %D`", dir)
	}
	if fenceErr != nil {
		next = hint.Say("look for the cause in the kernel's log and permissions, then: `status "+
			"%D`", dir)
	}
	return &errs.Error{Class: class, Op: command, Path: dir, Err: err, Advice: next}
}

// CopyAndUndo is the next step if the disk fails during a repair.
var CopyAndUndo = hint.Say(errs.CopyFirst + "; then, on the copy: `undo COPY`")

// fullDiskError is an error of a change that needs a known amount of space.
type fullDiskError struct {
	error
	needed int64
}

func (e *fullDiskError) Unwrap() error { return e.error }

// fullDiskAdvice returns the first step after an error of a full disk, with the space that the
// command needs. After other errors it returns nil.
// The text ends with ", then ", so that the caller can append the next step. f may be nil.
func fullDiskAdvice(fs fsys.FS, dir, command string, f *engine.Fence, err error) hint.Message {
	if !errors.Is(err, syscall.ENOSPC) {
		return nil
	}
	fullDir := dir
	if e := new(errs.Error); errors.As(err, &e) && e.Path != "" {
		fullDir = fs.PathDir(e.Path)
	}
	needed := int64(journal.MinSpace)
	if full, ok := errors.AsType[*fullDiskError](err); ok {
		needed = max(needed, full.needed)
	} else if f != nil && f.Ours && command == "undo" {
		if tx, err := journal.Open(fs, dir, f.PlanID); err == nil {
			needed = max(needed, tx.UndoBytes())
		}
	}
	return hint.Say("%s, then ", freeSome(fs, dir, fullDir, needed))
}

// freeSome returns the next step if the file system of fullDir has too little space for
// a command on the store dir.
func freeSome(fs fsys.FS, dir, fullDir string, needed int64) hint.Message {
	neededMiB := (needed-1)>>20 + 1 // rounded up
	text := fmt.Sprintf("free some space on the file system of %s (about %d MiB are needed", fullDir,
		neededMiB)
	if free, err := engine.FreeSpace(fs, fullDir); err == nil {
		text += fmt.Sprintf(", %d MiB are free", free>>20)
	}
	text += ")"
	if pd.Is(fs, dir) {
		return hint.Words(text)
	}
	return hint.Say("%s; to find files that are not needed: `inspect --space %D`", text, dir)
}

// isOSError tells whether an error comes from the operating system.
func isOSError(err error) bool {
	var path *os.PathError
	var link *os.LinkError
	var no syscall.Errno
	return errors.As(err, &path) || errors.As(err, &link) || errors.As(err, &no)
}
