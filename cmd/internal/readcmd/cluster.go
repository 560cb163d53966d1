package readcmd

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// reachSorted is Reach for the stores of one cluster. It sorts dirs, so that no message depends on
// their order.
func (a *App) reachSorted(dirs []string) ([]term.Store, error) {
	if err := a.OneStore(dirs); err != nil {
		return nil, err
	}
	slices.Sort(dirs)
	return a.Reach(dirs)
}

// withCluster opens the stores of one cluster, on this machine or on others, and calls do.
func (a *App) withCluster(ctx context.Context, dirs []string, how datadir.OpenMode,
	do func(*cluster.Cluster) error) error {
	return a.withStores(ctx, dirs, how, func(stores []rpc.Client) error {
		c, err := cluster.Open(ctx, stores, how.Options)
		if err != nil {
			return err
		}
		return do(c)
	})
}

// WithoutLinks drops each further path of a directory, such as a link beside its target. The
// planner would take the two paths for copies of one store.
func (a *App) WithoutLinks(dirs []string) (distinct []string) {
	for _, dir := range dirs {
		same := slices.IndexFunc(distinct, func(other string) bool {
			return other != dir && fsys.SameDir(a.Disk(), other, dir)
		})
		if same < 0 {
			distinct = append(distinct, dir)
		} else {
			a.Say("%s and %s are the same directory, so it is read once", distinct[same], dir)
		}
	}
	return distinct
}

// withStores is withCluster for a caller that opens the cluster itself.
func (a *App) withStores(ctx context.Context, dirs []string, how datadir.OpenMode,
	do func([]rpc.Client) error) error {
	places, err := a.reachSorted(dirs)
	if err != nil {
		return err
	}
	a.Track(places)
	return a.withOpened(ctx, places, how, do)
}

// Consult opens some stores for the questions of package cluster, and calls do.
func (a *App) Consult(ctx context.Context, places []term.Store,
	do func([]rpc.Client) error) error {
	return a.withOpened(ctx, places, datadir.OpenMode{NeedsLog: true}, do)
}

func (a *App) withOpened(ctx context.Context, places []term.Store, how datadir.OpenMode,
	do func([]rpc.Client) error) error {
	stores := a.AtAll(places)
	defer closeLocal(stores)
	if _, err := datadir.AskOpen.All(ctx, stores, how, nil); err != nil {
		return err
	}
	return do(stores)
}
