package fsys

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// Group is an errgroup.Group for workers that may panic. Wait then panics in the goroutine that
// waits, and the program reports a bug. A panic in any other goroutine would end the process with
// status 2, which means that the store is damaged.
type Group struct {
	*errgroup.Group
	panicked atomic.Pointer[Panic]
}

// NewGroup returns a group, and a context that ends with the first error of a worker.
func NewGroup(ctx context.Context) (*Group, context.Context) {
	g, ctx := errgroup.WithContext(ctx)
	return &Group{Group: g}, ctx
}

// Go runs f in a new goroutine. It waits while the group is at its limit.
func (g *Group) Go(f func() error) {
	g.Group.Go(func() error {
		err := Catch(f)
		if p, ok := err.(*Panic); ok {
			g.panicked.Store(p)
		}
		return err
	})
}

// Wait waits for all workers and returns the first error. It panics if a worker did.
func (g *Group) Wait() error {
	err := g.Group.Wait()
	if p := g.panicked.Load(); p != nil {
		panic(p)
	}
	return err
}

// Panic is the panic of another goroutine.
type Panic struct {
	Cause any
	Stack []byte
}

// Error returns the cause.
func (p *Panic) Error() string { return fmt.Sprint("panic: ", p.Cause) }

// Catch calls f. If f panics, it returns a *Panic, which the caller must hand to panic in the
// goroutine that waits.
func Catch(f func() error) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Panic: // of a worker of f
			err = r
		default:
			err = &Panic{r, debug.Stack()}
		}
	}()
	return f()
}
