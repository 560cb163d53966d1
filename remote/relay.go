package remote

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// The relay is the program that a login starts. It keeps the user of the login, and has one call,
// which starts a far end: the process that serves one store, as the owner of its files. After one
// line of JSON in each direction, the call carries the bytes of the session. The relay opens no
// store.

// order is the first line of the request. It tells the relay which far end to start.
type order struct {
	Address
	Home, Version, Program string
	Folders                []string
}

// started is the first line of the response.
type started struct {
	// DirID is the base.DirID of the directory.
	DirID string
	// NoSudo says why the far end does not run as the owner of the store; "": it does.
	NoSudo string
}

// serveRelayCall is the Handler of a relay. It starts a far end, and copies bytes in both
// directions until that process ends. It always returns an error, which says why the call has
// ended.
func serveRelayCall(ctx context.Context, _ string, request io.Reader, out *bufio.Writer) error {
	in := bufio.NewReader(request)
	var o order
	if err := readLine(in, &o); err != nil {
		return err
	}
	s := NewSession(o.Address, Options{Version: o.Version, Program: o.Program})
	s.Home = o.Home
	c, err := s.launch(ctx, "", append([]string{farFlag, o.Dir}, o.Folders...), func() {})
	if err != nil {
		return err
	}
	// The far end is never killed: at the end of its input, it leaves the store in order.
	go func() {
		_, _ = io.Copy(c, in)
		c.in.Close()
	}()
	err = json.NewEncoder(out).Encode(s.started)
	for buf := make([]byte, 64<<10); err == nil && out.Flush() == nil; {
		var n int
		n, err = c.Read(buf)
		_, _ = out.Write(buf[:n]) // Flush returns the error
	}
	c.in.Close()
	c.out.Close()
	<-c.ended
	return errors.New(cmp.Or(c.lastWords(), "the program has ended"))
}

// readLine decodes one line of JSON.
func readLine(in *bufio.Reader, v any) error {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		switch line = append(line, part...); {
		case err == nil:
			return json.Unmarshal(line, v)
		case err != bufio.ErrBufferFull || len(line) > maxGreeting:
			return err
		}
	}
}

// openTunnel asks the relay of the host to start a far end, and returns the pipes to it. It logs in
// if necessary, and sets Dir and Home.
func (s *Session) openTunnel(ctx context.Context) (io.ReadWriteCloser, error) {
	l, err := s.logIn(ctx)
	if err != nil {
		return nil, err
	}
	s.Home = l.Home
	s.Dir = s.Abs(s.Dir)
	o := order{Address: s.Address, Home: s.Home, Version: s.o.Version, Program: s.o.Program}
	if s.o.Folders != nil {
		o.Folders = s.o.Folders(s)
	}
	line, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	response, err := l.call(ctx, "start", struct {
		io.Reader
		io.Closer // HTTP/2 closes the body to stop reading it
	}{io.MultiReader(bytes.NewReader(append(line, '\n')), r), r})
	if err == nil {
		t := &tunnel{in: bufio.NewReader(response), PipeWriter: w, body: response}
		if err = readLine(t.in, &s.started); err == nil {
			return t, nil
		}
		defer response.Close()
	}
	w.Close()
	if errors.As(err, new(*base.Error)) && !Unreachable(err) {
		return nil, err
	}
	return nil, s.loginError(errors.New(reasonOf(err)))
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
	if errors.As(err, new(*base.Error)) || errors.As(err, new(*farError)) {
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
	if e, ok := errors.AsType[*base.Error](err); ok && e.Reason != "" {
		return e.Reason
	}
	return err.Error()
}
