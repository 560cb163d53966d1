package look

import (
	"bufio"
	"context"
	"io"
	"iter"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/remote"
)

// Job is one run of a Task, beside its directory.
type Job struct {
	*App
	Ctx context.Context
	// Name is Dir as the operator types it: HOST:DIR, if this is a far end.
	Name, Dir string
	// Out takes output that may not fit into memory.
	Out io.Writer
}

// Task is a function that runs beside a directory, on this machine or on its host. Its argument and
// its result survive JSON.
type Task[A, R any] struct {
	call remote.Items[taskArg[A], taskItem[R]]
	do   func(Job, A) (R, error)
}

type taskArg[A any] struct {
	Name string
	Arg  A
}

// taskItem is a part of the output or, at the end, the result.
type taskItem[R any] struct {
	Out    []byte `json:",omitempty"`
	Result *R     `json:",omitempty"`
}

// NewTask defines a task, as the value of a package variable.
func NewTask[A, R any](name string, do func(Job, A) (R, error)) Task[A, R] {
	t := Task[A, R]{remote.Items[taskArg[A], taskItem[R]](name), do}
	Serve(func(a *App, s *remote.Server, dir string) {
		t.call.Handle(s, func(ctx context.Context, arg taskArg[A],
			send func(taskItem[R]) error) error {
			out := bufio.NewWriterSize(console.WriterFunc(func(p []byte) error {
				return send(taskItem[R]{Out: p})
			}), 64<<10)
			r, err := do(Job{a, ctx, arg.Name, dir, out}, arg.Arg)
			if err == nil {
				err = out.Flush()
			}
			if err == nil {
				err = send(taskItem[R]{Result: &r})
			}
			return err
		})
	})
	return t
}

// On runs the task for one store. out is nil for a task without output.
func (t Task[A, R]) On(ctx context.Context, a *App, s console.Store, arg A,
	out io.Writer) (r R, err error) {
	if s.Session == nil {
		return t.do(Job{a, ctx, s.Name, s.Dir, out}, arg)
	}
	if s.Err != nil {
		return r, s.Err
	}
	for item, err := range t.call.All(ctx, s.Session, taskArg[A]{s.Name, arg}) {
		if err == nil && item.Out != nil {
			_, err = out.Write(item.Out)
		}
		if err != nil {
			return r, err
		}
		if item.Result != nil {
			r = *item.Result
		}
	}
	return r, nil
}

// Outcome is the result of a task for one store.
type Outcome[R any] struct {
	console.Store
	Result R
	Err    error
}

// Each yields the outcomes, and writes the outputs, in the order of the stores. Remote stores all
// work at once. A local store waits for its turn: it may use all memory of this machine.
func (t Task[A, R]) Each(ctx context.Context, a *App, stores []console.Store, arg A,
	out io.Writer) iter.Seq[Outcome[R]] {
	return func(yield func(Outcome[R]) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		all, pipes := make([]Outcome[R], len(stores)), make([]*io.PipeReader, len(stores))
		for i, s := range stores {
			if all[i].Store = s; s.Session != nil {
				r, w := io.Pipe()
				defer r.Close()
				pipes[i] = r
				go func() {
					all[i].Result, all[i].Err = t.On(ctx, a, s, arg, w)
					w.Close()
				}()
			}
		}
		for i, s := range stores {
			if s.Session == nil {
				all[i].Result, all[i].Err = t.On(ctx, a, s, arg, out)
			} else if _, err := io.Copy(out, pipes[i]); err != nil {
				yield(Outcome[R]{Store: s, Err: err})
				return
			}
			if !yield(all[i]) {
				return
			}
		}
	}
}

// All returns the results of Each, or its first error.
func (t Task[A, R]) All(ctx context.Context, a *App, stores []console.Store, arg A,
	out io.Writer) (all []R, err error) {
	for o := range t.Each(ctx, a, stores, arg, out) {
		if o.Err != nil {
			return nil, o.Err
		}
		all = append(all, o.Result)
	}
	return all, nil
}

// names returns the directories as Task.Each names them.
func (a *App) names(dirs []string) (names []string) {
	for _, s := range a.TryReach(dirs) {
		names = append(names, s.Name)
	}
	return names
}

// Of returns the App that New has made for c.
func Of(c *console.App) *App { return c.Hosts.Stores.(farStores).a }
