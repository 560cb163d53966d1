package term

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// If stores are on other hosts, each path in a flag must be opened on the right host. There are two
// kinds of such flags:
//   - Flags of type Places, such as --other-store, name more data directories, on any host.
//   - Flags of type Directory or Directories, such as --raft-dir, name a path that belongs to a
//     store among the arguments. That path is on the host of the store.
//
// Two functions read a value. Place makes a local path absolute, and keeps HOST:DIR as it is.
// transport.Parse only splits the text into host and directory.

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
func (f typedFlag) argsFor(s *transport.Session) []string {
	if f.isPathOnStoreHost() && f.value != "" {
		at := transport.Parse(f.value)
		if at.Remote() && at.Host != s.Host {
			return nil
		}
		f.value = s.Abs(at.Dir)
	}
	return []string{"--" + f.Name + "=" + f.value}
}

// lookInFolders returns the folders of --look-in on the host of s.
func (h *Hosts) lookInFolders(s *transport.Session) (paths []string) {
	for _, f := range h.commandLineFlags {
		if f.Name != "look-in" || f.value == "" {
			continue
		}
		if args := f.argsFor(s); args != nil {
			paths = append(paths, strings.TrimPrefix(args[0], "--look-in="))
		}
	}
	return paths
}

// fdPath matches the names of a process for its own open files, such as those of <(…).
var fdPath = regexp.MustCompile(`^/(dev/stdin$|dev/fd/|proc/self/fd/)`)

// namesRemoteStore tells whether the command line names a store on another host.
func (a *App) namesRemoteStore(args []string) bool {
	if NamesDeployment(a.cmd) {
		return true
	}
	stores := slices.Clone(args)
	for _, f := range a.Hosts.commandLineFlags {
		if _, isDataDir := f.Value.(*Places); isDataDir && f.Name != "pd" {
			stores = append(stores, f.value)
		}
	}
	return slices.ContainsFunc(stores, func(store string) bool {
		place, _ := Place(store) // the command reports the error
		return transport.Parse(place).Remote()
	})
}

// checkFlagHosts refuses the paths in flags that the host of a store could not open.
func (a *App) checkFlagHosts(args []string) error {
	for _, f := range a.Hosts.commandLineFlags {
		if !f.isPathOnStoreHost() {
			continue
		}
		if a.Hosts.hasRemoteStore && fdPath.MatchString(transport.Parse(f.value).Dir) {
			return &errs.Error{Class: errs.ErrUsage, Op: "usage",
				Reason: fmt.Sprintf("--%s %s: this path is looked for on the host of the store, "+
					"so it cannot be a pipe of this machine", f.Name, f.value),
				Advice: hint.Words("specify a file on that host")}
		}
		if NamesDeployment(a.cmd) { // the hosts of --tiup or --kube are not known yet
			continue
		}
		if err := f.requireHostAmong(args); err != nil {
			return err
		}
	}
	return nil
}

// requireHostAmong refuses a value HOST:PATH if none of stores is on HOST.
func (f typedFlag) requireHostAmong(stores []string) error {
	place, err := Place(f.value)
	if err != nil {
		return nil // there is no host to compare
	}
	address := transport.Parse(place)
	onSameHost := func(store string) bool { return transport.Parse(store).Host == address.Host }
	if address.Remote() && !slices.ContainsFunc(stores, onSameHost) {
		return Usagef("--%s %s: this flag names a path on the host of the store, and no store "+
			"is on %s", f.Name, f.value, address.Host)
	}
	return nil
}

// PlacesBeside returns the values of a flag as DIR or HOST:DIR, for a command that changes s. If s
// is h1:/data, "--from /old" means h1:/old, unless this machine has /old.
func (a *App) PlacesBeside(s Store, flag string) (places []string, _ error) {
	for _, f := range a.Hosts.commandLineFlags {
		if f.Name != flag {
			continue
		}
		place, err := Place(f.value)
		if err != nil {
			return nil, err
		}
		if s.Session != nil && !transport.Parse(place).Remote() {
			if here, _ := fsys.Exists(a.FS, place); !here {
				place = s.Session.Path(s.Session.Abs(f.value))
			}
		}
		places = append(places, place)
	}
	return places, nil
}
