package kube

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/deploy"
)

// This file starts the servers again after a repair. Start does so for some roles, and Finish for
// the rest.
//
// During the repair, a hold keeps Kubernetes from restarting the servers. Their pods are deleted,
// but our finalizer keeps the names occupied. A server without a pod has a placeholder, a dummy pod
// that is held in the same way. If the entire cluster is held (c.record.Whole), tidb-operator is
// also paused, and the StatefulSets are scaled to 0. c.record describes the hold and the state
// before it, and is stored in a ConfigMap.
//
// So starting a server means to remove the finalizer, and to scale the StatefulSet up. A server
// without a StatefulSet gets its pod from tidb-operator, which must be unpaused for that. In this
// file, "the operator" is always tidb-operator.
//
// Several functions take two lists. all are the servers whose hold ends. wanted are those of them
// that must get a new pod. The others, such as lost servers, may get one too.

func (c *cluster) CheckStart() error { return nil }

// StopClients has nothing to do: the hold has stopped them.
func (c *cluster) StopClients(deploy.Nodes) deploy.Change { return deploy.Change{} }

// Restart is Start, because no client has run since the hold began.
func (c *cluster) Restart(clients deploy.Nodes) deploy.Change { return c.Start(clients) }

// Start returns the change that starts nodes. It also releases the other held pods of the same
// roles, because a StatefulSet cannot skip a number: to run tikv-2, it also makes tikv-1. Those
// pods may be of lost servers. GiveUp has deleted their volumes if the old data could do harm.
func (c *cluster) Start(nodes deploy.Nodes) deploy.Change {
	var started []deploy.Role
	for _, n := range nodes {
		started = append(started, n.Role)
	}
	all := c.allNodes().Named(c.record.Pods...).Of(started...)
	if len(all) == 0 {
		return deploy.Change{}
	}
	change := deploy.Change{Effects: c.describeRelease(all, nodes)}
	// c.wakePatch is the patch that ends the suspension of the cluster; "" if it is not suspended.
	if c.wakePatch != "" && c.record.Whole && slices.Contains(started, deploy.PD) {
		change.Effects = slices.Insert(change.Effects, 0,
			"end the suspension: spec.suspendAction of "+c.name)
	}
	change.Do = func(ctx context.Context) error {
		// Record the start first, so that the next run knows of it after an interruption.
		r := c.record
		r.Started = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Started, started))))
		// r.Out lists the servers that the repair leaves out. For the started roles, these are now
		// all held servers except nodes. The old list may be wrong, because a revival can change
		// which members have the data of PD.
		r.Out = c.allNodes().Named(append(all.IDs(), r.Out...)...).Without(nodes).IDs()
		if err := c.saveRecord(ctx, r); err != nil {
			return err
		}
		if c.wakePatch != "" && r.Whole {
			if err := c.patchSpec(ctx, c.wakePatch); err != nil {
				return err
			}
			c.wakePatch = ""
		}
		// Members of PD that are not among nodes start last, and join the running PD.
		joiners := c.findJoiners(all, nodes)
		if err := c.startPods(ctx, all.Without(joiners), nodes); err != nil {
			return err
		}
		if len(joiners) == 0 {
			return nil
		}
		return c.letJoin(ctx, joiners, nodes.Of(deploy.PD)[0])
	}
	return change
}

// startPods ends the hold of all, and lets the wanted servers get new pods. That may unpause the
// operator. If the operator runs afterwards, startPods renews the hold of the remaining servers,
// which also restores the pause of that hold.
func (c *cluster) startPods(ctx context.Context, released, wanted deploy.Nodes) error {
	c.console.Say("starting %s", listOf(released.IDs()))
	if err := c.release(ctx, released, wanted); err != nil {
		return err
	}
	if err := c.letOperatorMake(ctx, wanted); err != nil {
		return err
	}
	if c.paused {
		return nil
	}
	return c.hold(ctx) // the operator may have made the StatefulSets of the others
}

// Finish returns the change that ends the hold. It releases all pods that are still held, gives
// spec.paused its old value, and deletes the record last. So an interrupted Finish can be repeated.
func (c *cluster) Finish(deploy.Nodes) deploy.Change {
	r := c.record
	all := c.allNodes().Named(r.Pods...)
	if len(r.Pods) == 0 {
		return deploy.Change{}
	}
	var change deploy.Change
	if r.Whole && !r.WasPaused {
		change.Effects = []string{"end the pause of the operator"}
	}
	change.Effects = append(change.Effects, "let go all pods that are still held, with the old "+
		"number of replicas", "delete the helper pods, and the ConfigMap "+c.recordName())
	change.Do = func(ctx context.Context) error {
		r := c.record
		r.Finishing = true
		if err := c.saveRecord(ctx, r); err != nil {
			return err
		}
		// Servers that the repair has left out need no pod. If resume has started nothing, only
		// restore the pods that existed before the hold: a cluster that was down stays down.
		wanted := all.Without(all.Named(r.Out...))
		if len(r.Started) == 0 {
			wanted = wanted.Named(r.Existed...)
		}
		if err := c.release(ctx, all, wanted); err != nil {
			return err
		}
		if r.WasPaused {
			if err := c.letOperatorMake(ctx, wanted); err != nil {
				return err
			}
			c.console.Say("%s was paused before, and stays so. To end that: %s", c.name,
				c.spell("patch", c.resource, c.name, "--type=merge", "-p", `{"spec":{"paused":false}}`))
		}
		if err := c.setPaused(ctx, r.WasPaused); err != nil {
			return err
		}
		return c.deleteRecord(ctx)
	}
	return change
}

