package console

import (
	"context"
	"io"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// FarStores is what the console needs to know of stores to reach them.
type FarStores interface {
	// AddFlags defines the store flags at the far end.
	AddFlags(*pflag.FlagSet)
	// Local returns the store that answers for dir.
	Local(dir string) *ask.Local
}

// beginRequest tells a far end how the control host reaches it, and gives it its flags.
type beginRequest struct {
	At      remote.Address
	Carried []advice.Arg // see Hosts.carriedFlags
	Flags   []string
}

// The first and the last question of a session.
var (
	askBegin = ask.New("begin", (*farEnd).begin)
	askEnd   = ask.New("end", (*farEnd).end)
)

// farEnd is the state of this program when it serves a store on another host.
//
// The control host is the machine on which the operator types the command. For each HOST:DIR it
// starts this program on HOST: that process is the far end. Their session consists of askBegin, the
// questions of the command, and askEnd.
type farEnd struct {
	server *remote.Server
	app    *App
	// answerer answers the questions. It knows only the farEnd until begin replaces it with the
	// store.
	answerer atomic.Pointer[ask.Local]
}

// ServeFar is the far end of a session. It returns when the link ends.
func ServeFar(ctx context.Context, e Env, add func(*App), pipes io.ReadWriteCloser) {
	s := remote.NewServer(ctx)
	notes := WriterFunc(func(p []byte) error { return sendNote(s.Notes(), note{Text: string(p)}) })
	e.Stdin, e.Stdout, e.Stderr = strings.NewReader(""), notes, notes
	e.OutColumns, e.Terminal, e.Answers, e.Colors = nil, false, false, false
	e.PipeColumns = 0 // the control host wraps
	f := &farEnd{server: s, app: New(e)}
	add(f.app)
	f.answerer.Store(ask.NewLocal("", f))
	ask.Serve(s, pipes, f.answerer.Load)
}

// begin starts a run that lasts until the session ends. Its questions use the App as commands do.
// It leaves the progress and the error of the run to the control host.
func (f *farEnd) begin(_ context.Context, b beginRequest) (ask.None, error) {
	a, s := f.app, f.server
	// The run is a command that only sets the store up, and then waits for the end of the session.
	ready := make(chan struct{})       // closed when the store can answer
	sessionOver := make(chan struct{}) // closed to let the command return
	runResult := make(chan error, 1)   // gets runErr when Run has returned
	var runErr error
	a.progress = "none"
	a.Hosts.runErr = &runErr // Run stores its error here, and does not print it
	a.Hosts.notes, a.Hosts.origin = s.Notes(), &b
	a.Hosts.Stores.AddFlags(a.Root.Flags())
	a.Root.RunE = func(*cobra.Command, []string) error {
		s.Show(a.pulse.Sign)
		s.Defer(func() error {
			close(sessionOver)
			return <-runResult
		})
		at := a.Hosts.Stores.Local(b.At.Dir)
		s.Defer(at.Close)
		at.Attach(f)
		f.answerer.Store(at)
		close(ready)
		<-sessionOver
		return nil
	}
	go func() {
		a.Run(s.Context(), b.Flags)
		runResult <- runErr
	}()
	select {
	case <-ready:
		return ask.None{}, nil
	case err := <-runResult: // the run has ended before its command, as with a wrong flag
		return ask.None{}, err
	}
}

// end frees the locks, and returns the error of the far end's own run. failed is the error of the
// control host. If App.Judge replaces that error, judged is the replacement.
func (f *farEnd) end(_ context.Context, failed *base.Portable) (judged *base.Portable, _ error) {
	a := f.app
	if err := failed.Unpack(); err != nil && a.Judge != nil {
		if replaced := a.Judge(err); replaced != err {
			judged = base.Pack(replaced)
		}
		a.Judge = nil
	}
	return judged, f.server.End()
}

// Locate returns a path of this run as the operator types it on the control host.
func (a *App) Locate(path string) string {
	if o := a.Hosts.origin; o != nil {
		return o.At.Locate(path)
	}
	return path
}
