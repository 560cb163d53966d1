package console

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// typedFlag is one occurrence of a flag on the command line. The run passes such flags on to
// suggested commands, and to the far ends: the processes that serve stores on other hosts.
type typedFlag struct {
	*pflag.Flag
	// value is the text as typed, before the flag has parsed it or made a path absolute.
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

// isPathOnStoreHost tells whether the flag names a path on the host of the store, as PATH or
// HOST:PATH. The far end opens such a path, so a master key never leaves its host.
func (f typedFlag) isPathOnStoreHost() bool {
	switch f.Value.(type) {
	case *Directory, *Directories:
		return f.Name != "output"
	}
	return f.Name == "config" || f.Name == "master-key-file"
}

// argsFor returns the flag for the far end of s; nothing if it names a path on another host.
func (f typedFlag) argsFor(s *remote.Session) []string {
	if f.isPathOnStoreHost() && f.value != "" {
		at := remote.Parse(f.value)
		if at.Remote() && at.Host != s.Host {
			return nil
		}
		f.value = s.Abs(at.Dir)
	}
	return []string{"--" + f.Name + "=" + f.value}
}

// lookInFolders returns the folders of --look-in on the host of s.
func (h *Hosts) lookInFolders(s *remote.Session) (paths []string) {
	for _, f := range h.commandLineFlags {
		if on := f.argsFor(s); f.Name == "look-in" && f.value != "" && on != nil {
			paths = append(paths, strings.TrimPrefix(on[0], "--look-in="))
		}
	}
	return paths
}

// fdPath matches the names of a process for its own open files, such as those of <(…).
var fdPath = regexp.MustCompile(`^/(dev/stdin$|dev/fd/|proc/self/fd/)`)

// checkFlagHosts refuses a path on a host that has none of the command's directories, and a pipe of
// this machine as a file of a host.
func (a *App) checkFlagHosts(args []string) error {
	deployed := NamesDeployment(a.cmd)
	// Find out whether any store is remote. Arguments name stores, and so do the flags for lists of
	// directories, except --pd.
	places := slices.Clone(args)
	for _, f := range a.Hosts.commandLineFlags {
		if _, ok := f.Value.(*Places); ok && f.Name != "pd" {
			places = append(places, f.value)
		}
	}
	far := deployed || slices.ContainsFunc(places, func(arg string) bool {
		place, _ := Place(arg) // the command reports the error
		return remote.Parse(place).Remote()
	})
	a.Hosts.hasRemoteStore = far
	for _, f := range a.Hosts.commandLineFlags {
		if !f.isPathOnStoreHost() {
			continue
		}
		if far && fdPath.MatchString(remote.Parse(f.value).Dir) {
			return &base.Error{Class: base.ErrUsage, Op: "usage",
				Reason: fmt.Sprintf("--%s %s: this path is looked for on the host of the store, "+
					"so it cannot be a pipe of this machine", f.Name, f.value),
				Advice: advice.Words("name a file on that host")}
		}
		if deployed {
			continue
		}
		place, err := Place(f.value)
		if err != nil {
			continue
		}
		at := remote.Parse(place)
		onSameHost := func(arg string) bool { return remote.Parse(arg).Host == at.Host }
		if at.Remote() && !slices.ContainsFunc(args, onSameHost) {
			return Usagef("--%s %s: this flag names a path on the host of the store, and no store "+
				"is on %s", f.Name, f.value, at.Host)
		}
	}
	return nil
}

// PlacesBeside returns the directories of a flag, for a command that changes s. A plain path that
// this machine lacks is on the host of s.
func (a *App) PlacesBeside(s Store, flag string) (places []string, _ error) {
	for _, f := range a.Hosts.commandLineFlags {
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
