package fsys

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

func TestBudgetAdmitsTasksByTheirBytes(t *testing.T) {
	const tasks = 32
	for _, c := range []struct{ size, each, want int64 }{
		{100, 1, tasks}, {100, 30, 3}, {100, 1000, 1}, {0, 1000, tasks},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, finish := NewBudget(c.size), make(chan struct{})
			var begun atomic.Int64
			for range tasks {
				go func() {
					defer b.Hold(c.each)()
					begun.Add(1)
					<-finish
				}()
			}
			synctest.Wait()
			atOnce := begun.Load()
			close(finish)
			synctest.Wait()
			if atOnce != c.want || begun.Load() != tasks {
				t.Errorf("%+v: %d tasks at once, %d in all", c, atOnce, begun.Load())
			}
		})
	}
}

func TestTakeEndsWithItsContext(t *testing.T) {
	b := NewBudget(1)
	defer b.Hold(1)()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.Take(ctx, 1); !errors.Is(err, errs.ErrInterrupted) {
		t.Error(err)
	}
}
