package readcmd

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// splitPD separates the data directories of stores from those of PD. One that cannot be reached
// counts as a store, and fails when it is read.
func (a *App) splitPD(dirs []string) (stores, pds []string) {
	for _, o := range datadir.AskIsPD.Try(a.Root.Context(), a.AtAll(a.TryReach(dirs)), rpc.Empty{}) {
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
		member, readErr := describe.AskPDMember(ctx, a.At(dir))
		// OfPD decides whether readErr fails the check.
		r, err := check.OfPD(dir.Name, member, readErr)
		var disks []check.Disk
		if err == nil && !c.Checksums {
			disks, err = datadir.AskDisksOfPD.Of(ctx, a.At(dir), rpc.Empty{})
		}
		switch {
		case errors.Is(err, errs.ErrInterrupted):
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
