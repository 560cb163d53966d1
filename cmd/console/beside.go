package console

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/remote"
)

// A command for one store runs beside that store as a whole. Its output comes back as events. What
// it needs of the control host, such as an answer or a file, is an Errand.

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
			result, failed := errands[e.Errand](a, e.Arg)
			_, err = replyCall.Do(ctx, s.Session, errandReply{result, base.Pack(failed)})
		case e.Stderr != nil:
			_ = putRaw(a.Stderr, e.Stderr) // as for every message
		case unwritten == nil:
			// The command decides whether it can stop here. A repair must not.
			unwritten = base.IO("write", "the output", putRaw(a.Stdout, e.Stdout))
			if unwritten != nil {
				_, err = brokenCall.Do(ctx, s.Session, remote.None{})
			}
		}
		if err != nil {
			return err
		}
	}
}

// putRaw writes text that a far end has escaped and coloured already.
func putRaw(w io.Writer, text []byte) error {
	if t, ok := w.(talker); ok {
		return t.put(nil, text)
	}
	_, err := w.Write(text)
	return err
}

// farArgs returns the command line of this run for the far end of s.
func (a *App) farArgs(s Store) ([]string, error) {
	args := []string{a.cmd.Name()}
	for _, f := range a.Hosts.typed {
		var err error
		switch f.Value.(type) {
		case *Places, *OnePlace:
			f.value, err = a.placeFor(s, f)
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
		s.Show(a.besideSign)
		return a.runFar(ctx, l.Args)
	})
}

// besideSign is the progress of a command beside a store, or of another store that it waits for.
func (a *App) besideSign() (progress.Sign, bool) {
	own, ok := a.pulse.Sign()
	if others := a.otherSigns(nil); len(others) > 0 {
		last := others[len(others)-1]
		last.Phase, last.Work = strings.TrimSuffix(last.store+": "+last.Phase, ": "), own.Work
		return last.Sign, true
	}
	return own, ok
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
