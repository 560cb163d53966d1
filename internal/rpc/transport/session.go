package transport

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// Options say how hosts are reached.
type Options struct {
	// Version is that of this program. The far end must have the same.
	Version string
	// Rsh is a command of the shell that replaces ssh. Two arguments are appended: "[USER@]HOST"
	// and "sh". If it has %h, the host is put there instead.
	Rsh string
	// Route returns the way to a directory; it may be nil. It is called for several at once.
	Route func(context.Context, Address) (Route, error)
	// Program is an installed tikv-repair on the hosts. Without it, this program is copied there.
	Program string
	// Folders returns more directories to search for lost files, for fsys.RetainLostFiles; it may
	// be nil.
	Folders func(*Session) []string
	// Logins has the logins that the sessions share.
	Logins *Logins
	// Prompt is called before ssh may ask on the terminal, and done after it; nil: there is none.
	Prompt func() (done func())
	// Note gets the text that the far end writes to Server.Notes; it may be nil.
	Note func(s *Session, text string)

	// Link replaces the child process in tests.
	Link func(Address) (io.ReadWriteCloser, error)
	// Trace is called before each call is sent, and again when the far end has carried it out.
	Trace func(s *Session, call string, done bool)
}

// Session is the control host's link to the far end of one store: the process that serves this
// store on its host. Calls may run at the same time.
type Session struct {
	// Address has an absolute directory after Open.
	Address
	// Home is the directory in which the login starts.
	Home string
	// started has the facts that the host reports when the far end starts.
	started

	options Options
	route   Route // set by dial
	// startingRelay is the relay's session while s logs in to the host, and otherwise nil. Progress
	// reads it to show the upload of the program.
	startingRelay atomic.Pointer[Session]
	// conn has the pipes to the far end, and http speaks HTTP/2 on them. Both are nil until attach.
	conn *conn
	http *http.ClientConn
	// calls counts the calls so far. The number of a call is its id.
	calls atomic.Int64
	// lastProgress and work come from the far end. lastProgress is nil while the far end is idle.
	lastProgress atomic.Pointer[progress.Sign]
	work         atomic.Pointer[progress.Work]
	// stopInterrupt keeps the end of Open's context from interrupting the far end. attach sets it,
	// and Close calls it.
	stopInterrupt func() bool

	noted   atomic.Int64           // bytes of notes
	refused atomic.Pointer[string] // why this end has closed the link
	linkErr atomic.Pointer[error]  // see LinkError
}

// Limits of what a host may send besides the output of calls, in bytes.
const (
	maxStatusBytes = 16 << 20 // one line of the progress, or the outcome of one call
	maxNotes       = 64 << 20 // all messages of a session
	maxSignLen     = 200      // a text of the progress
)

// noCallID is the id in a request that is about the entire session.
const noCallID = ""

// NewSession returns a session that is not open yet.
func NewSession(a Address, o Options) *Session { return &Session{Address: a, options: o} }

// Open starts the far end. When ctx ends, the far end is interrupted as by Ctrl-C, and the link
// stays up for its answers.
func (s *Session) Open(ctx context.Context) error {
	pipes, err := s.dial(ctx)
	if err != nil {
		return err
	}
	return s.attach(ctx, pipes)
}

// attach starts HTTP/2 on the pipes.
func (s *Session) attach(ctx context.Context, pipes io.ReadWriteCloser) (err error) {
	s.conn = newConn(pipes)
	t := &http.Transport{DisableCompression: true, MaxResponseHeaderBytes: maxStatusBytes,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return s.conn, nil }}
	t.Protocols, t.HTTP2 = http2Settings()
	if s.http, err = t.NewClientConn(context.WithoutCancel(ctx), "http", "far:80"); err != nil {
		return s.closeWithError()
	}
	s.stopInterrupt = context.AfterFunc(ctx, func() { s.signal(pathInterrupt, noCallID) })
	go s.followProgress()
	return nil
}

// dial starts the far end, and sets Dir and Home.
func (s *Session) dial(ctx context.Context) (io.ReadWriteCloser, error) {
	if s.options.Route != nil {
		var err error
		if s.route, err = s.options.Route(ctx, s.Address); err != nil {
			return nil, err
		}
	}
	if s.options.Link == nil {
		return s.openTunnel(ctx)
	}
	pipes, err := s.options.Link(s.Address)
	if err != nil {
		return nil, s.loginError(err)
	}
	return pipes, nil
}

// Close ends the link. The far end then exits. Its locks are free only after Server.End.
func (s *Session) Close() {
	if s.http != nil {
		s.stopInterrupt()
		s.conn.Close()
	}
}

// Traffic is what a session has cost, without the copy of the program.
type Traffic struct {
	Sent, Received int64 // bytes
	Calls          int64 // round trips
}

// Traffic returns the cost so far.
func (s *Session) Traffic() Traffic {
	if s.conn == nil {
		return Traffic{}
	}
	return Traffic{s.conn.sent.Load(), s.conn.received.Load(), s.calls.Load()}
}

// Progress returns what the far end is doing. If it waits for a call, ok is false, and only
// Work is set.
func (s *Session) Progress() (sign progress.Sign, ok bool) {
	if p := s.lastProgress.Load(); p != nil {
		return *p, true
	}
	if w := s.work.Load(); w != nil {
		sign.Work = *w
	} else if l := s.startingRelay.Load(); l != nil {
		return l.Progress()
	}
	return sign, false
}

