// Package remotestore is region.Other for a directory on another host.
package remotestore

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	asked "github.com/tikv-repair/tikv-repair/ask"

	"github.com/klauspost/compress/flate"

	"github.com/tikv-repair/tikv-repair/remote"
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
			asked.SayOf(ctx)("%s", at.text(f.Say))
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
				r, err := do(asked.WithSay(lasting, func(format string, args ...any) {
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

// ask fits a method without a request to handle.
func ask[R any](f func(context.Context) (R, error)) func(context.Context, none) (R, error) {
	return func(ctx context.Context, _ none) (R, error) { return f(ctx) }
}
