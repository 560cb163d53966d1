package repair

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

type sayKey struct{}

// WithSay returns a context whose stores give their messages for the operator to say.
func WithSay(ctx context.Context, say func(format string, args ...any)) context.Context {
	return context.WithValue(ctx, sayKey{}, say)
}

// SayOf returns the function of WithSay, or one that does nothing.
func SayOf(ctx context.Context) func(format string, args ...any) {
	if say, _ := ctx.Value(sayKey{}).(func(string, ...any)); say != nil {
		return say
	}
	return func(string, ...any) {}
}

// inTurn is the limit of each for a short step whose order matters.
const inTurn = 1

// memoryPerStore is what a long step needs at least for the buffers of one store.
const memoryPerStore = 64 << 20

// atOnce returns the limit of each for a long step: how many stores of a host fit into its threads
// and its memory. A memory of 0 has no limit.
func atOnce(threads int, memory int64) int {
	if memory > 0 {
		threads = min(threads, int(memory/memoryPerStore))
	}
	return max(threads, 1)
}

// each runs one step in all places: on all hosts at once, and in at most perHost places of a host
// at a time, in their order. Messages and error are those of a run in that order: a failure cancels
// the later places, and their messages are dropped.
func each[P Place](ctx context.Context, places []P, perHost int,
	step func(ctx context.Context, i int, p P) error) error {
	f := &fanOut{say: SayOf(ctx), steps: make([]fanStep, len(places))}
	queues := map[string]chan int{}
	for i, p := range places {
		if queues[p.Host()] == nil {
			queues[p.Host()] = make(chan int, len(places))
		}
		queues[p.Host()] <- i
	}
	workers, _ := base.NewGroup(ctx)
	for _, queue := range queues {
		close(queue)
		for range min(max(perHost, 1), len(queue)) {
			workers.Go(func() error {
				for i := range queue {
					if ctx := f.begin(ctx, i); ctx != nil {
						f.end(i, base.InStore(places[i].Dir(), step(ctx, i, places[i])))
					}
				}
				return nil
			})
		}
	}
	_ = workers.Wait() // the errors are in f
	return f.err()
}

// fanOut is the state of one call of each.
type fanOut struct {
	say   func(string, ...any)
	mu    sync.Mutex
	steps []fanStep
	first int   // the step whose messages are said at once
	cut   error // of a host that does not answer; it ends all steps
}

type fanStep struct {
	// cancel is called only after a failure: a store uses the context of a call until Close.
	cancel context.CancelFunc
	held   []string // messages
	done   bool
	err    error
}

// begin returns the context of a step; nil if the step must not begin.
func (f *fanOut) begin(ctx context.Context, i int) context.Context {
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := func(s fanStep) bool { return s.err != nil }
	if f.cut != nil || slices.ContainsFunc(f.steps[:i], failed) {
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

func (f *fanOut) end(i int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.steps[i].done, f.steps[i].err = true, err
	if f.cut == nil && remote.Unreachable(err) {
		f.cut = err
	}
	for k, s := range f.steps {
		if err != nil && (k > i || f.cut != nil) && s.cancel != nil && !s.done {
			s.cancel()
		}
	}
	for f.first+1 < len(f.steps) && f.steps[f.first].done && f.steps[f.first].err == nil {
		f.first++
		for _, message := range f.steps[f.first].held {
			f.say("%s", message)
		}
	}
}

func (f *fanOut) err() error {
	for _, s := range f.steps {
		if f.cut == nil && s.err != nil {
			return s.err
		}
	}
	return f.cut
}
