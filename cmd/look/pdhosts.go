package look

import (
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

func init() {
	Attach(func(a *App, l *ask.Local) { l.Attach(show.PDDir{FS: a.FS, Dir: l.Dir()}) })
}

// ReadPDMember is show.ReadPDMember for a directory on any host.
func (a *App) ReadPDMember(dir console.Store) (*show.PDMember, error) {
	return show.AskPDMember(a.Root.Context(), a.At(dir))
}

// readPD is show.ReadPD for directories on any hosts.
func (a *App) readPD(dirs []string) (*show.PD, error) {
	places, err := a.Reach(dirs)
	if err != nil {
		return nil, err
	}
	members := make([]*show.PDMember, len(dirs))
	if err := farAtOnce(places, func(i int) (err error) {
		members[i], err = a.ReadPDMember(places[i])
		return err
	}); err != nil {
		return nil, err
	}
	return show.JoinPD(members)
}
