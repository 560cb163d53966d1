package kube

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// This file takes servers out of a hold. The pod of a held server is deleted, but our finalizer
// keeps its name occupied. A server without a pod has a placeholder, a dummy pod that is held in
// the same way. A hold of the entire cluster also pauses tidb-operator ("the operator"), and scales
// the StatefulSets to 0.
//
// So release scales the StatefulSet up, and removes the finalizer. A server without a StatefulSet
// also needs letOperatorMakePods.
//
// The released servers are those whose hold ends. The wanted servers are those of them that must
// get a new pod. The others, such as lost servers, may get one too.

// release ends the hold of the released servers, so that at least the wanted ones get new pods.
// These keep their helpers until handOverNodes.
func (c *cluster) release(ctx context.Context, released, wanted deploy.Nodes) error {
	if err := c.readPods(ctx); err != nil {
		return err
	}
	if err := c.readClaims(ctx); err != nil {
		return err
	}
	if err := c.readSets(ctx); err != nil {
		return err
	}
	// A pod would keep a deleted claim from vanishing, and its server from getting a new one.
	surviving := wanted.Where(func(n deploy.Node) bool {
		s := c.serverOf(n.Host)
		return !s.hasData() || c.claims[s.dataClaim()].hasVolume()
	})
	// These pods keep servers from getting new ones. The leftovers occupy the names until they are
	// deleted by force, and the others until our finalizer is removed.
	var leftovers, withFinalizer, survivors []string
	for _, n := range released {
		p := c.pods[n.Host]
		if p.hasFinalizer() && !p.isPlaceholder() && slices.Contains(surviving, n) {
			survivors = append(survivors, n.Host)
		} else if p.hasFinalizer() {
			withFinalizer = append(withFinalizer, n.Host)
		}
		if c.isStuckAndGivenUp(p, c.serverOf(n.Host)) || p.isPlaceholder() && p.Deleted == "" {
			leftovers = append(leftovers, n.Host)
		}
	}
	if err := c.removeHelpers(ctx, c.helpersOf(released.Without(surviving))); err != nil {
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
	// Kubernetes counts a StatefulSet without replicas and pods as upgraded. All pods would then
	// get an image or a configuration that its partition has held back. So these pods go last.
	return c.patchFinalizers(ctx, survivors, removeFinalizer)
}

// isStuckAndGivenUp tells whether the pod of a server may be deleted by force. A deleted pod on a
// dead node never ends, so it would block its name and its volume claim for ever. If the claim is
// deleted too, the user has given the server up.
func (c *cluster) isStuckAndGivenUp(p *pod, s *server) bool {
	isTerminating := p != nil && p.Deleted != "" && !p.hasEnded()
	return isTerminating && s.hasData() && !c.claims[s.dataClaim()].hasVolume()
}

// describeRelease returns the effects of release, and of letOperatorMakePods.
func (c *cluster) describeRelease(released, wanted deploy.Nodes) []string {
	how := []string{"let " + listOf(released.IDs()) + " start"}
	replicas := c.planReplicas(released, wanted)
	for _, set := range slices.Sorted(maps.Keys(replicas)) {
		how = append(how, fmt.Sprintf("scale %s to %d", set, replicas[set]))
	}
	if c.paused && len(c.withoutSet(wanted)) > 0 {
		how = append(how, "unpause the operator until it has created these pods")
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

// withoutSet returns the servers whose pods only the operator can make. They have no StatefulSet,
// as under tidb-operator v2, or after a suspension.
func (c *cluster) withoutSet(nodes deploy.Nodes) deploy.Nodes {
	return nodes.Where(func(n deploy.Node) bool { return c.sets[c.serverOf(n.Host).set] == nil })
}

// letOperatorMakePods ends the pause if some servers need the operator, and waits for their pods.
// The held pods keep it from starting any other server.
func (c *cluster) letOperatorMakePods(ctx context.Context, nodes deploy.Nodes) error {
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
	return c.awaitEach(ctx, lacking.IDs(), "tidb-operator to create %s", isMade)
}
