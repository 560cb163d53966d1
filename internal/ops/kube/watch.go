package kube

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

const (
	pollEvery = 400 * time.Millisecond
	// patience bounds a wait for Kubernetes. It takes six minutes to move a volume off a dead node.
	patience = 10 * time.Minute
	// A wait says what it lacks after explainAfter, and then repeatedly.
	explainAfter, explainEvery = 5 * time.Second, 30 * time.Second
)

// podWatch lets all waits of a run share their calls of kubectl.
type podWatch struct {
	mu sync.Mutex
	// pods is the answer to a call that began at asked.
	pods  map[string]*pod
	asked time.Time
}

// list returns the pods from a call of kubectl that began after list was called. So the caller sees
// its own earlier changes. Callers that wait at the same time share one call.
func (w *podWatch) list(ctx context.Context, k kubectl) (map[string]*pod, error) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.asked.After(now) {
		return w.pods, nil
	}
	if err := progress.Sleep(ctx, pollEvery-time.Since(w.asked)); err != nil {
		return nil, err
	}
	asked := time.Now()
	pods, err := get[pod](ctx, k, "pods")
	if err != nil {
		return nil, err
	}
	w.pods, w.asked = byName(pods), asked
	return w.pods, nil
}

// await lists the pods and calls step, again and again, until step returns "" or an error. Any
// other result names the thing to wait for, such as "a leader of PD", and appears in messages.
// await fails when patience has passed.
func (c *cluster) await(ctx context.Context,
	step func(pods map[string]*pod) (lacking string, _ error)) error {
	began, due := time.Now(), explainAfter
	for {
		pods, err := c.watch.list(ctx, c.kubectl)
		if err != nil {
			return err
		}
		lacking, err := step(pods)
		switch waited := time.Since(began); {
		case err != nil || lacking == "":
			return err
		case waited > patience:
			return &errs.Error{Class: errs.ErrIO, Op: "wait for " + lacking,
				Reason: "it has not happened within " + patience.String(),
				Advice: hint.Words("fix the cause, and run the same command again. To see why: " +
					c.spell("get", "events"))}
		case waited > due && due == explainAfter:
			c.console.Say("waiting for %s", lacking)
			due = explainEvery
		case waited > due:
			c.console.Say("still waiting for %s", lacking)
			due += explainEvery
		}
	}
}

// awaitEach waits until done is true for each named pod. done gets nil for a pod that does not
// exist. format describes the wait; its %s gets the names of the pods that are not done.
func (c *cluster) awaitEach(ctx context.Context, names []string, format string,
	done func(*pod) bool) error {
	return c.await(ctx, func(pods map[string]*pod) (string, error) {
		left := slices.DeleteFunc(slices.Clone(names),
			func(name string) bool { return done(pods[name]) })
		if len(left) == 0 {
			return "", nil
		}
		return fmt.Sprintf(format, listOf(left)), nil
	})
}

// spellPodDeletion returns the command with which people delete pods. It does not wait: if a
// StatefulSet replaces a pod just before kubectl begins to watch it, kubectl never returns.
func (c *cluster) spellPodDeletion(names []string, flags ...string) string {
	return c.spell(slices.Concat([]string{"delete", "pod", "--wait=false"}, flags, names)...)
}

// deletePods begins to delete pods, and does not wait for their end.
func (c *cluster) deletePods(ctx context.Context, names []string, flags ...string) error {
	if len(names) == 0 {
		return nil
	}
	return c.run(ctx, slices.Concat([]string{"delete", "pods"}, names, flags,
		[]string{"--ignore-not-found", "--wait=false"})...)
}
