package resume

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// Launcher lets Run start the servers itself, through a deployment. If PD cannot start as it is, as
// after the loss of its majority, it needs a revival: one member becomes the only one.
type Launcher struct {
	// Stopped reads the directories of PD; nil if none is left. Run calls it if PD does not answer.
	Stopped func() (*pdstate.Summary, error)
	// Choose returns the directory and the client URL of the member for a revival.
	Choose func(restart.Revival) (dir, url string, err error)
	// Stores counts the stores of the cluster, also those that stay stopped.
	Stores int
	// These functions start the servers of one kind, some of which may run already. The function PD
	// first carries out the revival. TiDB is nil if the cluster has no TiDB.
	PD, TiKV, TiDB func(context.Context) error
	// StopClients stops the servers at the addresses Clients, and keeps them stopped.
	StopClients func(context.Context) error
	Clients     []string
	// HasMoved tells whether a member of PD with this peer URL comes from another deployment.
	HasMoved func(peerURL string) bool

	// PDStarted: PD runs, or it is starting, so Run must leave its directories alone.
	PDStarted bool
	// Holds is true on Kubernetes, where no store can have started since the repair, even if PD
	// still lists it as up. Run then also waits longer, because a pod can need minutes to start.
	Holds bool
	// Keep saves the content of resume's state file in the deployment, so that a run on another
	// machine can continue. Kept is the content that an earlier run has saved.
	Keep func(state []byte) error
	Kept []byte
}

// holds returns l.Holds; false if there is no Launcher.
func (l *Launcher) holds() bool { return l != nil && l.Holds }

// probeFor is how long a running PD may take to answer.
const probeFor = 3 * time.Second

// launch starts PD, unless PD answers already. Before that, it derives the steps of resume from the
// directories of the stopped PD and stores, shows them, and asks the operator.
//
// It returns a result only for a dry run. After nil, nil the caller goes on with the steps.
func (r *run) launch(ctx context.Context) (*Result, error) {
	probe, cancel := context.WithTimeout(ctx, probeFor)
	defer cancel()
	if ready, _ := r.pd.Ready(probe); ready {
		return nil, nil
	}
	// in has the facts from which package restart derives the steps.
	in, repairPlan, err := r.readRepair(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.refuseLost(in); err != nil {
		return nil, err
	}
	stoppedPD, err := r.Launcher.Stopped()
	if err != nil {
		return nil, err
	}
	in.PD, in.PDUnseen, in.Release = stoppedPD, false, r.Release
	in.PDMoved = stoppedPD != nil &&
		slices.ContainsFunc(stoppedPD.Newest.PeerURLs, r.Launcher.HasMoved)
	// revival is nil unless one member must become the only one of PD, as after a lost majority.
	revival := in.Revival()
	if revival != nil && in.Repair == nil {
		// The stores were not repaired, and only PD is broken. The steps need a plan, so make an
		// empty one.
		id := onlyPDPrefix + r.Now().UTC().Format("20060102T150405Z")
		r.onlyPD = &plan.Plan{PlanID: id, ClusterID: in.Stores[0].ClusterID}
		if stoppedPD != nil {
			// PD's region-meta still matches the stores. Without HasMeta, no step sets it aside.
			stoppedPD.HasMeta, r.onlyPD.PD = false, stoppedPD
		}
		in, repairPlan = r.withOnlyPD(in)
	}
	if repairPlan == nil {
		return nil, r.refuseNoRepair()
	}
	if stoppedPD != nil && !stoppedPD.New && stoppedPD.ClusterID != repairPlan.ClusterID {
		return nil, r.otherClusterError(stoppedPD.ClusterID, "the plan", repairPlan.ClusterID)
	}
	if revival != nil {
		// From now on, talk to the member that will be revived.
		url := ""
		if in.ReviveAt, url, err = r.Launcher.Choose(*revival); err != nil {
			return nil, err
		}
		if r.pd, err = r.newClient(r.fs, url); err != nil {
			return nil, err
		}
	}
	in.URL = r.pd.URL()
	// Refuse if the operator has to do something by hand before PD can start.
	if manualSteps := restart.BeforeStart(in); manualSteps != nil {
		r.Preview(manualSteps)
		return nil, &base.Error{Class: base.ErrProblems, Op: "resume",
			Reason: "a start as usual is not enough; nothing was started",
			Advice: advice.Words("do the steps above, and run the same command again")}
	}
	// Edited means that only single stores were changed, without a plan for the cluster.
	// restart.Steps has a short list for that case, but uses it only if Live is set.
	if in.Edited { // PD keeps its regions and its settings
		in.Live = stoppedPD
	}
	list := r.steps(in)
	r.Preview(list)
	if r.DryRun {
		return &Result{State: StateDryRun, URL: r.pd.URL(), ClusterID: repairPlan.ClusterID,
			Steps: list, Left: []restart.Step{}}, nil
	}
	if err := r.confirmAndStartPD(ctx); err != nil {
		return nil, err
	}
	r.confirmed = true
	return nil, nil
}

// withOnlyPD returns the input and the plan for a repair of only PD. Its steps are those after a
// repair that has lost no store.
func (r *run) withOnlyPD(in restart.Input) (restart.Input, *backup.Outline) {
	in.Edited, in.Repair = false, &restart.AfterRepair{Replicas: r.Launcher.Stores}
	return in, &backup.Outline{Plan: r.onlyPD}
}

// steps returns the steps of this run. A repair of only PD leaves no backup to discard.
func (r *run) steps(in restart.Input) []restart.Step {
	return slices.DeleteFunc(restart.Steps(in),
		func(s restart.Step) bool { return r.onlyPD != nil && s.Discards })
}

// refuseLost refuses to start a store that the repair has given up: it has the old data.
func (r *run) refuseLost(in restart.Input) error {
	for _, s := range in.Stores {
		if in.Repair != nil && slices.Contains(in.Repair.FailedStores, s.StoreID) {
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
	// r.saved has the steps of an earlier run, and the number of those that are done.
	if r.saved == nil || r.saved.Done <= indexOfStart(r.saved.Steps) {
		if err := r.Launcher.StopClients(ctx); err != nil {
			return err
		}
	}
	return r.Launcher.PD(ctx)
}
