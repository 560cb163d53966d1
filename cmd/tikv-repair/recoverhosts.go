package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// init lets each data directory answer the calls for the edit of a region, and for status, undo and
// discard. The hook runs on the host of the directory, for each new rpc.Local: the object that
// answers the calls to one directory.
func init() {
	readcmd.Attach(func(a *readcmd.App, local *rpc.Local) {
		options := a.ScanOptions()
		regionedit.Attach(local, a.HostOf(local.Dir()))
		undo.Attach(local, a.FS,
			undo.Options{Overrides: options.Overrides, Memory: options.Memory,
				TempDir: options.TempDir})
	})
}

// runCluster runs repair.Cluster on stores that may be on other hosts. The caller has already
// connected to the stores in dirs. runCluster connects to pdDirs, each a DIR or HOST:DIR of PD.
func (a *app) runCluster(ctx context.Context, dirs []term.Store, pdDirs []string,
	o repair.ClusterOptions) (*repair.ClusterResult, error) {
	pdMembers, err := a.Reach(pdDirs)
	if err != nil {
		return nil, err
	}
	// AtAll returns an rpc.Client for each directory. Typed are flags of this command line. The
	// backup keeps them, so that status can repeat them in its advice.
	o.PDDirs, o.Typed = a.AtAll(pdMembers), undo.Repeatable(a.Typed())
	a.Track(dirs) // the progress display sums up the work on these stores
	defer a.WarnOfMemory()
	return repair.Cluster(ctx, a.AtAll(dirs), o)
}
