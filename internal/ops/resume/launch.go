package resume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// With a Launcher, resume starts PD itself. The operator must first see and confirm the steps, but
// a stopped PD cannot be asked for its state. So this file fills a restart.Input from the
// directories of PD and the stores, and package restart derives the steps from it.

// launch shows the steps, asks the operator, and starts PD. It does nothing if PD answers already.
// It returns a result only for a dry run.
func (r *run) launch(ctx context.Context) (*Result, error) {
	if r.Launcher == nil {
		return r.isolateGivenPD(ctx)
	}
	if r.Launcher.PDStarted {
		return nil, nil
	}
	if _, hasLeader := r.probePD(ctx); hasLeader {
		return nil, nil
	}
	input, err := r.prepareLaunch(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.refuseIfManualSteps(input); err != nil {
		return nil, err
	}
	return r.previewAndConfirm(ctx, input)
}

// probePD tells whether a PD runs at the URL already.
func (r *run) probePD(ctx context.Context) (answers, hasLeader bool) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	hasLeader, err := r.pd.Ready(ctx)
	return err == nil, hasLeader
}

// preview shows all that the operator is about to confirm.
func (r *run) preview(ctx context.Context, steps []restart.Step) error {
	const dryRun = true
	if err := r.cleanStores(ctx, dryRun); err != nil {
		return err
	}
	r.Preview(steps)
	return nil
}

// cleanStores lets TiKV start at the paths of a deployment. Without one, only the operator knows at
// which paths TiKV will see the stores.
func (r *run) cleanStores(ctx context.Context, dryRun bool) error {
	stale := r.Location.Names(relocation.Dir.HasStaleConfig)
	if r.Launcher == nil || r.Launcher.Clean == nil || stale == nil || !r.isBeforeStartOfTiKV() {
		return nil
	}
	return r.Launcher.Clean(ctx, stale, dryRun)
}

// unshareLinkedFiles keeps the servers from writing into a linked copy of their directories, such
// as one that was made after the repair. It skips a directory whose server runs already.
func (r *run) unshareLinkedFiles(ctx context.Context) error {
	linked := r.Location.Names(relocation.Dir.IsLinked)
	if linked == nil {
		return nil
	}
	dirs, err := r.Reach(linked)
	if err != nil {
		return err
	}
	return rpc.Each(ctx, dirs.Stores, rpc.InTurn,
		func(ctx context.Context, _ int, s rpc.Client) error {
			err := agent.Unshare.Do(ctx, s, rpc.Empty{})
			if errors.Is(err, errs.ErrInUse) && !errors.Is(err, errs.ErrOtherRun) {
				return nil
			}
			return err
		})
}

func (r *run) isBeforeStartOfTiKV() bool {
	return r.saved == nil || r.saved.Done <= indexOfStart(r.saved.Steps)
}

// previewAndConfirm shows the steps for a stopped PD, and calls confirmAndStartPD. It returns a
// result only for a dry run.
func (r *run) previewAndConfirm(ctx context.Context, input restart.Input) (*Result, error) {
	if input.PD != nil && input.Location.HasMoved() {
		r.tasksBeforeStart, r.isolatesStoppedPD = input.PD.Tasks, true
	}
	if err := r.clearStart(ctx); err != nil {
		return nil, err
	}
	// If only single stores were edited, without a plan for the cluster, fewer steps are needed.
	// Package restart derives those only from the state of a running PD (Live). After such edits PD
	// keeps its regions and settings, so its stopped state can stand in for the running one.
	if input.Edited {
		input.Live = input.PD
	}
	steps := r.steps(input)
	if err := r.preview(ctx, steps); err != nil {
		return nil, err
	}
	if r.DryRun {
		return &Result{State: StateDryRun, URL: r.pd.URL(), ClusterID: input.Stores[0].ClusterID,
			Steps: steps, Left: []restart.Step{}, LossSummary: r.summarizeLoss(input)}, nil
	}
	if err := r.confirmAndStartPD(ctx); err != nil {
		return nil, err
	}
	r.confirmed = true
	return nil, nil
}

// prepareLaunch returns the input for the steps. If PD needs a revival, as after the loss of its
// majority, it also chooses the member to revive.
func (r *run) prepareLaunch(ctx context.Context) (restart.Input, error) {
	input, outline, err := r.readStoppedCluster(ctx)
	if err != nil {
		return input, err
	}
	revival := input.Revival()
	if onlyPDIsBroken := revival != nil && input.Repair == nil; onlyPDIsBroken {
		if input.PD != nil {
			// PD's regions still match the stores, so no step must set region-meta aside.
			input.PD.HasMeta = false
		}
		r.onlyPD = r.newEmptyPlan(input)
		input, outline = r.withOnlyPD(input)
	}
	if outline == nil {
		return input, r.refuseNoRepair(ctx)
	}
	// A lost PD (nil) has no cluster, and neither has a new one.
	if pd := input.PD; pd != nil && !pd.New && pd.ClusterID != outline.ClusterID {
		return input, r.otherClusterError(input.PD.ClusterID, "the plan", outline.ClusterID)
	}
	if revival != nil { // from now on, r.pd talks to the member that the Launcher chooses
		var url string
		if input.ReviveAt, url, err = r.Launcher.Choose(*revival); err != nil {
			return input, err
		}
		if r.pd, err = r.newClient(r.fs, url); err != nil {
			return input, err
		}
	}
	input.URL = r.pd.URL()
	return input, nil
}

