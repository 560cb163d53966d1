package look

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// readPD reads the data directories of PD members, each given as DIR or HOST:DIR, and joins the
// results. It reads local directories one after the other, and remote ones in parallel.
func (a *App) readPD(dirs []string) (*show.PD, error) {
	places, err := a.Reach(dirs)
	if err != nil {
		return nil, err
	}
	members := make([]*show.PDMember, len(dirs))
	readMember := func(ctx context.Context, i int, pdDir ask.Client) (err error) {
		members[i], err = show.AskPDMember(ctx, pdDir)
		return err
	}
	pdDirs := a.AtAll(places) // an ask.Client stands for any data directory, also one of PD
	if err := ask.Each(a.Root.Context(), pdDirs, ask.HereInTurn, readMember); err != nil {
		return nil, err
	}
	return show.JoinPD(members)
}

func init() { Attach(providePDDir) }

// providePDDir runs for each data directory, on its host, before the first question. It stores
// the value from which that host answers show.AskPDMember. Package ask finds the value by its type.
func providePDDir(a *App, dir *ask.Local) { dir.Attach(show.PDDir{FS: a.FS, Dir: dir.Dir()}) }
