package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/remotestore"
)

func init() {
	look.Serve(func(a *look.App, s *remote.Server, dir string) {
		remotestore.Serve(s, remotestore.Host{FS: a.FS, Scan: a.ScanOptions(), Threads: a.Threads},
			dir)
	})
}

// runCluster is repair.Cluster for directories on any hosts.
func (a *app) runCluster(ctx context.Context, dirs []console.Store, pdDirs []string,
	o repair.ClusterOptions) (*repair.ClusterResult, error) {
	members, err := a.Reach(pdDirs)
	if err != nil {
		return nil, err
	}
	var far remotestore.Client
	for _, m := range members {
		if m.Session != nil {
			o.PDDirs = append(o.PDDirs, far.PD(m.Session))
		} else {
			o.PDDirs = append(o.PDDirs, repair.LocalPD(a.FS, []string{m.Dir})...)
		}
	}
	var stores []repair.Store
	for _, d := range dirs {
		if d.Session != nil {
			stores = append(stores, far.Store(d.Session))
		} else {
			stores = append(stores, repair.Local(a.FS, []string{d.Dir}, a.ScanOptions())...)
		}
	}
	return repair.Cluster(ctx, stores, o)
}

// backups returns the backups in directories on any hosts.
func (a *app) backups(args []string) (all []repair.Backups, err error) {
	dirs, err := a.reachOnce(args)
	if err != nil {
		return nil, err
	}
	var far remotestore.Client
	for _, d := range dirs {
		if d.Session != nil {
			all = append(all, far.Backups(d.Session))
		} else {
			all = append(all, repair.LocalBackups(a.FS, d.Dir, repair.BackupOptions{
				Overrides: a.ScanOptions().Overrides, Memory: int64(a.Memory), TempDir: a.Temp}))
		}
	}
	return all, nil
}
