package rpc

import (
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// All asks all stores: those of this machine one after the other, and the others in parallel. The
// answers, and the bytes in out, have the order of the stores.
func (q Question[A, R]) All(ctx context.Context, stores []Client, arg A, out io.Writer) ([]R,
	error) {
	all := make([]R, len(stores))
	// turns[i] is closed when store i may write to out.
	turns := make([]chan struct{}, len(stores)+1)
	for i := range turns {
		turns[i] = make(chan struct{})
	}
	close(turns[0])
	err := Each(ctx, stores, HereInTurn, func(ctx context.Context, i int, s Client) (err error) {
		w := orderedWriter{ctx, turns[i], out}
		if all[i], err = q.To(ctx, s, arg, w); err != nil {
			return err
		}
		// A store without output has not waited for its turn yet.
		if err := w.wait(); err != nil {
			return err
		}
		close(turns[i+1])
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// orderedWriter holds back the output of a store until the stores before it are done.
type orderedWriter struct {
	ctx context.Context
	// begun is closed when the turn of this store begins.
	begun <-chan struct{}
	out   io.Writer
}

func (t orderedWriter) wait() error {
	select {
	case <-t.begun:
		return nil
	case <-t.ctx.Done():
		return errs.Interrupted(t.ctx)
	}
}

func (t orderedWriter) Write(p []byte) (int, error) {
	if err := t.wait(); err != nil {
		return 0, err
	}
	return t.out.Write(p)
}

// Outcome is the answer or the error of one store.
type Outcome[R any] struct {
	Client
	Answer R
	Err    error
}

// Try asks all stores as All does, but a failure of one store does not stop the others. It discards
// any output.
func (q Question[A, R]) Try(ctx context.Context, stores []Client, arg A) []Outcome[R] {
	all := make([]Outcome[R], len(stores))
	_ = Each(ctx, stores, HereInTurn, func(ctx context.Context, i int, s Client) error {
		answer, err := q.Of(ctx, s, arg)
		all[i] = Outcome[R]{s, answer, err}
		return nil
	})
	return all
}
