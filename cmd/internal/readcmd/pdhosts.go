package readcmd

import (
	"context"

	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// readPD reads the data directories of PD members, each given as DIR or HOST:DIR, and joins the
// results. It reads local directories one after the other, and remote ones in parallel.
func (a *App) readPD(dirs []string) (*describe.PD, error) {
	places, err := a.Reach(dirs)
	if err != nil {
		return nil, err
	}
	members := make([]*describe.PDMember, len(dirs))
	readMember := func(ctx context.Context, i int, pdDir rpc.Client) (err error) {
		members[i], err = describe.AskPDMember(ctx, pdDir)
		return err
	}
	pdDirs := a.AtAll(places) // an rpc.Client stands for any data directory, also one of PD
	if err := rpc.Each(a.Root.Context(), pdDirs, rpc.HereInTurn, readMember); err != nil {
		return nil, err
	}
	return describe.JoinPD(members)
}

func init() { Attach(providePDDir) }

// providePDDir runs for each data directory, on its host, before the first question. It stores
// the value from which that host answers describe.AskPDMember. Package rpc finds the value by its
// type.
func providePDDir(a *App, dir *rpc.Local) { dir.Attach(describe.PDDir{FS: a.FS, Dir: dir.Dir()}) }
