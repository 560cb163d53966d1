package readcmd

import (
	"context"
	"slices"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file turns a directory into an rpc.Client, which answers questions. A local directory
// answers in this process. For HOST:DIR, a process of this program on that host answers: the far
// end.
// On either host, package datadir runs the questions.

// At returns the rpc.Client for a directory of the command line. If its host was not reached, each
// question fails with s.Err.
func (a *App) At(s term.Store) rpc.Client {
	switch {
	case s.Err != nil:
		return unreachedStore{rpc.Remote(s.Session), s.Err}
	case s.Session != nil:
		return rpc.Remote(s.Session)
	}
	return a.Opener.Local(s.Dir)
}

// AtAll is At for several directories.
func (a *App) AtAll(places []term.Store) (stores []rpc.Client) {
	for _, p := range places {
		stores = append(stores, a.At(p))
	}
	return stores
}

// closeLocal closes what questions have opened on this machine. A far end does so when it ends.
func closeLocal(stores []rpc.Client) {
	for _, s := range slices.Backward(stores) {
		if l, ok := s.(*rpc.Local); ok {
			_ = l.Close() // they were only read
		}
	}
}

// names returns the directories as rpc.Client.Dir names them.
func (a *App) names(dirs []string) (names []string) {
	for _, s := range a.TryReach(dirs) {
		names = append(names, s.Name)
	}
	return names
}

// unreachedStore is a directory whose far end has not started.
type unreachedStore struct {
	rpc.Client
	err error
}

func (u unreachedStore) Ask(context.Context, rpc.Call) error { return u.err }

// farStores implements term.FarStores. With it, package term sets up a far end: AddFlags
// defines the store flags, and Local makes the rpc.Local that answers.
type farStores struct{ a *App }

func (f farStores) Local(dir string) *rpc.Local { return f.a.Opener.Local(dir) }

func (f farStores) AddFlags(set *pflag.FlagSet) {
	f.a.Opener.Keys.Far = true // the operator has named the master key files on another host
	f.a.addReadFlags(set)
	f.a.LookInFlag(set)
}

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
