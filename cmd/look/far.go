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

// Flags name files on the host of the store, so that master keys stay there.
func (f farStores) Flags(s *remote.Session) (args []string) {
	a := f.a
	for name, paths := range map[string][]string{
		"config": {a.Keys.Config}, "master-key-file": a.Keys.Files, "look-in": a.lookIn,
		"wal-dir": {a.walDir}, "raft-dir": {a.raftDir}, "raft-wal-dir": {a.raftWALDir},
		"titan-dir": {a.titanDir},
	} {
		for _, p := range paths {
			if p != "" {
				args = append(args, "--"+name+"="+s.Abs(p))
			}
		}
	}
	if a.noManifest {
		args = append(args, "--without-manifest")
	}
	return append(args, "--master-key-command="+a.Keys.Command)
}
