// Package remotestore is repair.Store, repair.PD and repair.Backups for a directory on another
// host. The client sends each method as one call. The server hands it to the local implementation
// beside the data, and decides nothing.
package remotestore

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/flate"

	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair"
)

// call is a method with the request A and the answer R. It may have a file as input.
type call[A, R any] string

// frame is a message for the operator or, at the end, the answer.
type frame[R any] struct {
	Say    string `json:",omitempty"`
	Answer *R     `json:",omitempty"`
}

// do makes the call. Its messages go to the Say of ctx, which keeps those of all stores in order.
func (c call[A, R]) do(ctx context.Context, at place, request A, in io.Reader) (r R, err error) {
	out, err := remote.Stream[A](c).Open(ctx, at.Session, request, in)
	if err != nil {
		return r, err
	}
	defer out.Close()
	for d := json.NewDecoder(inflate(out)); ; {
		var f frame[R]
		switch err := d.Decode(&f); {
		case err == io.EOF:
			return r, nil
		case err != nil:
			return r, err
		case f.Answer != nil:
			r = *f.Answer
		case f.Say != "":
			repair.SayOf(ctx)("%s", at.text(f.Say))
		}
	}
}

// handle registers the far end of a call without input.
func (c call[A, R]) handle(s *server, do func(context.Context, A) (R, error)) {
	c.handleFile(s, func(ctx context.Context, request A, _ io.Reader) (R, error) {
		return do(ctx, request)
	})
}

func (c call[A, R]) handleFile(s *server, do func(context.Context, A, io.Reader) (R, error)) {
	remote.Stream[A](c).Handle(s.Server,
		func(ctx context.Context, request A, in io.Reader, out io.Writer) error {
			// A store uses the context of a call until Close. So only a call that still runs is
			// cancelled.
			lasting, cancel := context.WithCancel(s.Context())
			defer context.AfterFunc(ctx, cancel)()
			return deflate(out, func(w *flate.Writer) error {
				var mu sync.Mutex
				e := json.NewEncoder(w)
				r, err := do(repair.WithSay(lasting, func(format string, args ...any) {
					mu.Lock()
					defer mu.Unlock()
					// If the link is cut, the context ends.
					said := frame[R]{Say: fmt.Sprintf(format, args...)}
					if e.Encode(said) == nil && w.Flush() == nil {
						_ = out.(interface{ Flush() error }).Flush()
					}
				}), request, in)
				if err != nil {
					return err
				}
				return e.Encode(frame[R]{Answer: &r})
			})
		})
}

type none = remote.None

// ask, tell and step fit methods without a request or an answer to handle.
func ask[R any](f func(context.Context) (R, error)) func(context.Context, none) (R, error) {
	return func(ctx context.Context, _ none) (R, error) { return f(ctx) }
}

func tell[A any](f func(context.Context, A) error) func(context.Context, A) (none, error) {
	return func(ctx context.Context, request A) (none, error) { return none{}, f(ctx, request) }
}

func step(f func(context.Context) error) func(context.Context, none) (none, error) {
	return func(ctx context.Context, _ none) (none, error) { return none{}, f(ctx) }
}

// failure drops the empty answer of a call.
func failure(_ none, err error) error { return err }
