package kube

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// This file starts the servers again after a repair, role by role. Up to three things keep them
// stopped:
//   - Our hold keeps Kubernetes from replacing their pods. c.record describes it, and release ends
//     it for some servers.
//   - A hold of the entire cluster (c.record.IsEntire) also pauses tidb-operator, until Finish.
//   - The user may have suspended the cluster, with spec.suspendAction.

// Start returns the change that starts the wanted servers. It also releases the other held pods of
// the same roles, because a StatefulSet cannot skip a number: to run tikv-2, it also makes tikv-1.
// Those pods may be of lost servers. GiveUp has deleted their volumes if the old data could do
// harm.
func (c *cluster) Start(wanted deploy.Nodes) deploy.Change {
	var roles []deploy.Role
	for _, n := range wanted {
		roles = append(roles, n.Role)
	}
	released := c.allNodes().Named(c.record.Pods...).Of(roles...)
	if len(released) == 0 {
		return deploy.Change{}
	}
	change := deploy.Change{Effects: c.describeRelease(released, wanted)}
	// The first start ends the suspension, and PD starts first.
	if c.mustEndSuspension() && slices.Contains(roles, deploy.PD) {
		change.Effects = slices.Insert(change.Effects, 0,
			"end the suspension: spec.suspendAction of "+c.name)
	}
	change.Do = func(ctx context.Context) error {
		// tidb-operator 1 makes a missing StatefulSet of TiKV only when a majority of the specified
		// members of PD is healthy. So here they cannot join last.
		if c.resource != clustersV2 && len(c.withoutSet(wanted.Of(deploy.TiKV))) > 0 {
			if err := c.JoinMembers(ctx); err != nil {
				return err
			}
		}
		// Record the start first, so that the next run knows of it after an interruption.
		if err := c.recordStart(ctx, roles, released, wanted); err != nil {
			return err
		}
		if c.mustEndSuspension() {
			if err := c.patchSpec(ctx, c.wakePatch); err != nil {
				return err
			}
			c.wakePatch = ""
		}
		if err := c.replaceDiscovery(ctx); err != nil {
			return err
		}
		return c.startInOrder(ctx, released, wanted)
	}
	return change
}

// recordStart saves which roles have begun to start, and which servers the repair leaves out.
func (c *cluster) recordStart(ctx context.Context, roles []deploy.Role,
	released, wanted deploy.Nodes) error {
	r := c.record
	r.Started = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Started, roles))))
	// Decide anew for these roles: a server is left out unless it is wanted. The old list may be
	// wrong, because a revival can change which members have the data of PD.
	releasedOrLeftOut := c.allNodes().Named(append(released.IDs(), r.Out...)...)
	r.Out = releasedOrLeftOut.Without(wanted).IDs()
	return c.saveRecord(ctx, r)
}

func (c *cluster) mustEndSuspension() bool {
	isSuspended := c.wakePatch != ""
	return isSuspended && c.record.IsEntire
}

// startInOrder first starts the wanted servers, so that no empty pod can take their nodes. The
// other members of PD wait for JoinMembers.
func (c *cluster) startInOrder(ctx context.Context, released, wanted deploy.Nodes) error {
	// A pod that blocks the wanted ones cannot wait. Their helpers keep it from their nodes.
	later := released.Without(wanted).Where(func(n deploy.Node) bool {
		return !c.blocksAny(n, wanted.Of(n.Role))
	})
	if err := c.startPods(ctx, released.Without(later), wanted); err != nil {
		return err
	}
	if others := later.Without(later.Of(deploy.PD)); len(others) > 0 {
		if err := c.release(ctx, others, nil); err != nil {
			return err
		}
	}
	if tidb := wanted.Of(deploy.TiDB); len(tidb) > 0 {
		return c.awaitSQL(ctx, tidb)
	}
	return nil
}

// startPods ends the hold of the released servers, so that at least the wanted ones get new pods.
// The other held servers stay stopped.
func (c *cluster) startPods(ctx context.Context, released, wanted deploy.Nodes) error {
	c.console.Say("starting %s", listOf(released.IDs()))
	if err := c.release(ctx, released, wanted); err != nil {
		return err
	}
	// Only tidb-operator can make a pod that has no StatefulSet, so this may end the pause.
	if err := c.letOperatorMakePods(ctx, wanted); err != nil {
		return err
	}
	// A running tidb-operator may have made the StatefulSets of the remaining servers, so hold
	// these again. That also renews its pause, if the hold has one.
	if !c.paused {
		if err := c.hold(ctx); err != nil {
			return err
		}
	}
	return c.handOverNodes(ctx, wanted)
}

// Refresh implements deploy.Refresher: a pod that runs needs no helper.
func (c *cluster) Refresh(ctx context.Context) error { return c.readPods(ctx) }

func (c *cluster) CheckStart() error { return nil }

// StopClients has nothing to do: the hold has stopped them.
func (c *cluster) StopClients(deploy.Nodes) deploy.Change { return deploy.Change{} }

// Restart is Start, because no client has run since the hold began.
func (c *cluster) Restart(clients deploy.Nodes) deploy.Change { return c.Start(clients) }
