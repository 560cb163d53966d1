package console

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// Place returns the absolute path of a local directory, and HOST:DIR as it is. A path with a colon
// is local if it exists.
func Place(arg string) (string, error) {
	if remote.Parse(arg).Remote() {
		if there, _ := base.Exists(base.NewOS(), arg); !there {
			return arg, checkRemoteName(arg)
		}
	}
	return base.Abs(arg)
}

// checkRemoteName refuses a name that the messages to a host would change.
func checkRemoteName(arg string) error {
	if utf8.ValidString(arg) {
		return nil
	}
	return Usagef("%q is not UTF-8: on that host, make a link with a plain name, and name it", arg)
}

// Places is a flag that names one more DIR or HOST:DIR each time.
type Places []string

func (p *Places) Set(text string) error {
	place, err := Place(text)
	*p = append(*p, place)
	return err
}

func (p *Places) Type() string   { return "directory" }
func (p *Places) String() string { return strings.Join(*p, " ") }

// OnePlace is a flag that names one DIR or HOST:DIR.
type OnePlace string

func (p *OnePlace) Set(text string) error {
	place, err := Place(text)
	*p = OnePlace(place)
	return err
}

func (p *OnePlace) Type() string   { return "directory" }
func (p *OnePlace) String() string { return string(*p) }

// Hosts are the links of a run to stores on other hosts. Each such store is served by a far end: a
// process of this program on the store's host. The operator's machine is the control host.
type Hosts struct {
	// Stores gives far ends their stores.
	Stores FarStores
	// Route says how to reach an address. It is passed on as remote.Options.Route.
	Route func(context.Context, remote.Address) (remote.Route, error)
	// Close is called after the last session of the run has ended; it may be nil.
	Close func()
	// Shorten leaves out of a suggested command what the hostFlags imply; it may be nil.
	Shorten func([]advice.Arg) []advice.Arg

	// globalFlags are the flags of all commands, among them --rsh and --remote-path. addFlags sets
	// them.
	globalFlags *pflag.FlagSet
	// commandLineFlags are the flags of the command line, in its order. App.begin sets them.
	commandLineFlags []typedFlag
	// hasRemoteStore: the command line has a store on another host. checkFlagHosts sets it.
	hasRemoteStore bool

	// origin is the request that has started this far end, and notes carries messages to the
	// control host. farEnd.begin sets both; on the control host they are nil.
	origin *beginRequest
	notes  io.Writer
	// damage counts the problems of SayDamage, on the control host.
	damage damageTally
	// runErr is set only at a far end. Run stores its error there, for the control host to print.
	runErr *error

	// logins is shared by all sessions, until Disconnect.
	logins remote.Logins
	// mu guards damage, links and repeats.
	mu sync.Mutex
	// links has each session that TryReach has tried to start since the last Disconnect.
	links []*link
	// repeats counts the messages of Repeat, by kind.
	repeats map[string]int
}

