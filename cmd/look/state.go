package look

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// Survey returns the journals of the given directories, then those of the other stores that their
// repairs have recorded. A name in a backup must not make the tool log in to a host. So of these
// other stores, Survey asks only those on this machine and those in a.Nodes.
func (a *App) Survey(ctx context.Context, given []console.Store) []*backup.DirStatus {
	const anyHost = false
	return a.survey(ctx, given, anyHost)
}

// StateOnAllHosts is State for undo and discard. These log in to the hosts that a backup names.
func (a *App) StateOnAllHosts(ctx context.Context, given []console.Store) backup.State {
	const anyHost = true
	return backup.StateOf(a.survey(ctx, given, anyHost))
}

// survey does the work of Survey. If anyHost is set, it logs in to each host that a backup names.
func (a *App) survey(ctx context.Context, given []console.Store, anyHost bool) []*backup.DirStatus {
	anyLocal := slices.ContainsFunc(given, func(s console.Store) bool { return s.Session == nil })
	// If a repair has not recorded its other stores, look among those of the deployment. But a
	// given directory outside of the deployment may be a copy, to which they do not belong.
	known := a.Nodes.Stores
	if slices.ContainsFunc(given, func(s console.Store) bool {
		return !slices.Contains(known, s.Name) && !slices.Contains(a.Nodes.PDs, s.Name)
	}) {
		known = nil
	}
	mayAsk := func(place string) bool {
		switch {
		case slices.Contains(a.Nodes.Stores, place):
			return true
		case remote.Parse(place).Remote():
			return anyHost
		}
		return anyLocal // a local path is asked only if a given directory is local, too
	}
	all := backup.Survey(ctx, a.AtAll(given), known, func(places []string) []ask.Store {
		places = slices.DeleteFunc(places, func(place string) bool { return !mayAsk(place) })
		return a.AtAll(a.TryReach(places))
	})
	for _, d := range all { // also if it has not answered
		d.PD = d.PD || slices.Contains(a.Nodes.PDs, d.Dir)
	}
	return all
}

// Nodes are the directories of --tiup or --kube, without those that are left out.
type Nodes struct {
	Stores, PDs []string
	// IDs has the name of each store in the deployment, by its directory.
	IDs map[string]string
	// Gone describes the silent or empty nodes that check goes on without.
	Gone Gone
	// Excluded: --without names a store.
	Excluded bool
	// Live is set for check if the deployment stops its servers itself.
	Live *Live
}

// State returns the state of the repair of the cluster to which the directories belong.
func (a *App) State(ctx context.Context, given []console.Store) backup.State {
	return backup.StateOf(a.Survey(ctx, given))
}
