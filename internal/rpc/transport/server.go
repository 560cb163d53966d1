package transport

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

const (
	progressInterval = 500 * time.Millisecond
	// grace is how long handlers get to end after the link is cut. A repair survives a kill.
	grace = 2 * time.Second
)

// Handler answers all calls of a session.
type Handler func(ctx context.Context, name string, in io.Reader, out *bufio.Writer) error

// Server is the far end of a session: it runs on the host of a store, and answers the calls of the
// control host over HTTP/2.
type Server struct {
	// ctx is the parent of the contexts of all calls. interrupt cancels it when the operator
	// interrupts the command, or the link ends.
	ctx       context.Context
	interrupt context.CancelCauseFunc

	mu sync.Mutex
	// running has the cancel function of each running call, by call id. A nil entry means that the
	// cancellation has arrived before its call.
	running map[string]context.CancelFunc
	// callEnded is signalled whenever a call returns.
	callEnded *sync.Cond
	// active counts the running calls.
	active int
	// deferred are the functions of Defer that have yet to run.
	deferred []func() error
	// progress is the function of Show; nil before that call.
	progress func() (progress.Sign, bool)
	// notes has the messages that were written to Notes, until takeNotes takes them to be sent.
	notes strings.Builder
}

// NewServer returns a server that does not serve yet.
func NewServer(ctx context.Context) *Server {
	s := &Server{running: map[string]context.CancelFunc{}}
	s.callEnded = sync.NewCond(&s.mu)
	s.ctx, s.interrupt = context.WithCancelCause(ctx)
	return s
}

// Context ends when the control host is interrupted, or the link is cut.
func (s *Server) Context() context.Context { return s.ctx }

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

// Serve answers calls until the link ends.
func (s *Server) Serve(pipes io.ReadWriteCloser, handle Handler) {
	mux := http.NewServeMux()
	mux.HandleFunc(pathCall+"{name...}", func(w http.ResponseWriter, r *http.Request) {
		s.serveCall(handle, w, r)
	})
	mux.HandleFunc(pathProgress, s.streamProgress)
	mux.HandleFunc(pathInterrupt, func(http.ResponseWriter, *http.Request) { s.interrupt(nil) })
	mux.HandleFunc(pathCancel, func(_ http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if id := r.Header.Get(headerID); s.running[id] != nil {
			s.running[id]()
		} else {
			s.running[id] = nil // serveCall cancels the call when it arrives
		}
	})
	h := &http.Server{Handler: mux, ErrorLog: log.New(io.Discard, "", 0)}
	h.Protocols, h.HTTP2 = http2Settings()
	// The far ends of a host share the relay's connection. Its buffer is several times that of one
	// stream, so that the unread input of a far end that hangs does not stop the others.
	h.HTTP2.MaxReceiveBufferPerConnection = 4<<20 - 1
	_ = h.Serve(&listener{conn: newConn(pipes)}) // it always fails: the link has ended
	s.interrupt(ErrUnreachable)
	ended := make(chan error, 1)
	go func() { ended <- s.end(0) }()
	select {
	case <-ended:
	case <-time.After(grace):
	}
}

// End is for the last call. It cancels all others, waits for them, and runs the deferred functions.
func (s *Server) End() error { return s.end(1) }

// end cancels all calls, and waits until only the given number of them run. Then it runs the
// deferred functions.
func (s *Server) end(calls int) (err error) {
	s.mu.Lock()
	for _, cancel := range s.running {
		if cancel != nil {
			cancel()
		}
	}
	for s.active > calls {
		s.callEnded.Wait()
	}
	deferred := s.deferred
	s.deferred = nil
	s.mu.Unlock()
	for _, f := range slices.Backward(deferred) {
		err = errors.Join(err, fsys.Catch(f))
	}
	return err
}

// serveCall runs the handler for one request. Its output is the body of the response. Its error and
// the unsent notes follow in the trailer.
func (s *Server) serveCall(handle Handler, w http.ResponseWriter, r *http.Request) {
	name, id := r.PathValue("name"), r.Header.Get(headerID)
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()
	s.mu.Lock()
	if _, cancelled := s.running[id]; cancelled {
		cancel()
	}
	s.running[id] = cancel
	s.active++
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, id)
		s.active--
		s.callEnded.Broadcast()
	}()

	w.Header().Set("Content-Type", "application/octet-stream")
	out := bufio.NewWriterSize(flusher{w}, 32<<10)
	err := fsys.Catch(func() error { return handle(ctx, name, r.Body, out) })
	// Without the trailer, the caller takes the link for cut.
	trailer, encodeErr := json.Marshal(outcome{Error: encodeError(err), Notes: s.takeNotes()})
	_, writeErr := flusher{w}.Write(nil) // sends the header, also if there was no output
	if encodeErr != nil || writeErr != nil || out.Flush() != nil {
		return
	}
	w.Header().Set(http.TrailerPrefix+trailerOutcome, base64.StdEncoding.EncodeToString(trailer))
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

// streamProgress sends the progress and the notes while calls run.
func (s *Server) streamProgress(w http.ResponseWriter, r *http.Request) {
	e := json.NewEncoder(flusher{w})
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	var last news
	for {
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
			n.Work = sign.Work
			if ok && busy {
				n.Sign = &sign
			}
			n.Work.Since = 0 // else there would always be news
		}
		if n != last {
			if err := e.Encode(n); err != nil {
				return
			}
		}
		last = news{Sign: n.Sign, Work: n.Work}
	}
}
