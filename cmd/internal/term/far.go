package term

import (
	"context"
	"io"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// The control host is the machine on which the operator types the command. For each HOST:DIR it
// starts this program on HOST: that process is the far end. Their session consists of
// datadir.AskBegin, the questions of the command, and datadir.AskEnd.

// FarStores is what this package needs to know of stores to reach them.
type FarStores interface {
	// AddFlags defines the store flags at the far end.
	AddFlags(*pflag.FlagSet)
	// Local returns the store that answers for dir.
	Local(dir string) *rpc.Local
}

// farEnd is the state of this program when it serves a store on another host.
type farEnd struct {
	server *transport.Server
	app    *App
	// answerer answers the questions. It knows only the farEnd until Begin replaces it with the
	// store.
	answerer atomic.Pointer[rpc.Local]
}

// ServeFar is the far end of a session. It returns when the link ends. setUp prepares the new
// App, and must set its Hosts.Stores.
func ServeFar(ctx context.Context, e Env, setUp func(*App), pipes io.ReadWriteCloser) {
	s := transport.NewServer(ctx)
	notes := WriterFunc(func(p []byte) error { return sendNote(s.Notes(), note{Text: string(p)}) })
	e.Stdin, e.Stdout, e.Stderr = strings.NewReader(""), notes, notes
	e.OutColumns, e.OutTerminal, e.Terminal, e.Answers, e.Colors = nil, false, false, false, false
	e.PipeColumns = 0 // the control host wraps
	f := &farEnd{server: s, app: New(e)}
	setUp(f.app)
	f.answerer.Store(rpc.NewLocal("", f))
	rpc.Serve(s, pipes, f.answerer.Load)
}

// Begin prepares the store, and returns as soon as it can answer questions.
//
// Questions need an App in the middle of App.Run, which parses the flags, sets the limits, and
// cleans up afterwards. So Begin runs a command in the background that lasts as long as the
// session.
func (f *farEnd) Begin(_ context.Context, request datadir.BeginRequest) (rpc.Empty, error) {
	a := f.app
	a.progress = "none" // the control host shows it
	a.Hosts.notes, a.Hosts.origin = f.server.Notes(), &request
	a.Hosts.Stores.AddFlags(a.Root.Flags())

	ready := make(chan struct{})
	runResult := make(chan error, 1)
	a.Root.RunE = func(*cobra.Command, []string) error {
		f.server.Show(a.pulse.Sign) // the source of the progress that the control host gets
		sessionOver := f.deferEndOfRun(runResult)
		f.serveStore(request.At.Dir)
		close(ready)
		<-sessionOver
		return nil
	}
	go func() { runResult <- f.run(request.Flags) }()
	select {
	case <-ready:
		return rpc.Empty{}, nil
	case err := <-runResult: // the run has ended before its command, as with a wrong flag
		return rpc.Empty{}, err
	}
}

// run calls App.Run, and returns its error instead of printing it.
func (f *farEnd) run(flags []string) error {
	var err error
	f.app.Hosts.runErr = &err
	f.app.Run(f.server.Context(), flags)
	return err
}

// deferEndOfRun returns a channel that the server closes at the end of the session. The server then
// waits for runResult, so that App.Run can clean up.
func (f *farEnd) deferEndOfRun(runResult <-chan error) <-chan struct{} {
	sessionOver := make(chan struct{})
	f.server.Defer(func() error {
		close(sessionOver)
		return <-runResult
	})
	return sessionOver
}

// serveStore lets the store in dir answer all further questions. The server calls its deferred
// functions in reverse order, so it closes the store before it ends the run.
func (f *farEnd) serveStore(dir string) {
	store := f.app.Hosts.Stores.Local(dir)
	f.server.Defer(store.Close)
	store.Attach(f) // for datadir.AskEnd
	f.answerer.Store(store)
}

// End closes the store, which frees its locks, and ends the run. Its error is that of these two
// steps. Its answer is a replacement for commandErr, the error of the control host, or nil.
func (f *farEnd) End(_ context.Context, commandErr *errs.Portable) (*errs.Portable, error) {
	replacement := f.explainFailure(commandErr.Unpack())
	return replacement, f.server.End()
}

// explainFailure returns a better error than commandErr, or nil. The hook App.Judge may know a
// cause that only this host can see, such as a failing disk.
func (f *farEnd) explainFailure(commandErr error) *errs.Portable {
	if commandErr == nil || f.app.Judge == nil {
		return nil
	}
	explained := f.app.Judge(commandErr)
	f.app.Judge = nil // or App.Run would report the same cause again
	if explained == commandErr {
		return nil
	}
	return errs.Pack(explained)
}

// Locate returns a path of this run as the operator types it on the control host.
func (a *App) Locate(path string) string {
	if o := a.Hosts.origin; o != nil {
		return o.At.Locate(path)
	}
	return path
}

// ServerWorkDir returns the directory in which a deployment starts the server of this far end; ""
// if it is not known.
func (a *App) ServerWorkDir() string {
	if o := a.Hosts.origin; o != nil {
		return o.WorkDir
	}
	return ""
}

// FindMalformedAnswer returns the error of a host whose answer could not be used. A survey of
// several hosts leaves such a host out, and its result may then look harmless. A cut link needs no
// check here: all later calls fail, too.
func FindMalformedAnswer(stores []Store) error {
	for _, s := range stores {
		if s.Session == nil {
			continue
		}
		if err := s.Session.LinkError(); err != nil && !transport.IsCut(err) {
			return err
		}
	}
	return nil
}
