package main

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// Under --tiup and --kube, resume starts the servers itself. This file words the steps that remain
// for the operator.

// afterRepairDoc returns the steps from a repaired cluster to service. repaired are the arguments
// by which resume finds the repair, and dirs the directories that the command has used.
func (a *app) afterRepairDoc(in restart.Input, lost *loss.Summary, dirs []string,
	repaired ...string) *term.Doc {
	a.deployed.NoteWayToService()
	in.Location, in.Loss = a.findLocationOrWarn(dirs), loss.Merge(lost, a.permanentLoss)
	if a.deployed != nil {
		in.URL = a.deployed.FirstMember().Advertised
	}
	if t := a.deployed; t == nil || !t.HasAllStores() {
		return render.ShortDoc(in, repaired...)
	}
	// Here resume does most steps itself, and BeforeStart must list only those for the operator. So
	// adjust the input in three ways. First, the repair has already moved PD's region cache,
	// region-meta, aside. in.PD is copied, because it belongs to the caller.
	if in.PD != nil {
		in.PD = new(*in.PD)
		in.PD.HasMeta = false
	}
	// Second, resume reads the directories of PD, even if the repair has not, and cleans the
	// stores.
	in.PDUnseen, in.ResumeCleans = false, true
	// Third, resume does a revival itself. It chooses the member later, so any name will do here.
	if in.Revival() != nil {
		in.ReviveAt = "one member"
	}
	what := "stops the clients, and starts PD, TiKV and TiDB"
	if len(a.deployed.Remaining(deploy.TiDB)) == 0 {
		what = "starts PD and TiKV"
	} else if in.Loss.ForbidsTiDB() || in.Repair != nil && !in.Repair.Counters.Holds() {
		// If TiDB's counters may be behind the data, people start TiDB, and raise them.
		what = "stops the clients, and starts PD and TiKV"
	}
	if in.Location.HasMoved() {
		what = "first isolates it. It then " + what
	}
	steps := append(in.Warning(), restart.BeforeStart(in)...)
	return render.RestartDoc(append(steps, restart.Step{
		What: "Bring the cluster back. This " + what + " through " + a.deployed.Tool,
		Run:  hint.Say("`resume %D`", a.deployed.Remaining(deploy.TiKV).Dirs())}))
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