// readStoppedCluster reads the repair, and the directories of PD. The outline is nil if there was
// no repair. Input.PD is nil if PD has no directory left.
func (r *run) readStoppedCluster(ctx context.Context) (restart.Input, *plan.Plan, error) {
	input, outline, err := r.readRepair(ctx)
	if err != nil {
		return input, nil, r.explainDamage(ctx, err)
	}
	if err := r.refuseLost(input); err != nil {
		return input, nil, err
	}
	stoppedPD, err := r.Launcher.Stopped()
	if err != nil {
		return input, nil, err
	}
	r.settleIfIsolatedBefore(stoppedPD)
	input.PD, input.Location = stoppedPD, r.Location
	input.PDUnseen = false // the Launcher has looked for PD, so nil means that PD is lost
	input.PDMoved = stoppedPD != nil &&
		slices.ContainsFunc(stoppedPD.Newest.PeerURLs, r.Launcher.HasMoved)
	input.Release = r.Release
	return input, outline, nil
}

// refuseIfManualSteps refuses if the operator has to do something by hand before PD can start, and
// shows those steps.
func (r *run) refuseIfManualSteps(input restart.Input) error {
	manualSteps := restart.BeforeStart(input)
	if manualSteps == nil {
		return nil
	}
	r.Preview(append(input.Warning(), manualSteps...))
	return &errs.Error{Class: errs.ErrProblems, Op: "resume",
		Reason: "a normal start is not enough; nothing was started",
		Advice: hint.Words("do the steps above, and run the same command again")}
}

// steps returns the steps of this run. A repair of only PD leaves no undo files to discard.
func (r *run) steps(input restart.Input) []restart.Step {
	if r.Launcher != nil {
		input.EmptyTiFlash = r.Launcher.EmptyTiFlash
	}
	input.Tools = r.findTools()
	return slices.DeleteFunc(restart.Steps(input),
		func(s restart.Step) bool { return r.onlyPD != nil && s.Discards })
}

// startsTiDB tells whether the Launcher needs a step for TiDB. On Kubernetes (Holds), it does only
// if it has a TiDB to start. After a hold of one store, TiDB has never stopped.
func (r *run) startsTiDB() bool {
	return r.Launcher != nil && (r.Launcher.TiDB != nil || !r.Launcher.Holds)
}

// addStartOfTiDB adds that step if it is missing, as after the edit of single stores.
func (r *run) addStartOfTiDB() {
	if r.startsTiDB() && r.saved.lacksStartOfTiDB() {
		r.saved.insertStartOfTiDB()
	}
}

func (m *savedState) lacksStartOfTiDB() bool {
	return m.Finished == "" && !m.Loss.ForbidsTiDB() &&
		!restart.Has(m.Steps, restart.KindStartClients)
}

// insertStartOfTiDB starts TiDB as soon as TiKV serves. Finished steps stay in place.
func (m *savedState) insertStartOfTiDB() {
	at := max(indexOfStart(m.Steps)+1, m.Done)
	m.Steps = slices.Insert(m.Steps, at, restart.StartClients("TiDB"))
}

// refuseLost refuses to start a store that the repair has given up: it has the old data.
func (r *run) refuseLost(input restart.Input) error {
	for _, s := range input.Stores {
		if input.Repair != nil && slices.Contains(input.Repair.FailedStores, s.StoreID) {
			return &errs.Error{Class: errs.ErrPlanMismatch, Op: "resume", Path: s.Dir,
				Reason: fmt.Sprintf("the repair has declared store %d lost, so it must not start",
					s.StoreID),
				Advice: hint.Say("leave it out: `--without %s`", s.Dir)}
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
		return &errs.Error{Class: errs.ErrDeclined, Op: "resume",
			Reason: "you did not answer yes; nothing was sent"}
	}
	if err := r.unshareLinkedFiles(ctx); err != nil || r.Launcher == nil {
		return err
	}
	const dryRun = false
	if err := r.cleanStores(ctx, dryRun); err != nil {
		return err
	}
	if r.isBeforeStartOfTiKV() {
		if err := r.Launcher.StopClients(ctx); err != nil {
			return err
		}
	}
	return r.Launcher.PD(ctx)
}
