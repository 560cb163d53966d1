package remote

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"

	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// A call is POST /call/NAME. The request is the argument as JSON, followed by the input. The
// response is the output, and its trailer has the outcome.
const (
	pathCall      = "/call/"
	pathCancel    = "/cancel"
	pathInterrupt = "/interrupt"
	pathProgress  = "/progress"

	headerID       = "Call-Id"
	trailerOutcome = "Outcome" // JSON in base64
)

type outcome struct {
	Error *wireError
	Notes string
}

// news is one line of /progress.
type news struct {
	Sign  *progress.Sign // nil while the far end waits for a call
	Work  progress.Work
	Notes string
}

// None is the argument or the result of a call that has none.
type None struct{}

var endCall = Call[None, None]("end")

// Stream is the name of a call with an argument A, bytes as input, and bytes as output.
type Stream[A any] string

// Handle registers the far end of the call. out is buffered; see Flush.
func (c Stream[A]) Handle(s *Server,
	f func(ctx context.Context, arg A, in io.Reader, out io.Writer) error) {
	s.handle(string(c), func(ctx context.Context, body io.Reader, out io.Writer) error {
		var arg A
		// An argument in brackets ends by itself, even if it is a number.
		d := json.NewDecoder(body)
		if err := d.Decode(&[1]any{&arg}); err != nil {
			return fmt.Errorf("decode the argument of %s: %w", c, err)
		}
		return f(ctx, arg, io.MultiReader(d.Buffered(), body), out)
	})
}

// Flush sends what a handler has written to its output.
func Flush(out io.Writer) error { return out.(*bufio.Writer).Flush() }

// Open starts the call. in may be nil. The reader returns the error of the handler in place of
// io.EOF. The caller must close it.
func (c Stream[A]) Open(ctx context.Context, s *Session, arg A,
	in io.Reader) (io.ReadCloser, error) {
	a, err := s.open(ctx, string(c), [1]*A{&arg}, in)
	if err != nil {
		return nil, err
	}
	return a, nil
}

// Copy makes the call, and writes its output to out.
func (c Stream[A]) Copy(ctx context.Context, s *Session, arg A, in io.Reader, out io.Writer) error {
	r, err := c.Open(ctx, s, arg, in)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(out, r)
	return err
}

// Forward makes s pass the named calls on to another far end.
func (s *Server) Forward(to *Session, names []string) {
	for _, name := range names {
		c := Stream[json.RawMessage](name)
		c.Handle(s,
			func(ctx context.Context, arg json.RawMessage, in io.Reader, w io.Writer) error {
				return c.Copy(ctx, to, arg, in, w)
			})
	}
}

// Items is the name of a call with an argument A and any number of results R, all sent as JSON.
type Items[A, R any] string

// Handle registers the far end of the call.
func (c Items[A, R]) Handle(s *Server,
	f func(ctx context.Context, arg A, send func(R) error) error) {
	Stream[A](c).Handle(s, func(ctx context.Context, arg A, _ io.Reader, out io.Writer) error {
		e := json.NewEncoder(out)
		return f(ctx, arg, func(r R) error { return e.Encode(&r) })
	})
}

// All makes the call, in one round trip. An error is the last element.
func (c Items[A, R]) All(ctx context.Context, s *Session, arg A) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		r, err := Stream[A](c).Open(ctx, s, arg, nil)
		if err != nil {
			yield(*new(R), err)
			return
		}
		defer r.Close()
		Decode[R](r)(yield)
	}
}

// Decode yields the JSON values of an output. An error is the last element.
func Decode[R any](r io.Reader) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		for d := json.NewDecoder(bufio.NewReader(r)); ; {
			var item R
			if err := d.Decode(&item); err != nil {
				if err != io.EOF {
					yield(*new(R), err)
				}
				return
			}
			if !yield(item, nil) {
				return
			}
		}
	}
}

// Call is the name of a call with an argument A and a result R, both sent as JSON. Bytes that may
// not be UTF-8 need the type []byte.
//
//	var fence = remote.Call[FenceArgs, remote.None]("fence")
type Call[A, R any] string

// Handle registers the far end of the call.
func (c Call[A, R]) Handle(s *Server, f func(ctx context.Context, arg A) (R, error)) {
	Items[A, R](c).Handle(s, func(ctx context.Context, arg A, send func(R) error) error {
		r, err := f(ctx, arg)
		if e := send(r); err == nil {
			err = e
		}
		return err
	})
}

// Do makes the call. If the handler returns both a result and an error, Do does so, too.
func (c Call[A, R]) Do(ctx context.Context, s *Session, arg A) (result R, err error) {
	for r, err := range Items[A, R](c).All(ctx, s, arg) {
		if err != nil {
			return result, err
		}
		result = r
	}
	return result, nil
}
