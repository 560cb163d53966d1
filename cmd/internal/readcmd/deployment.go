package readcmd

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// This file describes the cluster of --tiup or --kube to the commands that look.

// UseDeployment sets a.Nodes from the nodes that t has selected.
func (a *App) UseDeployment(ctx context.Context, t *ops.Cluster) {
	stores := t.Remaining(deploy.TiKV)
	a.Nodes = recommend.Nodes{Cluster: t, Stores: stores.Dirs(), PDs: t.Remaining(deploy.PD).Dirs(),
		IDs: map[string]string{}, Gone: describeGone(ctx, t),
		Excluded:     len(t.States.In(nodestate.Excluded).Of(deploy.TiKV)) > 0,
		TiFlashNodes: len(t.Nodes.Of(deploy.TiFlash))}
	for _, n := range stores {
		a.Nodes.IDs[n.Data.String()] = n.ID()
	}
	if t.IsCheck() && t.MayRun() {
		state := t.State()
		live := &recommend.Live{Running: state.Running.Dirs(), Holds: state.Holds,
			Outside: state.Outside}
		live.PD, live.PDRuns = t.UseRunningPD(ctx)
		if live.PD != nil && !live.PD.New {
			live.Regions, live.Led, live.RegionsErr = deploy.AskRegions(ctx, a.FS, t.Deployment,
				t.FirstMember())
		}
		if t.IsPlainCheck() && live.PD != nil {
			live.StartSQL = t.FindSQLOutage(ctx)
			live.Shortfall, live.ShortfallErr = t.FindShortfall(ctx, live.PD)
		}
		live.Pending = t.FindPending(ctx, t.ArgNodes)
		a.Nodes.Live = live
	}
}

// describeGone returns the nodes that check goes on without, and the flags that declare them lost.
func describeGone(ctx context.Context, t *ops.Cluster) recommend.Gone {
	nodes := t.Nodes.Among(t.States.In(nodestate.Gone...)).Among(t.LeftOut)
	if len(nodes) == 0 || !t.IsCheck() {
		return recommend.Gone{}
	}
	gone := recommend.Gone{Members: len(nodes.Of(deploy.PD)), Class: errs.ErrIO,
		Causes: t.GoneCauses}
	if len(nodes.Without(t.States.In(nodestate.Empty))) == 0 {
		gone.Class = errs.ErrNotStore
	}
	known := t.ReadPDSummary(ctx).Stores
	stores := nodes.CurrentStores(known)
	// The advice names a host whose stores are all silent, instead of these stores, because
	// --failed-stores HOST also leaves out its members of PD and its clients.
	notSilent := slices.Concat(t.Remaining(deploy.TiKV), nodes.Of(deploy.TiKV)).
		Without(stores.Among(t.States.In(nodestate.Silent)))
	var silentHosts []string
	for _, n := range stores {
		m := recommend.MissingStore{Address: n.AddressIn(known), Node: n.ID(),
			Why: t.States.Of(n).Evidence}
		if len(notSilent.Named(n.Host)) == 0 {
			m.Host, silentHosts = n.Host, append(silentHosts, n.Host)
		}
		gone.Stores = append(gone.Stores, m)
	}
	others := nodes.Without(stores)
	toName := others.Without(others.Named(silentHosts...))
	for _, n := range others {
		other := recommend.MissingStore{Node: n.ID(), Why: t.States.Of(n).Evidence}
		gone.Others = append(gone.Others, other.String())
	}
	gone.Without = t.Names(toName)
	// resume keeps the empty members of PD that were reached: it may need one for a new PD.
	gone.WithoutAtResume = t.Names(toName.Where(
		func(n deploy.Node) bool { return n.Role != deploy.PD || t.Sight(n).Err != nil }))
	return gone
}

// FindLocation finds out whether some directories are where they last ran. A part of a deployment
// says nothing about the cluster: one store may have got a new address.
//
// After a cut link or a malformed answer it returns an error, with the location that the other
// answers show. This can be the last question of a command, so no later call would report it.
func (a *App) FindLocation(ctx context.Context, dirs []string) (relocation.Status, error) {
	var deployed []string
	t := a.Nodes.Cluster
	if t != nil {
		for _, n := range t.Nodes.Of(deploy.TiKV) {
			deployed = append(deployed, n.Advertised)
		}
	}
	given := a.TryReach(dirs)
	stores := a.AtAll(given)
	defer closeLocal(stores)
	place := steps.Locate(ctx, stores, deployed)
	if t != nil && !t.HasAllStores() && place.Kind != relocation.Same {
		place = relocation.Status{Dirs: place.Dirs}
	}
	for _, s := range given {
		if s.Session != nil && s.Session.LinkError() != nil {
			return place, s.Session.LinkError()
		}
	}
	return place, nil
}
