package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// A command for one store runs beside that store as a whole. Its output comes back as events. What
// it needs of the control host, such as an answer or a file, is an Errand. The control host does
// not trust the far end: an errand gets only what the command line names.

type commandLine struct {
	Args []string
	origin
	Columns int // of standard output; 0: no terminal
	Colors  bool
	// Terminal: standard error is one.
	Terminal bool
}

type event struct {
	Stdout, Stderr []byte          `json:",omitempty"`
	Errand         string          `json:",omitempty"`
	Arg            json.RawMessage `json:",omitempty"`
}

type errandReply struct {
	Result json.RawMessage
	Error  *base.Portable
}

var (
	runCall    = remote.Stream[commandLine]("run")
	replyCall  = remote.Call[errandReply, remote.None]("run/reply")
	brokenCall = remote.Call[remote.None, remote.None]("run/broken-pipe")
)

// RunBeside runs the current command at the far end of a store, which becomes its only argument.
func (a *App) RunBeside(s Store) error {
	line := commandLine{origin: origin{s.Session.Address, a.Hosts.carried()}, Colors: a.Colors,
		Terminal: a.Terminal}
	a.Hosts.beside = s.Session
	a.Track([]Store{s})
	if a.OutColumns != nil {
		line.Columns = a.OutColumns()
	}
	var err error
	if line.Args, err = a.farArgs(s); err != nil {
		return err
	}
	r, err := runCall.Open(a.ctx, s.Session, line, nil)
	if err != nil {
		return err
	}
	defer r.Close()
	var unwritten error
	for d, ctx := json.NewDecoder(r), context.WithoutCancel(a.ctx); ; {
		var e event
		if err = d.Decode(&e); err == io.EOF {
			return unwritten
		}
		switch {
		case err != nil:
			return err
		case e.Errand != "":
			var reply errandReply
			if reply, err = a.errand(e); err != nil {
				s.Session.Close() // the far end waits for a reply, and would not end
				return err
			}
			_, err = replyCall.Do(ctx, s.Session, reply)
		case e.Stderr != nil:
			_ = a.putFar(a.Stderr, e.Stderr) // as for every message
		case unwritten == nil:
			// The command decides whether it can stop here. A repair must not.
			unwritten = base.IO("write", "the output", a.putFar(a.Stdout, e.Stdout))
			if unwritten != nil {
				_, err = brokenCall.Do(ctx, s.Session, remote.None{})
			}
		}
		if err != nil {
			return err
		}
	}
}

// errand carries out an errand of the command beside a store, and returns the reply.
func (a *App) errand(e event) (errandReply, error) {
	do := errands[e.Errand]
	if do == nil {
		return errandReply{}, a.forbidden("do", e.Errand)
	}
	result, err := do(a, e.Arg)
	if errors.Is(err, errForbidden) {
		return errandReply{}, err // the far end must not be able to hide it
	}
	return errandReply{result, base.Pack(err)}, nil
}

var errForbidden = errors.New("this command line does not allow that")

// forbidden is the error for a request that this program never sends.
func (a *App) forbidden(verb, object string) error {
	return &base.Error{Class: base.ErrIO, Op: "talk to", Path: a.Hosts.beside.String(),
		Reason: fmt.Sprintf("the host asks to %s %q", verb, object), Err: errForbidden,
		Advice: advice.Words("find out who has changed tikv-repair on that host, before you " +
			"use the host again")}
}

// putFar writes output of a far end. It escapes as Write does, but keeps the styles of a Doc.
func (a *App) putFar(w io.Writer, text []byte) error {
	t, ok := w.(talker)
	if !ok || t.filter == nil || !a.Colors {
		_, err := w.Write(text)
		return err
	}
	var shown []byte
	done := 0
	for _, m := range anyStyle.FindAllIndex(text, -1) {
		shown = append(append(shown, t.filter.escape(text[done:m[0]])...), text[m[0]:m[1]]...)
		done = m[1]
	}
	return t.put(nil, append(shown, t.filter.escape(text[done:])...))
}

// farArgs returns the command line of this run for the far end of s, and notes its places.
func (a *App) farArgs(s Store) ([]string, error) {
	args := []string{a.cmd.Name()}
	for _, f := range a.Hosts.typed {
		var err error
		switch f.Value.(type) {
		case *Places, *OnePlace:
			f.value, err = a.placeFor(s, f)
			a.Hosts.places = append(a.Hosts.places, remote.Parse(f.value))
		}
		if err != nil {
			return nil, err
		}
		if f.Name != "log-file" && f.Name != "progress" && !slices.Contains(hostFlags, f.Name) {
			args = append(args, f.on(s.Session)...)
		}
	}
	return append(args, s.Dir), nil
}

