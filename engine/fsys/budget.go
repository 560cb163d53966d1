package fsys

import (
	"cmp"
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// Budget is a number of bytes that threads share. A task takes the bytes that it needs before it
// begins, and waits if too few are left. A task that needs more than the entire budget runs alone.
//
// While a task has bytes, it must not take more, or wait for a task that does. A nil Budget has no
// limit.
type Budget struct {
	size int64
	free *semaphore.Weighted
}

// NewBudget returns nil if size is 0.
func NewBudget(size int64) *Budget {
	if size <= 0 {
		return nil
	}
	return &Budget{size, semaphore.NewWeighted(size)}
}

// Size is 0 if there is no limit.
func (b *Budget) Size() int64 {
	if b == nil {
		return 0
	}
	return b.size
}

// Take waits for n bytes. It fails only if ctx ends.
func (b *Budget) Take(ctx context.Context, n int64) error {
	if b == nil {
		return nil
	}
	if err := b.free.Acquire(ctx, min(n, b.size)); err != nil {
		return cmp.Or(errs.Interrupted(ctx), err)
	}
	return nil
}

// Release returns the bytes of one Take.
func (b *Budget) Release(n int64) {
	if b != nil {
		b.free.Release(min(n, b.size))
	}
}

// Hold waits for n bytes, until the tasks before it have ended. These react to an interruption, so
// Hold needs no context.
func (b *Budget) Hold(n int64) (release func()) {
	_ = b.Take(context.Background(), n) // this context never ends
	return func() { b.Release(n) }
}
