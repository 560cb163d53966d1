package console

import (
	"slices"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// typedFlag is a flag as the operator has typed it.
type typedFlag struct {
	*pflag.Flag
	value string
}

// typedFlags returns the flags of the command line, in its order.
func (a *App) typedFlags() (all []typedFlag) {
	// The same arguments have been parsed before.
	_ = a.cmd.Flags().ParseAll(a.Args, func(f *pflag.Flag, value string) error {
		all = append(all, typedFlag{f, value})
		return nil
	})
	return all
}

// besideStore tells whether the flag names a path on the host of the store, as PATH or HOST:PATH.
// So master keys stay there.
func (f typedFlag) besideStore() bool {
	switch f.Value.(type) {
	case *Directory, *Directories:
		return f.Name != "output"
	}
	return f.Name == "config" || f.Name == "master-key-file"
}

// on returns the flag for the far end of s; nothing if it names a path on another host.
func (f typedFlag) on(s *remote.Session) []string {
	if at := remote.Parse(f.value); f.besideStore() && f.value != "" {
		if at.Remote() && at.Host != s.Host {
			return nil
		}
		f.value = s.Abs(at.Dir)
	}
	return []string{"--" + f.Name + "=" + f.value}
}

// checkFlagHosts refuses a path on a host that has none of the command's directories.
func (a *App) checkFlagHosts(args []string) error {
	if f := a.cmd.Flag("tiup"); f != nil && f.Changed {
		return nil
	}
	for _, f := range a.Hosts.typed {
		if !f.besideStore() {
			continue
		}
		place, err := Place(f.value)
		at := remote.Parse(place)
		if err == nil && at.Remote() && !slices.ContainsFunc(args,
			func(arg string) bool { return remote.Parse(arg).Host == at.Host }) {
			return Usagef("--%s %s: this flag names a path on the host of the store, and no store "+
				"is on %s", f.Name, f.value, at.Host)
		}
	}
	return nil
}

// PlacesBeside returns the directories of a flag, for a command that changes s. A plain path that
// this machine lacks is on the host of s.
func (a *App) PlacesBeside(s Store, flag string) (places []string, _ error) {
	for _, f := range a.Hosts.typed {
		if f.Name != flag {
			continue
		}
		place, err := Place(f.value)
		if err != nil {
			return nil, err
		}
		if s.Session != nil && !remote.Parse(place).Remote() {
			if here, _ := base.Exists(a.FS, place); !here {
				place = s.Session.Path(s.Session.Abs(f.value))
			}
		}
		places = append(places, place)
	}
	return places, nil
}