// link is the session with one remote store.
type link struct {
	*remote.Session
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

func (a *App) remoteOptions() remote.Options {
	o := a.Remote
	o.Version, o.Route = a.Version, a.Hosts.Route
	flag := func(name, variable string) string {
		return cmp.Or(a.Hosts.globalFlags.Lookup(name).Value.String(), os.Getenv(variable))
	}
	o.Rsh = flag("rsh", "TIKV_REPAIR_RSH")
	o.Program = flag("remote-path", "TIKV_REPAIR_REMOTE_PATH")
	if a.Answers {
		o.Prompt = func() func() {
			a.screen.setAsking(true)
			a.screen.clear()
			restore := keepTerminal(a.Stdin) // an ssh that is killed leaves the echo off
			return func() { restore(); a.screen.setAsking(false) }
		}
	}
	o.Note, o.Folders, o.Logins = a.printNotes, a.Hosts.lookInFolders, &a.Hosts.logins
	return o
}

// Store is a data directory of TiKV or PD, on this machine or on another host.
type Store struct {
	// Name is Dir, or HOST:DIR. Messages and suggested commands use it.
	Name string
	// Dir is the absolute path on the store's own machine.
	Dir string
	// Session is nil for a directory of this machine.
	Session *remote.Session
	// Err says why TryReach could not start the far end.
	Err error
}

// Unpack returns an error that a result of the store has brought.
func (s Store) Unpack(p *base.Portable) error { return remote.Parse(s.Name).Unpack(p) }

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
	h, perHost := &a.Hosts, map[string]int{}
	for _, arg := range args {
		perHost[remote.Parse(arg).Host]++
	}
	// Reuse the links of earlier calls, and open the others in parallel. The link of a local
	// directory stays nil.
	links := make([]*link, len(args))
	var wg sync.WaitGroup
	h.mu.Lock()
	for i, arg := range args {
		at := remote.Parse(arg)
		known := slices.IndexFunc(h.links,
			func(l *link) bool { return l.arg == arg || l.name == arg })
		if known >= 0 {
			links[i] = h.links[known]
		} else if at.Remote() {
			l := &link{Session: remote.NewSession(at, a.remoteOptions()), arg: arg}
			links[i], h.links = l, append(h.links, l)
			wg.Go(func() { l.err = a.beginFar(l.Session, perHost[at.Host]) })
		}
	}
	h.mu.Unlock()
	wg.Wait()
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

// refuseAliases fails each link that leads to the directory of another argument.
func (a *App) refuseAliases(args []string, links []*link) {
	if !slices.ContainsFunc(links, func(l *link) bool { return l != nil && l.DirID != "" }) {
		return
	}
	// names has the first name of each directory, by its DirID. Local directories come first.
	names := map[string]string{}
	for i, l := range links {
		if l == nil {
			names[base.DirID(a.disk, args[i])] = args[i]
		}
	}
	for _, l := range links {
		if l == nil || l.err != nil || l.DirID == "" {
			continue
		}
		if first := names[l.DirID]; first == "" || first == l.String() {
			names[l.DirID] = l.String()
		} else {
			l.err = &base.Error{Class: base.ErrUsage, Op: "usage",
				Reason: fmt.Sprintf("%s and %s are two names of one directory", first, l),
				Advice: advice.Words("give only one of them")}
		}
	}
}

// beginFar starts a far end.
func (a *App) beginFar(s *remote.Session, storesOnHost int) error {
	if err := s.Open(a.ctx); err != nil {
		return err
	}
	if s.NoSudo != "" {
		a.Warn("%s belongs to another user (%s): if its files cannot be opened, log in as their "+
			"owner or as root, or allow sudo without a password", s, s.NoSudo)
	}
	return askBegin.Do(a.ctx, ask.Remote(s), a.newBeginRequest(s, storesOnHost))
}

// storeFlags are the flags that a far end gets, besides those that name a path on its host.
var storeFlags = []string{"threads", "quiet", "verbose", "without-manifest", "master-key-command"}

// newBeginRequest returns the first request to a far end. stores is the number of stores on its
// host, which share --memory.
func (a *App) newBeginRequest(s *remote.Session, storesOnHost int) beginRequest {
	// Each store gets an equal share, but at least 128 MiB, or all of --memory if that is less.
	memory := max(uint64(a.Memory)/uint64(storesOnHost), min(uint64(a.Memory), 128<<20))
	b := beginRequest{s.Address, a.Hosts.carriedFlags(), []string{fmt.Sprint("--memory=", memory)}}
	for _, f := range a.Hosts.commandLineFlags {
		if f.isPathOnStoreHost() || slices.Contains(storeFlags, f.Name) {
			b.Flags = append(b.Flags, f.argsFor(s)...)
		}
	}
	return b
}

// FirstError returns the first of the errors of several stores, and prints the others.
func (a *App) FirstError(errs []error) (first error) {
	for _, err := range errs {
		if first == nil {
			first = err
		} else if err != nil && !base.IsInterrupted(err) {
			a.Warn("%v", err)
		}
	}
	return first
}

// Disconnect ends all far ends. A later Reach starts new ones, and tries failed hosts again.
func (a *App) Disconnect() error {
	err := a.endSessions(nil)
	a.Hosts.links, a.Hosts.logins = nil, remote.Logins{}
	return err
}

// endSessions ends all far ends, so that their locks are free when the run ends.
//
// err is the error of the command so far, and is usually returned unchanged. But a far end may
// replace it by a better one (judged), for example if its disk is failing. A far end may also have
// an error of its own, which is passed to FailWith. A broken connection is ignored, because the
// command needs no more answers.
func (a *App) endSessions(err error) error {
	errs, betterErrs := make([]error, len(a.Hosts.links)), make([]error, len(a.Hosts.links))
	var wg sync.WaitGroup
	for i, s := range a.Hosts.links {
		wg.Go(func() {
			defer s.Close()
			if s.err == nil {
				var p *base.Portable
				p, errs[i] = askEnd.Of(context.Background(), ask.Remote(s.Session), base.Pack(err))
				betterErrs[i] = s.Unpack(p)
			}
		})
	}
	wg.Wait()
	a.Hosts.logins.Close()
	for i, s := range a.Hosts.links {
		t := s.Traffic()
		a.Log.Info("session ended", "store", s.String(), "calls", fmt.Sprint(t.Calls),
			"bytes_sent", fmt.Sprint(t.Sent), "bytes_received", fmt.Sprint(t.Received))
		err = cmp.Or(betterErrs[i], err)
		if errs[i] != nil && !remote.Unreachable(errs[i]) {
			a.FailWith(errs[i])
		}
	}
	return err
}
