package readcmd

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file finds out how far the repair of a cluster has come. The operator may name only one
// store, while the repair is unfinished on another. So the tool also reads the journals of the
// other stores, whose places the undo files have recorded.

// Survey returns the status of the given directories, followed by that of the other stores of their
// repairs. It does not log in to a host only because undo files name it. So it asks another store
// only if that is on this machine, or belongs to the deployment (a.Nodes).
func (a *App) Survey(ctx context.Context, given []term.Store,
	detail undo.Detail) []*undo.DirStatus {
	const anyHost = false
	return a.survey(ctx, given, anyHost, detail)
}

// StateOnAllHosts is State for undo and discard. These log in to the hosts that undo files name.
func (a *App) StateOnAllHosts(ctx context.Context, given []term.Store) undo.State {
	const anyHost = true
	return undo.StateOf(a.survey(ctx, given, anyHost, undo.Brief))
}

// survey does the work of Survey. If anyHost is set, it logs in to each host that undo files name.
func (a *App) survey(ctx context.Context, given []term.Store, anyHost bool,
	detail undo.Detail) []*undo.DirStatus {
	// A directory on this machine has no session.
	anyLocal := slices.ContainsFunc(given, func(s term.Store) bool { return s.Session == nil })
	// If a repair has not recorded its other stores, look among those of the deployment. But a
	// given directory outside of the deployment may be a copy, to which they do not belong.
	known := a.Nodes.Stores
	if slices.ContainsFunc(given, func(s term.Store) bool {
		return !slices.Contains(known, s.Name) && !slices.Contains(a.Nodes.PDs, s.Name)
	}) {
		known = nil
	}
	mayAsk := func(place string) bool {
		switch {
		case slices.Contains(a.Nodes.Stores, place):
			return true
		case transport.Parse(place).Remote():
			return anyHost
		}
		return anyLocal // a local path is asked only if a given directory is local, too
	}
	all := undo.Survey(ctx, a.AtAll(given), known, detail, func(places []string) []rpc.Client {
		places = slices.DeleteFunc(places, func(place string) bool { return !mayAsk(place) })
		return a.AtAll(a.TryReach(places))
	})
	// The deployment knows which directories are PD's, even if they have not answered.
	for _, d := range all {
		d.PD = d.PD || slices.Contains(a.Nodes.PDs, d.Dir)
	}
	undo.LookAtRows(a.FS, all, undo.QuickLook)
	return all
}

// State returns the state of the repair of the cluster to which the directories belong.
func (a *App) State(ctx context.Context, given []term.Store) undo.State {
	return undo.StateOf(a.Survey(ctx, given, undo.Brief))
}

// NextAfter returns the action with which status and undo end. It adds the deployment to the facts,
// and a quick check if the repair is undone.
func (a *App) NextAfter(ctx context.Context, r recommend.Repair) recommend.NextAction {
	r.Cluster = a.Nodes.Cluster
	if r.MayStart() && !r.Cluster.Capabilities().HoldsServers { // after a hold, resume checks
		r.Undone, _ = a.JudgeQuickly(ctx, r.AllDirs()) // without it, the action is a check
	}
	next := r.Next()
	a.EndWith(next)
	return next
}

// EndWith keeps the deployment from adding advice that repeats or contradicts an action.
func (a *App) EndWith(next recommend.NextAction) {
	if next.ForbidsStart {
		a.Nodes.Cluster.ForbidStart(ops.NoServerYet)
	}
	if next.LeadsToService() {
		a.Nodes.Cluster.NoteWayToService()
	}
}

// ClosingNotes returns the notes of the steps that resume has left.
func (a *App) ClosingNotes() closing.Notes {
	notes := closing.Notes{FS: a.FS, Dir: a.CacheDir}
	if t := a.Nodes.Cluster; t != nil {
		notes.Deployment = t.Source + " " + t.Flag.Value
	}
	return notes
}
