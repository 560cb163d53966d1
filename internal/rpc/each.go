package rpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// InTurn, as the perHost of Each, lets the stores of a host take turns. Use it for a short step
// whose order matters.
const InTurn = 1

// HereInTurn, as the perHost of Each, lets local stores take turns, while remote stores run in
// parallel. Use it for a step that may need all memory of its process. Local stores share this
// process. Each remote store has its own, with its share of its host's memory.
const HereInTurn = -1

// ErrUnanswered means that the files of a Recorded store do not have the answer yet.
var ErrUnanswered = errors.New("a store has yet to answer")

// Each runs one step on all stores: on all hosts in parallel, and on at most perHost stores of a
// host at a time, in their order. Messages and error are those of a run in that order: a failure
// cancels the later stores, and their messages are dropped. ErrUnanswered cancels none.
func Each[S Client](ctx context.Context, stores []S, perHost int,
	step func(ctx context.Context, i int, s S) error) error {
	f := &fanOut{say: SayOf(ctx), steps: make([]fanStep, len(stores))}
	// Each host has a queue with the indexes of its stores. The host "" is this machine.
	queues := map[string]chan int{}
	for i, p := range stores {
		if queues[p.Host()] == nil {
			queues[p.Host()] = make(chan int, len(stores))
		}
		queues[p.Host()] <- i
	}
	workers, _ := fsys.NewGroup(ctx)
	for host, queue := range queues {
		close(queue)
		atOnce := min(max(perHost, 1), len(queue))
		if perHost == HereInTurn && host != "" {
			atOnce = len(queue)
		}
		for range atOnce {
			workers.Go(func() error {
				for i := range queue {
					ctx := f.begin(ctx, i)
					if ctx == nil {
						continue
					}
					// A panic, too, must cancel the steps that wait for this one.
					err := fsys.Catch(func() error { return step(ctx, i, stores[i]) })
					f.end(i, errs.InStore(stores[i].Dir(), err))
					if p, ok := err.(*fsys.Panic); ok {
						panic(p)
					}
				}
				return nil
			})
		}
	}
	_ = workers.Wait() // the errors are in f
	return f.err()
}

// fanOut is the state of one call of Each.
type fanOut struct {
	say func(string, ...any)
	mu  sync.Mutex
	// steps has one element for each store. mu guards it, and the fields below.
	steps []fanStep
	// first is the index of the first step that has not succeeded yet, or of the last step. Its
	// messages are printed at once, and those of later steps are held. end advances it.
	first int
	// unreachable is the first error of a host that does not answer. It cancels all steps.
	unreachable error

	// unanswered is the last ErrUnanswered of a step. Each returns it only if no step has failed.
	unanswered error
}

// fanStep is the state of the step on one store.
type fanStep struct {
	// cancel is called only after a failure. After a success, the store may keep using the step's
	// context until the store is closed.
	cancel context.CancelFunc
	// held are the messages that wait until all earlier steps have succeeded.
	held []string
	// done and err are set when the step has returned. ErrUnanswered counts as success here.
	done bool
	err  error
}

// begin returns the context of a step; nil if the step must not begin.
func (f *fanOut) begin(ctx context.Context, i int) context.Context {
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := func(s fanStep) bool { return s.err != nil }
	if f.unreachable != nil || slices.ContainsFunc(f.steps[:i], failed) {
		return nil
	}
	ctx, f.steps[i].cancel = context.WithCancel(ctx)
	return WithSay(ctx, func(format string, args ...any) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if i <= f.first {
			f.say(format, args...)
		} else {
			f.steps[i].held = append(f.steps[i].held, fmt.Sprintf(format, args...))
		}
	})
}

// end records the result of step i. After a failure, it cancels the later steps, or all steps if a
// host is unreachable. Then it prints the held messages whose turn has come.
func (f *fanOut) end(i int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if errors.Is(err, ErrUnanswered) {
		f.unanswered, err = err, nil
	}
	f.steps[i].done, f.steps[i].err = true, err
	if f.unreachable == nil && transport.Unreachable(err) {
		f.unreachable = err
	}
	// Cancel the running steps whose results no longer count.
	for k, s := range f.steps {
		running := s.cancel != nil && !s.done
		affected := k > i || f.unreachable != nil
		if err != nil && running && affected {
			s.cancel()
		}
	}
	// Only step f.first prints at once. When it has succeeded, the next step takes that role.
	for f.first+1 < len(f.steps) && f.steps[f.first].done && f.steps[f.first].err == nil {
		f.first++
		for _, message := range f.steps[f.first].held {
			f.say("%s", message)
		}
	}
}

// err returns the error of Each. An unreachable host comes first, then the first failure in the
// order of the stores, then ErrUnanswered.
func (f *fanOut) err() error {
	if f.unreachable != nil {
		return f.unreachable
	}
	for _, s := range f.steps {
		if s.err != nil {
			return s.err
		}
	}
	return f.unanswered
}
