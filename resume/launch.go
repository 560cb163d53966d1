package resume

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// With a Launcher, resume starts PD itself. The operator must first see and confirm the steps, but
// a stopped PD cannot be asked for its state. So this file fills a restart.Input from the
// directories of PD and the stores, and package restart derives the steps from it.

// launch shows the steps, asks the operator, and starts PD. It does nothing if PD answers already.
// It returns a result only for a dry run.
func (r *run) launch(ctx context.Context) (*Result, error) {
	const probeFor = 3 * time.Second // how long a running PD may take to answer
	probe, cancel := context.WithTimeout(ctx, probeFor)
	defer cancel()
	if ready, _ := r.pd.Ready(probe); ready {
		return nil, nil
	}
	input, outline, err := r.prepareLaunch(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.refuseIfManualSteps(input); err != nil {
		return nil, err
	}
	steps := r.stepsWhilePDIsStopped(input)
	r.Preview(steps)
	if r.DryRun {
		return &Result{State: StateDryRun, URL: r.pd.URL(), ClusterID: outline.ClusterID,
			Steps: steps, Left: []restart.Step{}}, nil
	}
	if err := r.confirmAndStartPD(ctx); err != nil {
		return nil, err
	}
	r.confirmed = true
	return nil, nil
}

// prepareLaunch returns the input for the steps, and the outline of the repair's plan. If PD needs
// a revival, as after the loss of its majority, it also chooses the member to revive.
func (r *run) prepareLaunch(ctx context.Context) (restart.Input, *backup.Outline, error) {
	input, outline, err := r.readStoppedCluster(ctx)
	if err != nil {
		return input, nil, err
	}
	revival := input.Revival()
	if onlyPDIsBroken := revival != nil && input.Repair == nil; onlyPDIsBroken {
		keepRegionMeta(input.PD) // PD's regions still match the stores
		r.onlyPD = r.newEmptyPlan(input)
		input, outline = r.withOnlyPD(input)
	}
	if outline == nil {
		return input, nil, r.refuseNoRepair()
	}
	if isOfOtherCluster(input.PD, outline.ClusterID) {
		return input, nil, r.otherClusterError(input.PD.ClusterID, "the plan", outline.ClusterID)
	}
	if revival != nil {
		if input.ReviveAt, err = r.chooseMemberToRevive(*revival); err != nil {
			return input, nil, err
		}
	}
	input.URL = r.pd.URL()
	return input, outline, nil
}

// readStoppedCluster reads the repair, and the directories of PD. The outline is nil if there was
// no repair. Input.PD is nil if PD has no directory left.
func (r *run) readStoppedCluster(ctx context.Context) (restart.Input, *backup.Outline, error) {
	input, outline, err := r.readRepair(ctx)
	if err != nil {
		return input, nil, err
	}
	if err := r.refuseLost(input); err != nil {
		return input, nil, err
	}
	stoppedPD, err := r.Launcher.Stopped()
	if err != nil {
		return input, nil, err
	}
	input.PD = stoppedPD
	input.PDUnseen = false // the Launcher has looked for PD, so nil means that PD is lost
	input.PDMoved = stoppedPD != nil &&
		slices.ContainsFunc(stoppedPD.Newest.PeerURLs, r.Launcher.HasMoved)
	input.Release = r.Release
	return input, outline, nil
}

// isOfOtherCluster is false for a lost PD (nil), and for a new one, which has no cluster yet.
func isOfOtherCluster(pd *pdstate.Summary, clusterID uint64) bool {
	return pd != nil && !pd.New && pd.ClusterID != clusterID
}

// chooseMemberToRevive returns the directory of the member that the Launcher chooses. From then on,
// r.pd talks to that member.
func (r *run) chooseMemberToRevive(revival restart.Revival) (string, error) {
	dir, url, err := r.Launcher.Choose(revival)
	if err != nil {
		return "", err
	}
	r.pd, err = r.newClient(r.fs, url)
	return dir, err
}

// refuseIfManualSteps refuses if the operator has to do something by hand before PD can start, and
// shows those steps.
func (r *run) refuseIfManualSteps(input restart.Input) error {
	manualSteps := restart.BeforeStart(input)
	if manualSteps == nil {
		return nil
	}
	r.Preview(manualSteps)
	return &base.Error{Class: base.ErrProblems, Op: "resume",
		Reason: "a start as usual is not enough; nothing was started",
		Advice: advice.Words("do the steps above, and run the same command again")}
}

// stepsWhilePDIsStopped predicts the steps of this run.
//
// If only single stores were edited, without a plan for the cluster, fewer steps are needed.
// Package restart derives those only from the state of a running PD (Live). After such edits PD
// keeps its regions and settings, so its stopped state can stand in for the running one.
func (r *run) stepsWhilePDIsStopped(input restart.Input) []restart.Step {
	if input.Edited {
		input.Live = input.PD
	}
	return r.steps(input)
}

// steps returns the steps of this run. A repair of only PD leaves no backup to discard.
func (r *run) steps(input restart.Input) []restart.Step {
	if r.Launcher != nil {
		input.LateClients = r.Launcher.LateClients
	}
	input.Tools = r.findTools()
	return slices.DeleteFunc(restart.Steps(input),
		func(s restart.Step) bool { return r.onlyPD != nil && s.Discards })
}

// refuseLost refuses to start a store that the repair has given up: it has the old data.
func (r *run) refuseLost(input restart.Input) error {
	for _, s := range input.Stores {
		if input.Repair != nil && slices.Contains(input.Repair.FailedStores, s.StoreID) {
			return &base.Error{Class: base.ErrPlanMismatch, Op: "resume", Path: s.Dir,
				Reason: fmt.Sprintf("the repair has given up store %d, so it must not start",
					s.StoreID),
				Advice: advice.Say("leave it out: `--without %s`", s.Dir)}
		}
	}
	return nil
}

// confirmAndStartPD asks whether to go on, and then stops the clients and starts all members of PD.
// Each run before the start of TiKV stops the clients, because they may have started since the last
// one.
func (r *run) confirmAndStartPD(ctx context.Context) error {
	if r.confirmed {
		return nil
	}
	ok, err := r.Confirm()
	switch {
	case err != nil:
		return err
	case !ok:
		return &base.Error{Class: base.ErrDeclined, Op: "resume",
			Reason: "you did not answer yes; nothing was sent"}
	case r.Launcher == nil:
		return nil
	}
	beforeStartOfTiKV := r.saved == nil || r.saved.Done <= indexOfStart(r.saved.Steps)
	if beforeStartOfTiKV {
		if err := r.Launcher.StopClients(ctx); err != nil {
			return err
		}
	}
	return r.Launcher.PD(ctx)
}
