// Package hosts gives tests other hosts: inside the process, as child processes, or with a real
// sshd in network namespaces.
package hosts

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Rsh is a value of --rsh for which every host is this machine. With --remote-path tikv-repair,
// nothing is copied.
const Rsh = `sh -c 'shift; exec "$@"' rsh`

// Net is a network inside the process, for one run. Its far ends may use file systems in memory.
type Net struct {
	// Far serves one session until the pipes end.
	Far func(at transport.Address, pipes io.ReadWriteCloser)
	// Down are the hosts that cannot be reached. Refusing ones answer, and refuse the key.
	// Booting ones take no login yet.
	Down, Refusing, Booting []string
	// Delay is added to each round trip.
	Delay time.Duration
	// CutAt is the number of the call, counted from 1 over all sessions, at which its session loses
	// the link: before the far end sees the call or, with CutAfter, when it has carried it out.
	CutAt    int
	CutAfter bool
	// StaysCut: the host of that session then takes no new link.
	StaysCut bool

	mu    sync.Mutex
	calls []Call
	done  int
	cut   *Call
	ends  sync.WaitGroup
}

// Call is one round trip.
type Call struct {
	Session *transport.Session
	Name    string
}

// Options returns the value for term.Env.Remote.
func (n *Net) Options() transport.Options { return transport.Options{Link: n.link, Trace: n.trace} }

func (n *Net) link(at transport.Address) (io.ReadWriteCloser, error) {
	n.mu.Lock()
	isCutOff := n.StaysCut && n.cut != nil && n.cut.Session.Host == at.Host
	n.mu.Unlock()
	if isCutOff || slices.Contains(n.Down, at.Host) {
		return nil, errors.New("no route to host")
	}
	if slices.Contains(n.Refusing, at.Host) {
		return nil, errors.New(at.Login() + ": Permission denied (publickey)")
	}
	if slices.Contains(n.Booting, at.Host) {
		return nil, errors.New(at.Host + ": System is booting up")
	}
	near, far := net.Pipe()
	n.ends.Go(func() { n.Far(at, far) })
	return near, nil
}

func (n *Net) trace(s *transport.Session, name string, done bool) {
	n.mu.Lock()
	var count int
	if done {
		n.done++
		count = n.done
	} else {
		n.calls = append(n.calls, Call{s, name})
		count = len(n.calls)
	}
	cut := count == n.CutAt && done == n.CutAfter
	if cut {
		n.cut = &Call{s, name}
	}
	n.mu.Unlock()
	if cut {
		s.Close()
	}
	if !done {
		time.Sleep(n.Delay)
	}
}

// Wait waits until all far ends have ended. It returns all calls, and the one that was cut, if any.
func (n *Net) Wait() (calls []Call, cut *Call) {
	n.ends.Wait()
	return n.calls, n.cut
}
