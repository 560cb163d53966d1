package console

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// FarStores is what the console needs to know of stores to reach them.
type FarStores interface {
	// AddFlags defines the store flags at the far end.
	AddFlags(*pflag.FlagSet)
	// Serve registers the calls of the store in dir.
	Serve(s *remote.Server, dir string)
}

type beginning struct {
	origin
	Flags []string
}

var (
	beginCall = remote.Call[beginning, remote.None]("begin")
	// judgeCall fails if App.Judge of the far end replaces the error of the run.
	judgeCall = remote.Call[*base.Portable, remote.None]("judge")
)

// ServeFar is the far end of a session. It returns when the link ends.
func ServeFar(ctx context.Context, e Env, add func(*App), pipes io.ReadWriteCloser) {
	s := remote.NewServer(ctx)
	notes := WriterFunc(func(p []byte) error { return sendNote(s.Notes(), note{Text: string(p)}) })
	e.Stdin, e.Stdout, e.Stderr = strings.NewReader(""), notes, notes
	e.OutColumns, e.Terminal, e.Answers, e.Colors = nil, false, false, false
	beginCall.Handle(s, func(_ context.Context, b beginning) (remote.None, error) {
		a := New(e)
		add(a)
		return remote.None{}, a.serveStore(s, b)
	})
	serveCommands(s, e, add)
	s.Serve(pipes)
}

// serveStore starts a run that lasts until the session ends. Its calls use the App as commands do.
func (a *App) serveStore(s *remote.Server, b beginning) error {
	ready, end, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	a.Hosts.notes, a.Hosts.origin = s.Notes(), &b.origin
	a.Hosts.Stores.AddFlags(a.Root.Flags())
	a.Root.RunE = func(*cobra.Command, []string) error {
		s.Show(a.pulse.Sign)
		s.Defer(func() error { close(end); return <-ended })
		judgeCall.Handle(s, func(_ context.Context, p *base.Portable) (_ remote.None, err error) {
			if failed := p.Unpack(); a.Judge != nil {
				if err, a.Judge = a.Judge(failed), nil; err == failed {
					err = nil
				}
			}
			return remote.None{}, err
		})
		a.Hosts.Stores.Serve(s, b.At.Dir)
		close(ready)
		<-end
		return nil
	}
	go func() { ended <- a.runFar(s.Context(), b.Flags) }()
	select {
	case <-ready:
		return nil
	case err := <-ended:
		return err
	}
}

// runFar is Run, but leaves the progress and the error to the control host.
func (a *App) runFar(ctx context.Context, args []string) (err error) {
	a.progress, a.Hosts.far = "none", &err
	a.Run(ctx, args)
	return err
}
