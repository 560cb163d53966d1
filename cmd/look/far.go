package look

import (
	"context"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/remote"
)

var services []func(a *App, s *remote.Server, dir string)

// Serve registers calls for every far end; call it from init. serve runs once for each session,
// beside the directory dir, which may be that of TiKV or of PD. It must not open dir before a call
// asks for it. The App has the store flags of the control host, which also prints its messages.
func Serve(serve func(a *App, s *remote.Server, dir string)) { services = append(services, serve) }

var attached []func(*App, *ask.Local)

// Attach registers a function that gives each directory the states for some questions; call it from
// init. It runs beside the directory, which may be that of TiKV or of PD, and must not open it. At
// a far end, the App has the store flags of the control host.
func Attach(attach func(*App, *ask.Local)) { attached = append(attached, attach) }

// At returns the store that answers the questions for a directory, here or on its host.
func (a *App) At(s console.Store) ask.Store {
	switch {
	case s.Err != nil:
		return unreached{ask.Remote(s.Session), s.Err}
	case s.Session != nil:
		return ask.Remote(s.Session)
	}
	return a.local(s.Dir)
}

// local returns a directory of this machine with its states.
func (a *App) local(dir string) *ask.Local {
	l := ask.NewLocal(dir)
	for _, attach := range attached {
		attach(a, l)
	}
	return l
}

// unreached is a directory whose far end has not started.
type unreached struct {
	ask.Store
	err error
}

func (u unreached) Ask(context.Context, ask.Call) error { return u.err }

// farStores is the console.FarStores of an App.
type farStores struct{ a *App }

func (f farStores) Serve(s *remote.Server, dir string) {
	ask.Serve(s, f.a.local(dir))
	for _, serve := range services {
		serve(f.a, s, dir)
	}
}

func (f farStores) AddFlags(set *pflag.FlagSet) {
	f.a.readFlags(set)
	f.a.LookInFlag(set)
}
