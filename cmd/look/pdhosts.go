package look

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// The question of show.AskPDMember runs on the host of a directory, and needs a show.PDDir there.
// Give one to each directory.
func init() {
	Attach(func(a *App, l *ask.Local) { l.Attach(show.PDDir{FS: a.FS, Dir: l.Dir()}) })
}

// readPD reads the data directories of PD members, each given as DIR or HOST:DIR, and joins the
// results. It reads local directories one after the other, and remote ones in parallel.
func (a *App) readPD(dirs []string) (*show.PD, error) {
	places, err := a.Reach(dirs)
	if err != nil {
		return nil, err
	}
	members := make([]*show.PDMember, len(dirs))
	if err := ask.Each(a.Root.Context(), a.AtAll(places), ask.HereInTurn,
		func(ctx context.Context, i int, dir ask.Store) (err error) {
			members[i], err = show.AskPDMember(ctx, dir)
			return err
		}); err != nil {
		return nil, err
	}
	return show.JoinPD(members)
}
