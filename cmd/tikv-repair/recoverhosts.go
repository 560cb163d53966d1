package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/repair/region"
)

func init() {
	look.Attach(func(a *look.App, l *ask.Local) {
		so := a.ScanOptions()
		region.Attach(l, a.HostOf(l.Dir()))
		backup.Attach(l, a.FS,
			backup.Options{Overrides: so.Overrides, Memory: so.Memory, TempDir: so.TempDir})
	})
}

// runCluster is repair.Cluster for directories on any hosts.
func (a *app) runCluster(ctx context.Context, dirs []console.Store, pdDirs []string,
	o repair.ClusterOptions) (*repair.ClusterResult, error) {
	members, err := a.Reach(pdDirs)
	if err != nil {
		return nil, err
	}
	o.PDDirs, o.Typed = a.AtAll(members), backup.Repeatable(a.Typed())
	a.Track(dirs)
	return repair.Cluster(ctx, a.AtAll(dirs), o)
}