// describeRelease returns the effects of release, and of letOperatorMake.
func (c *cluster) describeRelease(released, wanted deploy.Nodes) []string {
	how := []string{"let " + listOf(released.IDs()) + " start"}
	replicas := c.planReplicas(released, wanted)
	for _, set := range slices.Sorted(maps.Keys(replicas)) {
		how = append(how, fmt.Sprintf("scale %s to %d", set, replicas[set]))
	}
	if c.paused && len(c.withoutSet(wanted)) > 0 {
		how = append(how, "interrupt the pause until the operator has made these pods")
	}
	return []string{strings.Join(how, "; ")}
}

// planReplicas returns the new size of each StatefulSet that has to grow. A set gets its size from
// before the hold, or more if a wanted server needs that: tikv-4 needs 5 replicas. If the old size
// was 0, and any server of that role is wanted, the set gets room for all its servers.
func (c *cluster) planReplicas(released, wanted deploy.Nodes) map[string]int {
	replicas := map[string]int{}
	for _, n := range released {
		s := c.serverOf(n.Host)
		needed := c.record.Replicas[s.set]
		growsFromZero := needed == 0 && len(wanted.Of(n.Role)) > 0
		if slices.Contains(wanted, n) || growsFromZero {
			needed = max(needed, s.ordinal+1)
		}
		if set := c.sets[s.set]; set != nil && set.Spec.Replicas < needed {
			replicas[s.set] = max(replicas[s.set], needed)
		}
	}
	return replicas
}

// release ends the hold of all these servers, so that at least the wanted ones get new pods.
func (c *cluster) release(ctx context.Context, released, wanted deploy.Nodes) error {
	if err := cmp.Or(c.readPods(ctx), c.readClaims(ctx), c.readSets(ctx)); err != nil {
		return err
	}
	// Find the pods that block a new one. Our helper pod mounts the volumes of the server. A
	// placeholder, or an old pod with our finalizer, occupies its name.
	var helpers, leftovers, withFinalizer []string
	for _, n := range released {
		if c.isHelper(c.pods[helperPrefix+n.Host]) {
			helpers = append(helpers, helperPrefix+n.Host)
		}
		p, s := c.pods[n.Host], c.serverOf(n.Host)
		if p.hasFinalizer() {
			withFinalizer = append(withFinalizer, n.Host)
		}
		// A deleted pod on a dead node never ends, so it would block its name and its claim for
		// ever. If its claim is deleted too, the user has given it up, and force is allowed.
		isGivenUp := p != nil && p.Deleted != "" && !p.hasEnded() && s.hasData() &&
			!c.claims[s.dataClaim()].hasVolume()
		isUndeletedPlaceholder := p != nil && p.isPlaceholder() && p.Deleted == ""
		if isGivenUp || isUndeletedPlaceholder {
			leftovers = append(leftovers, n.Host)
		}
	}
	if err := c.removeHelpers(ctx, helpers); err != nil {
		return err
	}
	if err := c.deletePods(ctx, leftovers, "--force"); err != nil {
		return err
	}
	if err := c.patchFinalizers(ctx, withFinalizer, removeFinalizer); err != nil {
		return err
	}
	replicas := c.planReplicas(released, wanted)
	for _, set := range slices.Sorted(maps.Keys(replicas)) {
		if err := c.scale(ctx, replicas[set], set); err != nil {
			return err
		}
	}
	return nil
}

// withoutSet returns the servers whose pods only the operator can make. They have no StatefulSet,
// as under operator 2, or after a suspension.
func (c *cluster) withoutSet(nodes deploy.Nodes) deploy.Nodes {
	return nodes.Where(func(n deploy.Node) bool { return c.sets[c.serverOf(n.Host).set] == nil })
}

// letOperatorMake ends the pause if some servers need the operator, and waits for their pods. The
// held pods keep it from starting any other server.
func (c *cluster) letOperatorMake(ctx context.Context, nodes deploy.Nodes) error {
	if len(c.withoutSet(nodes)) == 0 {
		return nil
	}
	if err := c.readPods(ctx); err != nil { // release may have deleted a pod on a dead node
		return err
	}
	// A pod on a dead node is not replaced, so do not wait for that.
	isMade := func(p *pod) bool {
		isReal := p != nil && p.Deleted == "" && !p.isPlaceholder()
		return isReal || c.isOnDeadNode(p)
	}
	lacking := c.withoutSet(nodes).Where(func(n deploy.Node) bool {
		return !isMade(c.pods[n.Host])
	})
	if len(lacking) == 0 {
		return nil
	}
	// Renew the hold before the operator runs. A pod that could not get our finalizer may have
	// disappeared since, and now needs a placeholder.
	if c.paused && !c.record.Finishing {
		if err := c.hold(ctx); err != nil {
			return err
		}
	}
	if err := c.setPaused(ctx, false); err != nil {
		return err
	}
	return c.awaitEach(ctx, lacking.IDs(), "tidb-operator to make %s", isMade)
}
