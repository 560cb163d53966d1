package look

import (
	"cmp"
	"errors"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/scan"
)

// failingDisk names what the disk could not read, and makes this the error of the run: other damage
// that was met may only be there because of it.
func (a *App) failingDisk(err error) error {
	holes := a.rescue.Holes()
	if len(holes) == 0 || base.IsInterrupted(err) {
		return err
	}
	for _, h := range holes {
		a.Warn("the disk cannot read %s", h)
	}
	out := &base.Error{Class: cmp.Or(a.holesAre, base.ErrIO), Op: "the disk cannot read " +
		text.Plural(len(holes), "file completely", "files completely"), Err: err,
		Advice: a.copyThen()}
	if err == nil {
		out.Reason = "the output has all the rest"
	}
	if errors.Is(console.ClassOf(err), base.ErrPartial) && base.Advice(err).Suggests("undo") {
		out.Class, out.Advice = base.ErrPartial, commit.CopyAndUndo
	}
	return out
}

// copyThen returns the next step if the disk fails. mend refuses a store with an unfinished repair.
func (a *App) copyThen() advice.Text {
	for _, h := range a.rescue.Holes() {
		for dir, at := "", h.Path; dir != at; at = a.FS.PathDir(at) {
			dir = at
			if scan.Fenced(a.FS, dir) {
				return commit.CopyAndUndo
			}
		}
	}
	return base.FailingDisk
}

// copyFirst changes the next step of problems if the disk fails.
func (a *App) copyFirst(ps []problem.Problem) []problem.Problem {
	if len(a.rescue.Holes()) == 0 {
		return ps
	}
	return problem.WithNext(ps, a.copyThen())
}
