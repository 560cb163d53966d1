package kube

import (
	"context"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// A hold keeps servers stopped for a repair. If it is for the entire cluster (IsEntire), it also
// pauses tidb-operator. Its record, a ConfigMap, has the state before the hold. This file restores
// that state.

// Finish returns the change that ends the hold. It releases all pods that are still held, gives
// spec.paused its old value, and deletes the record last. So an interrupted Finish can be repeated.
func (c *cluster) Finish(deploy.Nodes) deploy.Change {
	r := c.record
	held := c.allNodes().Named(r.Pods...)
	if len(r.Pods) == 0 {
		return deploy.Change{}
	}
	var change deploy.Change
	if r.IsEntire && !r.WasPaused {
		change.Effects = []string{"unpause the operator"}
	}
	change.Effects = append(change.Effects, "let all stopped pods start again, with the original "+
		"number of replicas", "delete the helper pods, and the ConfigMap "+c.recordName())
	change.Do = func(ctx context.Context) error { return c.endHold(ctx, held) }
	return change
}

func (c *cluster) endHold(ctx context.Context, held deploy.Nodes) error {
	if err := c.JoinMembers(ctx); err != nil { // an interrupted resume may have left that
		return err
	}
	r := c.record
	r.Finishing = true
	if err := c.saveRecord(ctx, r); err != nil {
		return err
	}
	wanted := r.serversToRestore(held)
	if err := c.release(ctx, held, wanted); err != nil {
		return err
	}
	// A running tidb-operator makes the missing pods by itself. If it is to stay paused, it must
	// run for a moment now.
	if r.WasPaused {
		if err := c.letOperatorMakePods(ctx, wanted); err != nil {
			return err
		}
		c.console.Say("%s was already paused, and stays paused. To unpause it: %s", c.name,
			c.spell("patch", c.resource, c.name, "--type=merge", "-p", `{"spec":{"paused":false}}`))
	}
	if err := c.setPaused(ctx, r.WasPaused); err != nil {
		return err
	}
	if err := c.handOverNodes(ctx, wanted); err != nil {
		return err
	}
	return c.deleteRecord(ctx)
}

// serversToRestore returns the held servers that must get a pod when the hold ends.
func (r record) serversToRestore(held deploy.Nodes) deploy.Nodes {
	kept := held.Without(held.Named(r.Out...))
	if len(r.Started) == 0 {
		// resume has started nothing. Restore only the pods that existed before the hold, so that a
		// cluster that was down stays down.
		return kept.Named(r.Existed...)
	}
	return kept
}
