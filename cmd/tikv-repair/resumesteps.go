package main

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// afterRepairDoc returns the steps from a repaired cluster to service. repaired are the arguments
// by which resume finds the repair, and dirs the directories that the command has used.
func (a *app) afterRepairDoc(in restart.Input, lost *loss.Summary, dirs []string,
	repaired ...string) *term.Doc {
	in.Location, in.Loss = a.findLocationOrWarn(dirs), loss.Merge(lost, a.permanentLoss)
	next := recommend.AfterRecover(in, a.deployed, repaired)
	a.EndWith(next)
	return render.ShortDoc(next)
}

// resumeArgs returns the arguments of resume after apply or release. With all stores of the plan,
// resume needs no plan, and checks each store. Otherwise it will run on another machine. That also
// holds for the only store of a plan, if its result travels in a file.
func resumeArgs(p *plan.Plan, planFile string, stores []string, hasResultFile bool) []string {
	if len(stores) < len(p.Stores) || len(stores) == 1 && hasResultFile {
		return []string{"--plan", planFile}
	}
	return stores
}

// checkReleased refuses the start of released stores that check rejects. In a fleet, resume cannot
// reach the stores, so this is the last look at them. The fences are gone by then, because no
// repair can work behind them.
func (a *app) checkReleased(ctx context.Context, stores []string) error {
	_, err := a.ClearStart(ctx, resume.Start{Dirs: stores, HasClusterRepair: true}, nil)
	if !errors.Is(err, errs.ErrProblems) {
		return err
	}
	return &errs.Error{Class: errs.ErrProblems, Op: "release", Advice: errs.Advice(err),
		Reason: "the fences are removed, but TiKV must not start: " + errs.Reason(err)}
}

// afterStoreRepairDoc returns the result of a command that has worked on one store.
func (a *app) afterStoreRepairDoc(screen render.CommandInfo, res *agent.Result,
	dir string) *term.Doc {
	isReplaced := func(l agent.RegionResult) bool { return l.Replaced }
	isDone := res.State != commit.StateUnchanged && res.State != commit.StateDryRun
	if isDone && (screen.Held && !res.Kept || slices.ContainsFunc(res.Lines, isReplaced)) {
		a.deployed.NoteWayToService()
	}
	return screen.StoreEnd(res, dir)
}

// noteSteps tells the deployment whether the steps of a result bring its servers back.
func (a *app) noteSteps(steps []restart.Step) {
	if restart.LeadToService(steps) {
		a.deployed.NoteWayToService()
	}
}

// warnOfMove puts the warning for a cluster that has moved above a result.
func warnOfMove(place relocation.Status, result *term.Doc) *term.Doc {
	if !place.HasMoved() {
		return result
	}
	d := new(term.Doc)
	for _, line := range place.Warnings() {
		d.Line("%s", line)
	}
	d.Line("Do not start any server before resume has isolated this cluster: %s", relocation.Runbook)
	d.Gap()
	d.Append(result)
	return d
}

// findLocationOrWarn is FindLocation for a screen that must be printed in any case. resume asks
// again, and refuses after such an error.
func (a *app) findLocationOrWarn(dirs []string) relocation.Status {
	place, err := a.FindLocation(a.Root.Context(), dirs)
	if err != nil {
		a.Warn("cannot tell whether this cluster is a copy: %v. Run check before you start "+
			"any server", err)
	}
	return place
}
