package remote

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

const (
	newsEvery = 500 * time.Millisecond
	// grace is how long handlers get to end after the link is cut. A repair survives a kill.
	grace = 2 * time.Second
)

type handler func(ctx context.Context, in io.Reader, out io.Writer) error

// Server is the far end of a session.
type Server struct {
	ctx       context.Context
	interrupt context.CancelCauseFunc
	cut       chan struct{}

	mu       sync.Mutex
	handlers map[string]handler
	running  map[string]context.CancelFunc // by id; nil: cancelled before it has arrived
	idle     *sync.Cond
	active   int
	deferred []func() error
	progress func() (progress.Sign, bool)
	notes    strings.Builder
}

// NewServer returns a server without calls.
func NewServer(ctx context.Context) *Server {
	s := &Server{handlers: map[string]handler{}, running: map[string]context.CancelFunc{},
		cut: make(chan struct{})}
	s.idle = sync.NewCond(&s.mu)
	s.ctx, s.interrupt = context.WithCancelCause(ctx)
	endCall.Handle(s, func(context.Context, None) (None, error) { return None{}, s.end(1) })
	return s
}

// Context ends when the control host is interrupted, or the link is cut.
func (s *Server) Context() context.Context { return s.ctx }

// Cut is closed when the link has ended.
func (s *Server) Cut() <-chan struct{} { return s.cut }

// Defer registers a function for the end of the session, such as one that closes a store. The last
// one runs first, after all calls have returned.
func (s *Server) Defer(f func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deferred = append(s.deferred, f)
}

// Show registers the function that says what the running calls are doing.
func (s *Server) Show(f func() (progress.Sign, bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress = f
}

// Notes returns a writer of messages for the operator. They arrive before the answer of the call.
func (s *Server) Notes() io.Writer { return (*notes)(s) }

type notes Server

func (n *notes) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.notes.Write(p)
}

func (s *Server) takeNotes() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.notes.Reset()
	return s.notes.String()
}

func (s *Server) handle(name string, h handler) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.handlers[name] != nil {
		panic("two calls have the name " + name)
	}
	s.handlers[name] = h
}

// Serve answers calls until the link ends.
func (s *Server) Serve(pipes io.ReadWriteCloser) {
	mux := http.NewServeMux()
	mux.HandleFunc(pathCall+"{name...}", s.call)
	mux.HandleFunc(pathProgress, s.news)
	mux.HandleFunc(pathInterrupt, func(http.ResponseWriter, *http.Request) { s.interrupt(nil) })
	mux.HandleFunc(pathCancel, func(_ http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if id := r.Header.Get(headerID); s.running[id] != nil {
			s.running[id]()
		} else {
			s.running[id] = nil
		}
	})
	h := &http.Server{Handler: mux, ErrorLog: log.New(io.Discard, "", 0)}
	h.Protocols, h.HTTP2 = protocol()
	_ = h.Serve(&listener{conn: newConn(pipes)}) // it always fails: the link has ended
	s.interrupt(ErrUnreachable)
	close(s.cut)
	ended := make(chan error, 1)
	go func() { ended <- s.end(0) }()
	select {
	case <-ended:
	case <-time.After(grace):
	}
}

// end waits until only the given number of calls run. Then it runs the deferred functions.
func (s *Server) end(calls int) (err error) {
	s.mu.Lock()
	for _, cancel := range s.running {
		if cancel != nil {
			cancel()
		}
	}
	for s.active > calls {
		s.idle.Wait()
	}
	deferred := s.deferred
	s.deferred = nil
	s.mu.Unlock()
	for _, f := range slices.Backward(deferred) {
		err = errors.Join(err, base.Catch(f))
	}
	return err
}

func (s *Server) call(w http.ResponseWriter, r *http.Request) {
	name, id := r.PathValue("name"), r.Header.Get(headerID)
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()
	s.mu.Lock()
	if _, cancelled := s.running[id]; cancelled {
		cancel()
	}
	h := s.handlers[name]
	s.running[id] = cancel
	s.active++
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, id)
		s.active--
		s.idle.Broadcast()
	}()

	w.Header().Set("Content-Type", "application/octet-stream")
	out := bufio.NewWriterSize(flusher{w}, 32<<10)
	if r.ContentLength < 0 { // with an input, the caller must not wait for the first output
		_, _ = flusher{w}.Write(nil)
	}
	err := fmt.Errorf("the far end has no call %s", name)
	if h != nil {
		err = base.Catch(func() error { return h(ctx, r.Body, out) })
	}
	// Without the trailer, the caller takes the link for cut.
	b, e := json.Marshal(outcome{Error: encodeError(err), Notes: s.takeNotes()})
	if _, ew := (flusher{w}).Write(nil); e == nil && ew == nil && out.Flush() == nil {
		w.Header().Set(http.TrailerPrefix+trailerOutcome, base64.StdEncoding.EncodeToString(b))
	}
}

// flusher sends each write at once.
type flusher struct{ w http.ResponseWriter }

func (f flusher) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err == nil {
		err = http.NewResponseController(f.w).Flush()
	}
	return n, err
}

// news sends the progress and the notes while calls run.
func (s *Server) news(w http.ResponseWriter, r *http.Request) {
	e := json.NewEncoder(flusher{w})
	tick := time.NewTicker(newsEvery)
	defer tick.Stop()
	for last := (news{}); ; {
		select {
		case <-r.Context().Done():
			return
		case <-tick.C:
		}
		s.mu.Lock()
		busy, show := s.active > 0, s.progress
		s.mu.Unlock()
		var n news
		if busy {
			n.Notes = s.takeNotes()
		}
		if show != nil {
			sign, ok := show()
			if n.Work = sign.Work; ok && busy {
				n.Sign = &sign
			}
			n.Work.Since = 0 // else there would always be news
		}
		if n != last && e.Encode(n) != nil {
			return
		}
		last = news{Sign: n.Sign, Work: n.Work}
	}
}