// placeFor returns a directory of a flag, for a command beside s. A plain path of --from that the
// control host lacks is on the host of s.
func (a *App) placeFor(s Store, f typedFlag) (string, error) {
	place, err := Place(f.value)
	if err != nil || f.Name != "from" || remote.Parse(place).Remote() {
		return place, err
	}
	if here, _ := base.Exists(a.FS, place); here {
		return place, nil
	}
	return s.Session.Path(s.Session.Abs(f.value)), nil
}

// control is the way from a command that runs beside a store to the control host.
type control struct {
	commandLine
	mu      sync.Mutex
	out     io.Writer
	broken  atomic.Bool // nobody reads standard output any more
	errand  sync.Mutex  // one at a time
	replies chan errandReply
	relay   sync.Mutex // one at a time
	relays  chan net.Conn
	ended   <-chan struct{}
}

func (c *control) send(e event) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := json.NewEncoder(c.out).Encode(e); err != nil {
		return err
	}
	return remote.Flush(c.out)
}

// WriterFunc is an io.Writer that takes all bytes or fails.
type WriterFunc func([]byte) error

func (f WriterFunc) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	return len(p), f(p)
}

// serveCommands registers the far end of RunBeside.
func serveCommands(s *remote.Server, e Env, add func(*App)) {
	c := &control{replies: make(chan errandReply, 1)}
	c.serveRelays(s)
	replyCall.Handle(s, func(_ context.Context, r errandReply) (remote.None, error) {
		c.replies <- r
		return remote.None{}, nil
	})
	brokenCall.Handle(s, func(context.Context, remote.None) (remote.None, error) {
		c.broken.Store(true)
		return remote.None{}, nil
	})
	runCall.Handle(s, func(ctx context.Context, l commandLine, _ io.Reader, out io.Writer) error {
		c.commandLine, c.out, c.ended = l, out, s.Cut()
		e.Stderr = WriterFunc(func(p []byte) error { return c.send(event{Stderr: p}) })
		e.Stdout = WriterFunc(func(p []byte) error {
			if c.broken.Load() {
				return syscall.EPIPE
			}
			return c.send(event{Stdout: p})
		})
		e.OutColumns, e.Colors, e.Terminal = func() int { return l.Columns }, l.Colors, l.Terminal
		a := New(e)
		add(a)
		a.Hosts.control, a.Hosts.origin = c, &l.origin
		s.Show(a.pulse.Sign)
		return a.runFar(ctx, l.Args)
	})
}

// Errand is a function that always runs on the control host, also if its command runs beside a
// store. Its argument and its result survive JSON.
type Errand[A, R any] struct {
	name string
	do   func(context.Context, *App, A) (R, error)
}

var errands = map[string]func(*App, json.RawMessage) (json.RawMessage, error){}

// NewErrand defines an errand, as the value of a package variable.
func NewErrand[A, R any](name string, do func(context.Context, *App, A) (R, error)) Errand[A, R] {
	errands[name] = func(a *App, b json.RawMessage) (json.RawMessage, error) {
		var arg A
		if err := json.Unmarshal(b, &arg); err != nil {
			return nil, err
		}
		r, err := do(a.ctx, a, arg)
		if err != nil {
			return nil, err
		}
		return json.Marshal(r)
	}
	return Errand[A, R]{name, do}
}

// Do runs the errand.
func (e Errand[A, R]) Do(a *App, arg A) (r R, err error) {
	c := a.Hosts.control
	if c == nil {
		return e.do(a.ctx, a, arg)
	}
	b, err := json.Marshal(arg)
	if err != nil {
		return r, err
	}
	c.errand.Lock()
	defer c.errand.Unlock()
	if err := c.send(event{Errand: e.name, Arg: b}); err != nil {
		return r, err
	}
	select {
	case reply := <-c.replies:
		if reply.Error != nil {
			return r, remote.Returned(reply.Error)
		}
		return r, json.Unmarshal(reply.Result, &r)
	case <-c.ended:
		return r, cmp.Or(a.interrupted(), remote.ErrUnreachable)
	}
}

// Beside tells whether this run is a command beside a store, for another host.
func (a *App) Beside() bool { return a.Hosts.control != nil }
