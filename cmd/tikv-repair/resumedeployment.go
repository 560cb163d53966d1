package main

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/resume"
)

// resumeDeployment is the command resume under --tiup or --kube. It brings the repaired cluster
// back to service. yes is --yes.
//
// On Kubernetes, servers may be held although there is no repair to resume. They must still start
// again, and endHold does just that. Some of these cases are known at once, and others show only
// after an attempt to resume.
func (a *app) resumeDeployment(ctx context.Context, o resume.Options, yes bool) (*resume.Result,
	error) {
	target := a.deployed
	if err := target.CheckStart(); err != nil {
		return nil, err
	}
	state := target.State()
	// Busy are directories that another run of this tool has locked. The end of the hold would
	// delete the helper pods in which that run works.
	if state.Holds && len(o.Cluster.Busy) > 0 {
		return nil, &base.Error{Class: base.ErrInUse, Op: "resume", Path: o.Cluster.Busy[0],
			Err: base.ErrOtherRun, Advice: o.Cluster.Next}
	}
	if target.isResumeDoneWithPD() || target.isUnrepairedPart(state, o.Cluster.Phase) {
		return a.endHold(ctx, o.DryRun, yes)
	}

	l := a.newLaunch(ctx)
	if err := target.setPDConnection(ctx, &o); err != nil {
		return nil, err
	}
	// An earlier resume has begun to start PD. Repeat that start: it may have been interrupted.
	if target.entireCluster && state.HasStarted(deploy.PD) && !o.DryRun {
		if err := l.startPD().Run(ctx); err != nil {
			return nil, err
		}
	}
	res, err := l.run(ctx, o, yes)
	resumedEarlier := err == nil && res.State == resume.StateBefore
	nothingToResume := err != nil && !l.confirmed && meansNoRepair(err, state, o.Cluster.Phase)
	switch {
	case state.Holds && (resumedEarlier || nothingToResume):
		return a.endHold(ctx, o.DryRun, yes)
	case err != nil:
		return res, err
	case res.State == resume.StateDone:
		l.finish(ctx, res)
	}
	return res, nil
}

// isHeldWithoutRepair tells whether servers are held, but no repair is done and no resume has
// begun. For example, the operator has declined the preview of the repair.
func isHeldWithoutRepair(state deploy.State, phase backup.Phase) bool {
	return state.Holds && state.Resume == nil && phase != backup.Done
}

// isUnrepairedPart tells whether the run is about a part of the cluster without a repaired store.
func (t *deployed) isUnrepairedPart(state deploy.State, phase backup.Phase) bool {
	if t.entireCluster {
		return false
	}
	return isHeldWithoutRepair(state, phase) || len(t.argNodes.Of(deploy.TiKV)) == 0
}

// meansNoRepair tells whether resume.Run has failed with no repair to resume.
func meansNoRepair(err error, state deploy.State, phase backup.Phase) bool {
	if resume.FoundNoRepair(err) {
		return true
	}
	// A hold without a repair must be able to end, even if a store is damaged.
	return isHeldWithoutRepair(state, phase) && cannotReadStore(err)
}

// cannotReadStore tells whether err says that a store is damaged, absent, or locked by its server.
func cannotReadStore(err error) bool {
	lockedByServer := errors.Is(err, base.ErrInUse) && !errors.Is(err, base.ErrOtherRun)
	return base.Unreadable(err) || errors.Is(err, base.ErrNotStore) || lockedByServer
}

// firstMember returns the member of PD that gets the requests. It prefers a remaining member that
// runs, then any remaining one. If all are left out, it takes one of those: a new PD has the
// address of an old member. Without any member, it returns the zero Node.
func (t *deployed) firstMember() deploy.Node {
	remaining := t.remaining(deploy.PD)
	bestFirst := slices.Concat(remaining.Among(t.State().Running), remaining, t.Nodes.Of(deploy.PD))
	if len(bestFirst) == 0 {
		return deploy.Node{}
	}
	return bestFirst[0]
}

// setPDConnection gives resume the address of PD and the certificates, unless flags have done so.
func (t *deployed) setPDConnection(ctx context.Context, o *resume.Options) (err error) {
	o.URL = cmp.Or(o.URL, t.firstMember().Advertised)
	if o.Way, err = t.ReachPD(ctx, o.URL); err != nil {
		return err
	}
	if o.CACert+o.Cert+o.Key == "" {
		o.CACert, o.Cert, o.Key = o.Way.CACert, o.Way.Cert, o.Way.Key
	}
	return nil
}
