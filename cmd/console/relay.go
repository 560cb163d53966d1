package console

import (
	"context"
	"io"
	"net"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// Hosts need not reach each other. If a command beside a store needs the directory of a flag, the
// control host opens that session with its own flags, and passes the calls of Hosts.Relayed on:
//
//	host of the store ══ run/relay ══ control host ── ssh ── other host

var relayCall = remote.Stream[remote.None]("run/relay")

var relayErrand Errand[remote.Address, remote.Address]

func init() { relayErrand = NewErrand("relay", relay) } // relay refers to relayErrand

// relay connects the command beside a store to a directory, and returns its absolute address.
func relay(ctx context.Context, a *App, at remote.Address) (remote.Address, error) {
	if !slices.Contains(a.Hosts.places, at) {
		return at, a.forbidden("reach", at.String())
	}
	s := a.tryReach([]string{at.String()}, true)[0]
	if s.Err != nil {
		return at, s.Err
	}
	// After Ctrl-C, the command still has to end its session.
	ctx = context.WithoutCancel(ctx)
	near, far := net.Pipe()
	back, err := relayCall.Open(ctx, a.Hosts.beside, remote.None{}, near)
	if err != nil {
		near.Close()
		return at, err
	}
	server := remote.NewServer(ctx)
	server.Forward(s.Session, a.Hosts.Relayed)
	a.Hosts.relays.Go(func() { server.Serve(far) })
	a.Hosts.relays.Go(func() {
		defer back.Close() // it waits until near is closed
		defer near.Close()
		_, _ = io.Copy(near, back) // the session notices the end of its link
	})
	return s.Session.Address, nil
}

// openLocal opens a session with a directory of this machine. Its far end runs in this process.
func (a *App) openLocal(s *remote.Session) (err error) {
	if s.Home, err = base.Abs("."); err != nil {
		return err
	}
	near, far := net.Pipe()
	e := a.Env
	e.FS = a.bare
	a.Hosts.relays.Go(func() { ServeFar(context.WithoutCancel(a.ctx), e, a.Hosts.Add, far) })
	return s.OpenOver(a.ctx, near)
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
func (a *App) openRelayed(s *remote.Session) error {
	c := a.Hosts.control
	c.relay.Lock()
	defer c.relay.Unlock()
	at, err := relayErrand.Do(a, s.Address)
	if err != nil {
		return err
	}
	s.Address = at
	select {
	case pipes := <-c.relays:
		return s.OpenOver(a.ctx, pipes)
	case <-c.ended:
		return remote.ErrUnreachable
	}
}
