package remotestore

import (
	"context"
	"encoding/json"
	"io"
	"iter"

	"github.com/klauspost/compress/flate"

	"github.com/tikv-repair/tikv-repair/remote"
)

// items is remote.Items with compression.
type items[A, R any] string

func (c items[A, R]) handle(s *server, do func(context.Context, A, func(R) error) error) {
	remote.Stream[A](c).Handle(s.Server,
		func(ctx context.Context, request A, _ io.Reader, out io.Writer) error {
			return deflate(out, func(w *flate.Writer) error {
				e := json.NewEncoder(w)
				return do(ctx, request, func(r R) error { return e.Encode(&r) })
			})
		})
}

// all makes the call, in one round trip. An error is the last element.
func (c items[A, R]) all(ctx context.Context, at place, request A) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		out, err := remote.Stream[A](c).Open(ctx, at.Session, request, nil)
		if err != nil {
			yield(*new(R), err)
			return
		}
		defer out.Close()
		remote.Decode[R](inflate(out))(yield)
	}
}
