package fsys

import "sync"

// Then queues a step. InOrder runs the step after those of all earlier items.
type Then func(step func() error)

const (
	maxItems = 64  // of one worker
	maxSteps = 512 // that a worker hands over at once
)

// InOrder calls work for the items 0 to n-1, on several threads. work must change no shared state
// itself. It wraps each such change in a function, a step, and passes that to then. The steps run
// in the caller's goroutine, in the same order as with one thread. So the result and the error do
// not depend on the number of threads.
//
// For example, work decodes file i in parallel, and its step appends the result to a list.
//
// No step runs after the first error of an item or a step. A worker that is far ahead waits.
func InOrder(threads, n int, work func(i int, then Then) error) error {
	if threads <= 1 || n <= 1 {
		return workSerially(n, work)
	}
	var workers sync.WaitGroup
	defer workers.Wait()
	ended := make(chan struct{})
	defer close(ended)
	// Each worker takes size consecutive items. running has the channels of the workers, in the
	// order of their items. Each round fills the free threads, and runs all steps of the oldest
	// worker.
	size := min(max(1, n/threads/4), maxItems)
	var running []chan []func() error
	next := 0 // the first item without a worker
	for next < n || len(running) > 0 {
		for ; next < n && len(running) < threads; next += size {
			out, from := make(chan []func() error, 1), next
			workers.Go(func() { workAhead(from, min(from+size, n), work, out, ended) })
			running = append(running, out)
		}
		oldest := running[0]
		running = running[1:]
		for steps := range oldest {
			for _, step := range steps {
				if err := step(); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// workSerially is InOrder with one thread: each step runs as soon as work passes it.
func workSerially(n int, work func(int, Then) error) error {
	var stepErr error
	runStep := func(step func() error) {
		if stepErr == nil {
			stepErr = step()
		}
	}
	for i := range n {
		workErr := work(i, runStep)
		if stepErr != nil {
			return stepErr
		}
		if workErr != nil {
			return workErr
		}
	}
	return nil
}

// workAhead calls work for the items in [from, to), and sends their steps to out in batches. It
// adds a last step that returns the error of work, or repeats its panic. InOrder closes ended when
// it takes no more steps.
func workAhead(from, to int, work func(int, Then) error, out chan<- []func() error,
	ended <-chan struct{}) {
	defer close(out)
	var steps []func() error
	wanted := true
	send := func() {
		select {
		case out <- steps:
		case <-ended:
			wanted = false
		}
		steps = nil
	}
	then := func(step func() error) {
		if steps = append(steps, step); len(steps) == maxSteps {
			send()
		}
	}
	err := Catch(func() error {
		for i := from; i < to && wanted; i++ {
			if err := work(i, then); err != nil {
				return err
			}
		}
		return nil
	})
	steps = append(steps, func() error {
		if p, ok := err.(*Panic); ok {
			panic(p)
		}
		return err
	})
	send()
}

// Do queues a step that cannot fail.
func (then Then) Do(step func()) {
	then(func() error {
		step()
		return nil
	})
}
