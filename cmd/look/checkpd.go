package look

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/verdict"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/scan/check"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

var askIsPD = ask.New("is-pd", func(j Job, _ context.Context, _ ask.Empty) (bool, error) {
	return show.IsPD(j.FS, j.Dir), nil
})

// askDisksOfPD works while PD runs, too.
var askDisksOfPD = ask.New("pd/disks",
	func(j Job, _ context.Context, _ ask.Empty) ([]check.Disk, error) {
		disks := check.FindDisksOfPD(j.FS, j.Dir)
		for i := range disks {
			disks[i].Dir = j.Locate(disks[i].Dir)
		}
		return disks, nil
	})

// splitPD separates the data directories of stores from those of PD. One that cannot be reached
// counts as a store, and fails when it is read.
func (a *App) splitPD(dirs []string) (stores, pds []string) {
	for _, o := range askIsPD.Try(a.Root.Context(), a.AtAll(a.TryReach(dirs)), ask.Empty{}) {
		if o.Answer {
			pds = append(pds, o.Dir())
		} else {
			stores = append(stores, o.Dir())
		}
	}
	return stores, pds
}

// checkPDs checks the directories of PD. It fails only if it is interrupted.
func (a *App) checkPDs(ctx context.Context, c *checkRun) error {
	for _, dir := range a.TryReach(c.PDDirs) {
		member, readErr := show.AskPDMember(ctx, a.At(dir))
		// OfPD decides whether readErr fails the check.
		r, err := check.OfPD(dir.Name, member, readErr)
		var disks []check.Disk
		if err == nil && !c.Checksums {
			disks, err = askDisksOfPD.Of(ctx, a.At(dir), ask.Empty{})
		}
		switch {
		case errors.Is(err, base.ErrInterrupted):
			return err
		case err != nil:
			a.noteFailure(c, dir.Name, err)
		default:
			r.Problems = append(check.FindFullDisks(dir.Name, disks), r.Problems...)
			c.PD = append(c.PD, r)
		}
	}
	return nil
}

// PDNext returns the advice for the errors of PD among problems; nil if there are none. dirs are
// all directories of PD and of the stores.
func PDNext(problems []problem.Problem, dirs []string) advice.Message {
	return verdict.PDNext(problems, dirs)
}
