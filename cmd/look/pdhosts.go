package look

import (
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

var pdTask = NewTask("pd/read", func(j Job, _ remote.None) (show.PortablePD, error) {
	return show.PackPD(show.ReadPDMember(j.FS, j.Dir)), nil
})

// ReadPDMember is show.ReadPDMember for a directory on any host.
func (a *App) ReadPDMember(dir console.Store) (*show.PDMember, error) {
	if dir.Session == nil {
		return show.ReadPDMember(a.FS, dir.Dir)
	}
	p, err := pdTask.On(a.Root.Context(), a, dir, remote.None{}, nil)
	if err != nil {
		return nil, err
	}
	return p.Unpack(dir.Session.Host, dir.Session.Locate)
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
