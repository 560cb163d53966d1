package look

import (
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/remote"
)

var services []func(a *App, s *remote.Server, dir string)

// Serve registers calls for every far end; call it from init. serve runs once for each session,
// beside the directory dir, which may be that of TiKV or of PD. It must not open dir before a call
// asks for it. The App has the store flags of the control host, which also prints its messages.
func Serve(serve func(a *App, s *remote.Server, dir string)) { services = append(services, serve) }

// farStores is the console.FarStores of an App.
type farStores struct{ a *App }

func (f farStores) Serve(s *remote.Server, dir string) {
	for _, serve := range services {
		serve(f.a, s, dir)
	}
}

func (f farStores) AddFlags(set *pflag.FlagSet) {
	f.a.readFlags(set)
	f.a.LookInFlag(set)
}
