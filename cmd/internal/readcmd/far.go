package readcmd

import (
	"context"
	"slices"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file turns a directory into an rpc.Client, which answers questions. A local directory
// answers in this process. For HOST:DIR, a process of this program on that host answers: the far
// end.
//
// On either host, newLocal makes the rpc.Local that runs the handlers of the questions. It attaches
// "states" to it: values that the handlers need, one for each Go type. The type of a handler's
// first parameter selects its state. For example, func(j Job, ...) gets the attached Job.

var attachHooks []func(*App, *rpc.Local)

// Attach registers a hook that adds more states to each new rpc.Local. Call Attach from init. The
// hook runs on the host of the directory. It must not open the directory, which may belong to TiKV
// or to PD. At a far end, the App has the store flags that the operator gave on the control host.
func Attach(attach func(*App, *rpc.Local)) { attachHooks = append(attachHooks, attach) }

// At returns the rpc.Client for a directory of the command line. If its host was not reached, each
// question fails with s.Err.
func (a *App) At(s term.Store) rpc.Client {
	switch {
	case s.Err != nil:
		return unreachedStore{rpc.Remote(s.Session), s.Err}
	case s.Session != nil:
		return rpc.Remote(s.Session)
	}
	return a.newLocal(s.Dir)
}

// AtAll is At for several directories.
func (a *App) AtAll(places []term.Store) (stores []rpc.Client) {
	for _, p := range places {
		stores = append(stores, a.At(p))
	}
	return stores
}

// closeLocal closes what questions have opened on this machine. A far end does so when it ends.
func closeLocal(stores []rpc.Client) {
	for _, s := range slices.Backward(stores) {
		if l, ok := s.(*rpc.Local); ok {
			_ = l.Close() // they were only read
		}
	}
}

// Job is the state of a question that needs only the flags of the run, and its directory.
type Job struct {
	*App
	// Name is Dir as the operator types it: HOST:DIR, if this is a far end.
	Name, Dir string

	local *rpc.Local
}

// names returns the directories as rpc.Client.Dir names them.
func (a *App) names(dirs []string) (names []string) {
	for _, s := range a.TryReach(dirs) {
		names = append(names, s.Name)
	}
	return names
}

// newLocal returns a directory of this machine with its states.
func (a *App) newLocal(dir string) *rpc.Local {
	l := rpc.NewLocal(dir)
	l.Attach(Job{a, a.Locate(dir), dir, l})
	agent.Attach(l, a.HostOf(dir))
	for _, attach := range attachHooks {
		attach(a, l)
	}
	return l
}

// HostOf returns the file system, the options and the number of threads with which a repair opens
// the local store in dir.
func (a *App) HostOf(dir string) agent.Host {
	cache := a.cacheOf(dir)
	return agent.Host{FS: a.StoreFS(dir), Scan: cache.addTo(a.ScanOptions()), Logs: &cache.logs,
		Threads: a.Threads, Running: a.allowRunning(scan.Options{}).Running}
}

// storeCache has what check has read of a local store, so that its comparison and its rehearsals
// need not read that again. The survey of lags also fills it, for the reader of rows.
type storeCache struct {
	pass   scan.Pass
	shared scan.Shared
	logs   collect.LogCache
}

func (a *App) cacheOf(dir string) *storeCache {
	c, _ := a.caches.LoadOrStore(dir, new(storeCache))
	return c.(*storeCache)
}

func (c *storeCache) addTo(o scan.Options) scan.Options {
	o.Pass, o.Shared = &c.pass, &c.shared
	return o
}

// unreachedStore is a directory whose far end has not started.
type unreachedStore struct {
	rpc.Client
	err error
}

func (u unreachedStore) Ask(context.Context, rpc.Call) error { return u.err }

// farStores implements term.FarStores. With it, package term sets up a far end: AddFlags
// defines the store flags, and Local makes the rpc.Local that answers.
type farStores struct{ a *App }

func (f farStores) Local(dir string) *rpc.Local { return f.a.newLocal(dir) }

func (f farStores) AddFlags(set *pflag.FlagSet) {
	f.a.Keys.Far = true // the operator has named the master key files on another host
	f.a.addReadFlags(set)
	f.a.LookInFlag(set)
}
