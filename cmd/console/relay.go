package console

import (
	"context"
	"io"
	"net"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// Hosts need not reach each other. If a command beside a store needs another directory, the control
// host starts its far end, and passes the bytes of that session on:
//
//	host of the store ══ run/relay ══ control host ── ssh ── other host

var relayCall = remote.Stream[remote.None]("run/relay")

// relayed is a far end that the control host has started.
type relayed struct {
	At    remote.Address
	Home  string
	Begin beginning
}

var relayErrand = NewErrand("relay", func(ctx context.Context, a *App, place string) (relayed,
	error) {
	s := remote.NewSession(remote.Parse(place), a.remoteOptions())
	pipes, err := a.dial(ctx, s)
	if err != nil {
		return relayed{}, err
	}
	// After Ctrl-C, the command still has to end its session.
	back, err := relayCall.Open(context.WithoutCancel(ctx), a.Hosts.beside, remote.None{}, pipes)
	if err != nil {
		pipes.Close()
		return relayed{}, err
	}
	a.Hosts.relays.Go(func() {
		defer pipes.Close()
		defer back.Close()
		_, _ = io.Copy(pipes, back) // the session notices the end of its link
	})
	return relayed{s.Address, s.Home, a.beginning(s, 1)}, nil
})

// dial starts the far end of a session. That of a local directory runs in this process.
func (a *App) dial(ctx context.Context, s *remote.Session) (_ io.ReadWriteCloser, err error) {
	if s.Remote() {
		return s.Dial(ctx)
	}
	if s.Home, err = base.Abs("."); err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	e := a.Env
	e.FS = a.bare
	a.Hosts.relays.Go(func() { ServeFar(context.WithoutCancel(ctx), e, a.Hosts.Add, far) })
	return near, nil
}

// serveRelays registers the far end of relayErrand.
func (c *control) serveRelays(s *remote.Server) {
	c.relays = make(chan net.Conn, 1)
	relayCall.Handle(s, func(_ context.Context, _ remote.None, in io.Reader, out io.Writer) error {
		near, far := net.Pipe()
		defer far.Close()
		c.relays <- near
		go func() {
			defer far.Close()
			_, _ = io.Copy(far, in) // the session notices the end of its link
		}()
		_, err := io.Copy(WriterFunc(func(p []byte) error {
			if _, err := out.Write(p); err != nil {
				return err
			}
			return remote.Flush(out)
		}), far)
		return err
	})
}

// openRelayed opens a session of a command that runs beside a store.
func (a *App) openRelayed(s *remote.Session) (beginning, error) {
	c := a.Hosts.control
	c.relay.Lock()
	defer c.relay.Unlock()
	r, err := relayErrand.Do(a, s.String())
	if err != nil {
		return r.Begin, err
	}
	s.Address, s.Home = r.At, r.Home
	select {
	case pipes := <-c.relays:
		return r.Begin, s.OpenOver(a.ctx, pipes)
	case <-c.ended:
		return r.Begin, remote.ErrUnreachable
	}
}
