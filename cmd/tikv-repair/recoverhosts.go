package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/remotestore"
)

func init() {
	look.Serve(func(a *look.App, s *remote.Server, l *ask.Local) {
		remotestore.Serve(s, remotestore.Host{FS: a.FS, Scan: a.ScanOptions(), Threads: a.Threads,
			Say: a.Say, Local: l}, l.Dir())
	})
}

// runCluster is repair.Cluster for directories on any hosts.
func (a *app) runCluster(ctx context.Context, dirs []console.Store, pdDirs []string,
	o repair.ClusterOptions) (*repair.ClusterResult, error) {
	var err error
	if o.PDDirs, err = a.pdMembers(pdDirs); err != nil {
		return nil, err
	}
	var far remotestore.Client
	a.Track(dirs)
	var stores []repair.Store
	for _, d := range dirs {
		if d.Session != nil {
			stores = append(stores, far.Store(d.Session))
		} else {
			stores = append(stores,
				repair.Local(a.StoreFS(d.Dir), []string{d.Dir}, a.ScanOptions())...)
		}
	}
	return repair.Cluster(ctx, stores, o)
}

// pdMembers returns the directories of PD on any hosts.
func (a *app) pdMembers(dirs []string) (all []repair.PD, err error) {
	members, err := a.Reach(dirs)
	if err != nil {
		return nil, err
	}
	var far remotestore.Client
	for _, m := range members {
		if m.Session != nil {
			all = append(all, far.PD(m.Session))
		} else {
			all = append(all, repair.LocalPD(a.FS, []string{m.Dir})...)
		}
	}
	return all, nil
}

// backups returns the backups in directories on any hosts.
func (a *app) backups(dirs []console.Store) (all []repair.Backups) {
	var far remotestore.Client
	for _, d := range dirs {
		switch {
		case d.Err != nil:
			all = append(all, unreached{far.Backups(d.Session), d.Err})
		case d.Session != nil:
			all = append(all, far.Backups(d.Session))
		default:
			all = append(all, repair.LocalBackups(a.FS, d.Dir, repair.BackupOptions{
				Overrides: a.ScanOptions().Overrides, Memory: int64(a.Memory), TempDir: a.Temp}))
		}
	}
	return all
}

// unreached is a directory whose far end has not started. Status is the first call of any command.
type unreached struct {
	repair.Backups
	err error
}

func (u unreached) Status(context.Context) (*repair.DirStatus, error) { return nil, u.err }
