package transport

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// All stores of a host share one ssh connection, the login. But each store needs a far end of its
// own, which runs as the owner of its files. So the login starts a relay: a process that starts the
// far ends and forwards their bytes. The relay keeps the user of the login, and opens no store.
//
// The control host makes one HTTP/2 call to the relay for each store (openTunnel), and the relay
// serves it (serveRelayCall). Each side first sends one line of JSON. From then on, the call is a
// tunnel: the request is the input of the far end, and the response is its output.

// startRequest is the first line of the request. It tells the relay which far end to start.
type startRequest struct {
	Address
	Home, Version, Program string
	Folders                []string
}

// started is the first line of the response.
type started struct {
	// DirID is the fsys.DirID of the directory.
	DirID string
	// NoSudo says why the far end does not run as the owner of the store; "": it does.
	NoSudo string
}

// serveRelayCall is the Handler of a relay. It starts a far end, and copies bytes in both
// directions until that process ends. It always returns an error, which says why the call has
// ended.
func serveRelayCall(ctx context.Context, _ string, request io.Reader, out *bufio.Writer) error {
	in := bufio.NewReader(request)
	var start startRequest
	if err := readLine(in, &start); err != nil {
		return err
	}
	s := NewSession(start.Address, Options{Version: start.Version, Program: start.Program})
	s.Home = start.Home
	const onThisMachine = "" // in place of a command such as ssh
	args := append([]string{farFlag, start.Dir}, start.Folders...)
	process, err := s.launch(ctx, onThisMachine, args, func() {})
	if err != nil {
		return err
	}
	// The far end is never killed: at the end of its input, it shuts down cleanly.
	go func() {
		_, _ = io.Copy(process, in)
		process.in.Close()
	}()
	if err := json.NewEncoder(out).Encode(s.started); err == nil {
		copyFlushing(out, process)
	}
	process.in.Close()
	process.out.Close()
	<-process.ended
	return errors.New(cmp.Or(process.lastWords(), "the program has ended"))
}

// copyFlushing copies in to out until one of them ends or fails. It flushes out before each read.
func copyFlushing(out *bufio.Writer, in io.Reader) {
	buf := make([]byte, 64<<10)
	for out.Flush() == nil {
		n, err := in.Read(buf)
		_, _ = out.Write(buf[:n]) // Flush returns the error
		if err != nil {
			return
		}
	}
}

// readLine decodes one line of JSON.
func readLine(in *bufio.Reader, v any) error {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case err == nil:
			return json.Unmarshal(line, v)
		// A full buffer only means that the line goes on. maxGreeting limits its length.
		case err != bufio.ErrBufferFull || len(line) > maxGreeting:
			return err
		}
	}
}

// openTunnel asks the relay of the host to start a far end, and returns the pipes to it. It logs in
// if necessary, and sets Dir and Home.
func (s *Session) openTunnel(ctx context.Context) (io.ReadWriteCloser, error) {
	relay, err := s.connectRelay(ctx)
	if err != nil {
		return nil, err
	}
	s.Home = relay.Home
	s.Dir = s.Abs(s.Dir)
	o := startRequest{Address: s.Address, Home: s.Home, Version: s.options.Version,
		Program: s.options.Program}
	if s.options.Folders != nil {
		o.Folders = s.options.Folders(s)
	}
	line, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	// The request is the line of the startRequest, followed by all that the session writes to w.
	request := struct {
		io.Reader
		io.Closer // HTTP/2 closes the body to stop reading it
	}{io.MultiReader(bytes.NewReader(append(line, '\n')), r), r}
	response, err := relay.Call(ctx, "start", request)
	if err != nil {
		w.Close()
		return nil, s.tunnelError(err)
	}
	t := &tunnel{in: bufio.NewReader(response), PipeWriter: w, body: response}
	if err := readLine(t.in, &s.started); err != nil {
		defer response.Close()
		w.Close()
		return nil, s.tunnelError(err)
	}
	return t, nil
}

// tunnelError returns the error for a far end that has not started. An errs.Error stays as it is,
// unless it is an error of the link. All other errors count as a cut link: the relay has answered.
func (s *Session) tunnelError(err error) error {
	if errors.As(err, new(*errs.Error)) && !Unreachable(err) {
		return err
	}
	return s.cutError(reasonOf(err))
}

// tunnel is a call of the relay as the pipes of a session.
type tunnel struct {
	*io.PipeWriter
	in   *bufio.Reader
	body io.Closer
	// end is why the call has ended. Read sets it after an error of the relay or of the link.
	end atomic.Pointer[string]
}

func (t *tunnel) Read(p []byte) (int, error) {
	n, err := t.in.Read(p)
	if errors.As(err, new(*errs.Error)) || errors.As(err, new(*farError)) {
		t.end.Store(new(reasonOf(err)))
	}
	return n, err
}

func (t *tunnel) Close() error { return errors.Join(t.PipeWriter.Close(), t.body.Close()) }

// lastWords returns the last lines that the far end or ssh has printed before it ended; "" if there
// are none.
func (t *tunnel) lastWords() string { return *cmp.Or(t.end.Load(), new("")) }

// reasonOf returns why a call of the relay has ended.
func reasonOf(err error) string {
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Reason != "" {
		return e.Reason
	}
	return err.Error()
}