// followProgress reads the progress until the link ends.
func (s *Session) followProgress() {
	defer s.lastProgress.Store(nil)
	resp, err := s.post(pathProgress, noCallID, nil)
	if err != nil {
		return
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxStatusBytes)
	for lines.Scan() {
		var n news
		if json.Unmarshal(lines.Bytes(), &n) != nil {
			break // a link that is cut may leave half a line
		}
		if p := n.Sign; p != nil && len(p.Step+p.Phase+p.Unit) > maxSignLen {
			p.Step, p.Phase, p.Unit = "", "", ""
		}
		s.lastProgress.Store(n.Sign)
		s.work.Store(&n.Work)
		s.passNote(n.Notes)
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		s.refuse("the host sends a progress line of more than 16 MiB")
	}
}

// passNote gives messages of the far end to Options.Note. After maxNotes bytes, it closes the link.
func (s *Session) passNote(text string) {
	total := s.noted.Add(int64(len(text)))
	switch {
	case total > maxNotes:
		s.refuse("the host sends more than 64 MiB of messages")
	case text != "" && s.options.Note != nil:
		s.options.Note(s, text)
	}
}

// refuse closes the link to a host that sends too much. All calls then fail with the reason.
func (s *Session) refuse(reason string) {
	s.refused.CompareAndSwap(nil, &reason)
	s.conn.Close()
}

func (s *Session) post(path, id string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequest(http.MethodPost, "http://far"+path, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set(headerID, id)
	return s.http.RoundTrip(req)
}

// signal sends a request without an answer. If the link is cut, the far end stops anyway.
func (s *Session) signal(path, id string) {
	if resp, err := s.post(path, id, nil); err == nil {
		resp.Body.Close()
	}
}

// closeWithError closes a link that has failed, and returns the error of its calls.
func (s *Session) closeWithError() (err error) {
	defer func() { s.NoteLinkError(err) }()
	s.conn.Close()
	if why := s.refused.Load(); why != nil {
		return Malformed(s.String(), *why, errCut)
	}
	reason := ""
	if c, ok := s.conn.pipes.(interface{ lastWords() string }); ok {
		reason = c.lastWords()
	}
	return s.cutError(reason)
}

// NoteLinkError sets the result of LinkError, unless an earlier call has failed.
func (s *Session) NoteLinkError(err error) { s.linkErr.CompareAndSwap(nil, &err) }

// LinkError returns the error of the first call that has failed because of the link, or of a
// malformed answer; nil if none has.
func (s *Session) LinkError() error {
	if err := s.linkErr.Load(); err != nil {
		return *err
	}
	return nil
}

// Call sends a request, which may go on while the response arrives. The reader returns the error of
// the handler in place of io.EOF, and the caller must close it. The end of ctx cancels the context
// of the handler, and the response is still awaited: only the handler knows how far it has come.
func (s *Session) Call(ctx context.Context, name string, request io.Reader) (_ io.ReadCloser,
	err error) {
	a := &answer{s: s, name: name}
	id := strconv.FormatInt(s.calls.Add(1), 10)
	if s.options.Trace != nil {
		s.options.Trace(s, name, false)
	}
	a.stop = context.AfterFunc(ctx, func() { s.signal(pathCancel, id) })
	if a.resp, err = s.post(pathCall+name, id, request); err != nil {
		a.stop()
		return nil, s.closeWithError()
	}
	return a, nil
}

// answer is the output of a call. It ends with io.EOF only if the handler has succeeded.
type answer struct {
	s    *Session
	name string
	// resp has the output in its body, and the outcome in its trailer.
	resp *http.Response
	// stop keeps the end of the call's context from sending a cancellation. Close calls it.
	stop func() bool
	// err is how the output has ended. Once Read has set it, every Read returns it.
	err error

	// closed is set by Close, so that Read does not take the resulting error for a cut link.
	closed atomic.Bool
}

func (a *answer) Read(p []byte) (n int, err error) {
	if a.err != nil {
		return 0, a.err
	}
	n, err = a.resp.Body.Read(p)
	switch {
	case err == io.EOF:
		a.err = a.readOutcome()
	case err != nil && a.closed.Load():
		a.err = io.ErrClosedPipe
	case err != nil:
		a.err = a.s.closeWithError()
	}
	return n, a.err
}

// readOutcome reads the trailer after the end of the output, and passes on its notes. It returns
// io.EOF if the handler has succeeded. Without a trailer, the link counts as cut.
func (a *answer) readOutcome() error {
	if a.s.options.Trace != nil {
		a.s.options.Trace(a.s, a.name, true)
		if a.s.conn.isClosed() {
			return a.s.closeWithError()
		}
	}
	var o outcome
	b, err := base64.StdEncoding.DecodeString(a.resp.Trailer.Get(trailerOutcome))
	if err != nil || json.Unmarshal(b, &o) != nil {
		return a.s.closeWithError()
	}
	a.s.passNote(o.Notes)
	if a.s.refused.Load() != nil {
		return a.s.closeWithError()
	}
	if o.Error != nil && o.Error.Portable == nil {
		return Malformed(a.s.String(), "its answer to "+a.name+" has an error without a text", nil)
	}
	if o.Error != nil {
		return &farError{a.s.Unpack(o.Error.Portable), o.Error.Causes}
	}
	return io.EOF
}

// Close cancels the handler if it still runs. It ends a Read that waits.
func (a *answer) Close() error {
	a.stop()
	a.closed.Store(true)
	return a.resp.Body.Close()
}
