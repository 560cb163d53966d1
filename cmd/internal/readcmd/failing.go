package readcmd

import (
	"cmp"
	"errors"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/scan"
)

// reportFailingDisk may replace the error with which a run ends; it is the App.Judge of every run.
// If the disk could not read some sectors (holes), it warns of them. It then returns an error that
// advises copying the store, even if err is nil. These sectors may be the cause of all other
// damage.
func (a *App) reportFailingDisk(err error) error {
	if errs.IsInterrupted(err) {
		return err
	}
	holes := a.rescue.Holes()
	if len(holes) == 0 {
		return a.reportTransientError(err)
	}
	for _, h := range holes {
		a.Warn("the disk cannot read %s", h)
	}
	out := &errs.Error{Class: cmp.Or(a.badSectorClass, errs.ErrIO), Op: "the disk cannot read " +
		humanize.Plural(len(holes), "file completely", "files completely"), Err: err,
		Advice: a.failingDiskAdvice()}
	if err == nil {
		out.Reason = "the output has all the rest"
	}
	// A repair that has stopped half-way keeps its exit status. It must be undone on the copy.
	if errors.Is(term.ClassOf(err), errs.ErrPartial) && errs.Advice(err).Suggests("undo") {
		out.Class, out.Advice = errs.ErrPartial, commit.CopyAndUndo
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

// failingDiskAdvice returns the next step if the disk fails: copy the store, and repair the copy.
// For a store with a fence it suggests undo, because mend refuses an unfinished repair.
func (a *App) failingDiskAdvice() hint.Message {
	for _, h := range a.rescue.Holes() {
		// The data directory is not known here, so look for a fence in each parent of the file.
		for dir, previous := h.Path, ""; dir != previous; { // the root is its own parent
			if scan.Fenced(a.FS, dir) {
				return commit.CopyAndUndo
			}
			previous, dir = dir, a.FS.PathDir(dir)
		}
	}
	return errs.FailingDisk
}

// withFailingDiskAdvice returns ps with failingDiskAdvice as their next step, if the disk fails.
func (a *App) withFailingDiskAdvice(ps []problem.Problem) []problem.Problem {
	if len(a.rescue.Holes()) == 0 {
		return ps
	}
	return problem.WithNext(ps, a.failingDiskAdvice())
}
