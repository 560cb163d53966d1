package fsys_test

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// The steps and the error are those of one thread, wherever an item or a step fails.
func TestInOrder(t *testing.T) {
	const n, never = 300, -1
	run := func(threads, badItem, badStep int) (done []int, err error) {
		err = fsys.InOrder(threads, n, func(i int, then fsys.Then) error {
			for range i % 7 * 100 {
				then.Do(func() { done = append(done, i) })
			}
			if badStep != never && i >= badStep {
				then(func() error { return fmt.Errorf("step %d", i) })
			}
			if badItem != never && i >= badItem {
				return fmt.Errorf("item %d", i)
			}
			return nil
		})
		return done, err
	}
	for _, c := range []struct {
		item, step, last int
		want             string
	}{{never, never, n - 1, "<nil>"}, {100, never, 100, "item 100"}, {100, 99, 99, "step 99"},
		{1, 1, 1, "step 1"}, {n - 1, never, n - 1, "item 299"}} {
		var want []int
		for i := range c.last + 1 {
			want = append(want, slices.Repeat([]int{i}, i%7*100)...)
		}
		for _, threads := range []int{0, 1, 2, 32} {
			got, err := run(threads, c.item, c.step)
			if !slices.Equal(got, want) || fmt.Sprint(err) != c.want {
				t.Errorf("%+v, %d threads: %d steps of %d, %v", c, threads, len(got), len(want),
					err)
			}
		}
	}
}

// Steps that wait take memory, so their number does not grow with the size of an item.
func TestInOrderIsBounded(t *testing.T) {
	const threads = 4
	var waiting atomic.Int64
	most := int64(0)
	err := fsys.InOrder(threads, 8, func(_ int, then fsys.Then) error {
		for range 50_000 {
			waiting.Add(1)
			then.Do(func() { most = max(most, waiting.Add(-1)) })
		}
		return nil
	})
	if err != nil || most > threads*2000 {
		t.Errorf("%d steps have waited: %v", most, err)
	}
}

func TestInOrderPanics(t *testing.T) {
	err := fsys.Catch(func() error {
		_ = fsys.InOrder(2, 100, func(int, fsys.Then) error { panic("of a worker") })
		return nil
	})
	if p, ok := errors.AsType[*fsys.Panic](err); !ok || p.Cause != "of a worker" {
		t.Errorf("got %v", err)
	}
}
