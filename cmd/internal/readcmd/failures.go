package readcmd

import (
	"cmp"
	"errors"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// failedDir is a directory that a command could not read.
type failedDir struct {
	Dir   string `json:"dir"`
	Error string `json:"error"`
	Next  string `json:"next,omitempty"`
}

// failuresShown is the number of errors that a command prints for its directories. Usually all
// have one cause, such as a missing master key.
const failuresShown = 2

// failures gathers the errors of a command that goes on after a directory that it cannot read.
type failures struct {
	Failed []failedDir `json:"failed"`
	// firstErr is the first error. It decides the exit status.
	firstErr error
}

// recordFailure notes the error of a directory. If the command has several directories, it prints
// the error at once.
func (a *App) recordFailure(f *failures, dir string, err error, several bool) {
	if several && (len(f.Failed) < failuresShown || a.Verbose) {
		a.PrintError(err)
	}
	f.firstErr = cmp.Or(f.firstErr, err)
	f.Failed = append(f.Failed, failedDir{dir, err.Error(), a.Spell(a.NextStep(err)).String()})
}

// reportFailingDisk may replace the error with which a run ends; it is the App.Judge of every run.
// If the disk could not read some sectors (holes), it warns of them. It then returns an error that
// advises copying the store, even if err is nil. These sectors may be the cause of all other
// damage.
func (a *App) reportFailingDisk(err error) error {
	if errs.IsInterrupted(err) {
		return err
	}
	holes := a.Opener.Rescue.Holes()
	if len(holes) == 0 {
		return a.reportTransientError(err)
	}
	for _, h := range holes {
		a.Warn("the disk cannot read %s", h)
	}
	files := humanize.Plural(len(holes), "file completely", "files completely")
	out := &errs.Error{Class: cmp.Or(a.Opener.BadSectorClass, errs.ErrIO), Err: err,
		Op: "the disk cannot read " + files, Advice: a.Opener.FailingDiskAdvice()}
	if err == nil {
		out.Reason = "the output has all the rest"
	}
	// A repair that has stopped half-way keeps its exit status. It must be undone on the copy.
	if errors.Is(term.ClassOf(err), errs.ErrFenced) {
		out.Class, out.Advice = errs.ErrFenced, commit.CopyAndUndo
	}
	return out
}

// reportTransientError replaces err, even a nil one, if a read has had a transient error. Each
// result or refusal of such a run may be wrong.
func (a *App) reportTransientError(err error) error {
	transient, class := fsys.TransientError(a.FS), term.ClassOf(err)
	switch {
	case transient == nil:
		return err
	case errors.Is(class, errs.ErrPartial): // it says how to finish the repair
		return err
	case errors.Is(class, errs.ErrIO) && fsys.IsTransient(err): // it names the cause itself
		return err
	}
	return &errs.Error{Class: errs.ErrIO, Op: "the result may be wrong", Err: transient,
		Advice: errs.Advice(transient)}
}
