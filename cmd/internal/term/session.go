package term

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file starts and ends the sessions of the control host with its far ends.

// beginFar starts a far end.
func (a *App) beginFar(s *transport.Session, storesOnHost int) error {
	if err := s.Open(a.ctx); err != nil {
		return err
	}
	if s.NoSudo != "" {
		a.Warn("%s belongs to another user (%s): if its files cannot be opened, log in as their "+
			"owner or as root, or allow sudo without a password", s, s.NoSudo)
	}
	return datadir.AskBegin.Do(a.ctx, rpc.Remote(s), a.newBeginRequest(s, storesOnHost))
}

// storeFlags are the flags that a far end gets, besides those that name a path on its host.
var storeFlags = []string{"threads", "quiet", "verbose", "without-manifest", "master-key-command"}

// newBeginRequest returns the first request to a far end. The stores of a host share --memory.
func (a *App) newBeginRequest(s *transport.Session, storesOnHost int) datadir.BeginRequest {
	// Each store gets an equal share, but at least 128 MiB, or all of --memory if that is less.
	memory := max(uint64(a.Memory)/uint64(storesOnHost), min(uint64(a.Memory), 128<<20))
	b := datadir.BeginRequest{At: s.Address, Carried: a.Hosts.carriedFlags(),
		Flags: []string{fmt.Sprint("--memory=", memory)}}
	if a.Hosts.WorkDir != nil {
		b.WorkDir = a.Hosts.WorkDir(s.Address)
	}
	for _, f := range a.Hosts.commandLineFlags {
		if f.isPathOnStoreHost() || slices.Contains(storeFlags, f.Name) {
			b.Flags = append(b.Flags, f.argsFor(s)...)
		}
	}
	return b
}

func (a *App) remoteOptions() transport.Options {
	o := a.Remote
	o.Version, o.Route = a.Version, a.Hosts.Route
	flag := func(name, variable string) string {
		return cmp.Or(a.Hosts.globalFlags.Lookup(name).Value.String(), os.Getenv(variable))
	}
	o.Rsh = flag("rsh", "TIKV_REPAIR_RSH")
	o.Program = flag("remote-path", "TIKV_REPAIR_REMOTE_PATH")
	if a.Answers { // standard input is a terminal, so ssh may prompt the operator
		o.Prompt = a.lendTerminal
	}
	o.Note, o.Folders, o.Logins = a.printNotes, a.Hosts.lookInFolders, &a.Hosts.logins
	return o
}

// lendTerminal clears the progress lines for a prompt of ssh. Call takeBack after the prompt.
func (a *App) lendTerminal() (takeBack func()) {
	a.screen.setAsking(true)
	a.screen.clear()
	restore := keepTerminal(a.Stdin) // an ssh that is killed leaves the echo off
	return func() { restore(); a.screen.setAsking(false) }
}

// Disconnect ends all far ends. A later Reach starts new ones, and tries failed hosts again.
func (a *App) Disconnect() error {
	err := a.endSessions(nil)
	a.Hosts.links, a.Hosts.logins = nil, transport.Logins{}
	return err
}

// endSessions ends all far ends, so that their locks are free when the run ends.
//
// err is the error of the command so far, and is usually returned unchanged. But a far end may
// replace it by a better one, for example if its disk is failing. A far end may also have
// an error of its own, which is passed to FailWith. A broken connection is ignored, because the
// command needs no more answers.
func (a *App) endSessions(err error) error {
	failures, betterErrs := make([]error, len(a.Hosts.links)), make([]error, len(a.Hosts.links))
	var wg sync.WaitGroup
	for i, s := range a.Hosts.links {
		wg.Go(func() {
			defer s.Close()
			if s.err == nil {
				var p *errs.Portable
				p, failures[i] = datadir.AskEnd.Of(context.Background(), rpc.Remote(s.Session),
					errs.Pack(err))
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
		if failures[i] != nil && !transport.Unreachable(failures[i]) {
			a.FailWith(failures[i])
		}
	}
	return err
}
