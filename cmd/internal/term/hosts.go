package term

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Hosts connects a run to stores on other hosts. Each such store is served by a far end: a process
// of this program on the store's host. The operator's machine is the control host.
type Hosts struct {
	// Stores lets a far end open the data directory that it serves.
	Stores FarStores

	// A deployment (--tiup or --kube) sets the next four hooks. Otherwise they are nil.

	// Route says how to reach an address.
	Route func(context.Context, transport.Address) (transport.Route, error)
	// WorkDir returns the directory in which the server of an address starts; "": unknown.
	WorkDir func(transport.Address) string
	// Close is called after the last session of the run has ended.
	Close func()
	// Shorten removes arguments from a suggested command if --tiup or --kube makes them redundant.
	Shorten func(hint.Command) hint.Command

	globalFlags      *pflag.FlagSet // among them --rsh and --remote-path
	commandLineFlags []typedFlag    // in the order in which the operator has typed them
	hasRemoteStore   bool           // the command line has a store on another host

	controlHostState
	farEndState
}

// controlHostState has the sessions with the far ends, and counts the messages about all stores.
type controlHostState struct {
	logins transport.Logins // shared by all sessions, until Disconnect

	mu      sync.Mutex     // guards the fields below
	links   []*link        // each session since the last Disconnect, even if it has failed to start
	damage  damageTally    // the problems of SayDamage
	repeats map[string]int // the messages of Repeat, by kind
}

// farEndState connects a far end to its control host. It is zero on the control host.
type farEndState struct {
	origin *datadir.BeginRequest // the request that has started this far end
	notes  io.Writer             // carries messages to the control host
	runErr *error                // receives the error of Run, for the control host to print
}

// link is the session with one remote store.
type link struct {
	*transport.Session
	arg, name string // as typed, and with the absolute path
	// err is set by TryReach if the far end has not started, or if another argument names the same
	// directory.
	err error
}

func (h *Hosts) addFlags(f *pflag.FlagSet) {
	h.globalFlags = f
	f.String("rsh", "", "`command` that replaces ssh for HOST:DIR")
	f.String("remote-path", "", "`path` of this tool on the hosts; nothing is copied")
}

// Store is a data directory of TiKV or PD, on this machine or on another host.
type Store struct {
	// Name is Dir, or HOST:DIR. Messages and suggested commands use it.
	Name string
	// Dir is the absolute path on the store's own machine.
	Dir string
	// Session is nil for a directory of this machine.
	Session *transport.Session
	// Err says why TryReach could not start the far end.
	Err error
}

// Unpack decodes an error that was serialized in an answer of the store.
func (s Store) Unpack(p *errs.Portable) error { return transport.Parse(s.Name).Unpack(p) }

// Reach turns arguments into stores, in the same order. It starts the far ends of all remote stores
// at once, with the store flags of this run, and fails unless all answer. A second call with the
// same argument returns the same session. The sessions end with the run.
func (a *App) Reach(args []string) ([]Store, error) {
	stores, errs := a.TryReach(args), make([]error, len(args))
	for i, s := range stores {
		errs[i] = s.Err
	}
	return stores, a.FirstError(errs)
}

// TryReach is Reach for a command that goes on without some stores.
func (a *App) TryReach(args []string) []Store {
	links := a.openLinks(args)
	a.refuseAliases(args, links)
	stores := make([]Store, len(args))
	for i, l := range links {
		if l == nil {
			stores[i] = Store{Name: args[i], Dir: args[i]}
		} else {
			l.name = l.String()
			stores[i] = Store{l.name, l.Dir, l.Session, l.err}
		}
	}
	return stores
}

// openLinks returns a link for each argument; nil for a local directory. It reuses the links of
// earlier calls, and opens the others in parallel.
func (a *App) openLinks(args []string) []*link {
	h, perHost := &a.Hosts, map[string]int{}
	for _, arg := range args {
		perHost[transport.Parse(arg).Host]++
	}
	links := make([]*link, len(args))
	var wg sync.WaitGroup
	h.mu.Lock()
	for i, arg := range args {
		address := transport.Parse(arg)
		known := slices.IndexFunc(h.links,
			func(l *link) bool { return l.arg == arg || l.name == arg })
		if known >= 0 {
			links[i] = h.links[known]
		} else if address.Remote() {
			l := &link{Session: transport.NewSession(address, a.remoteOptions()), arg: arg}
			links[i], h.links = l, append(h.links, l)
			wg.Go(func() { l.err = a.beginFar(l.Session, perHost[address.Host]) })
		}
	}
	h.mu.Unlock()
	wg.Wait()
	return links
}

// refuseAliases fails each link that leads to the directory of another argument.
func (a *App) refuseAliases(args []string, links []*link) {
	if !slices.ContainsFunc(links, func(l *link) bool { return l != nil && l.DirID != "" }) {
		return
	}
	// names has the first name of each directory, by its DirID. Local directories come first.
	names := map[string]string{}
	for i, l := range links {
		if l == nil {
			names[fsys.DirID(a.disk, args[i])] = args[i]
		}
	}
	for _, l := range links {
		if l == nil || l.err != nil || l.DirID == "" {
			continue
		}
		if first := names[l.DirID]; first == "" || first == l.String() {
			names[l.DirID] = l.String()
		} else {
			l.err = &errs.Error{Class: errs.ErrUsage, Op: "usage",
				Reason: fmt.Sprintf("%s and %s are two names of one directory", first, l),
				Advice: hint.Words("pass only one of them")}
		}
	}
}

// FirstError returns the first of the errors of several stores, and prints the others.
func (a *App) FirstError(failures []error) (first error) {
	for _, err := range failures {
		if first == nil {
			first = err
		} else if err != nil && !errs.IsInterrupted(err) {
			a.Warn("%v", err)
		}
	}
	return first
}
