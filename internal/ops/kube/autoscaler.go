package kube

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// An autoscaler removes a node on which only terminating pods are left, and its local disks vanish
// with it. So the helper of a server takes over its node before the server stops, and stays until
// the server has a new pod.

// keepNode are the annotations with which a pod forbids an autoscaler to remove its node.
var keepNode = map[string]string{
	"cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
	"karpenter.sh/do-not-disrupt":                    "true",
	"karpenter.sh/do-not-evict":                      "true", // before Karpenter 0.32
}

// These bound the wait for a new pod, and for its node. A helper can be in its way, as in a full
// quota.
const creationPatience, handOverPatience = time.Minute, 15 * time.Second

// protectNodes gives a helper to each running server with data that the hold is about to stop.
// The helpers need not run yet: they are bound to their nodes from the start.
func (c *cluster) protectNodes(ctx context.Context) error {
	for _, n := range c.heldBy(c.record).Of(deploy.TiKV, deploy.PD).Among(c.State().Running) {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		if err := c.makeHelper(ctx, c.serverOf(n.Host)); err != nil {
			c.console.Warn("until %s has stopped, no helper can keep an autoscaler from its node: %s",
				n.Host, errs.Reason(err))
		}
	}
	return nil
}

// handOverNodes removes the helpers of released servers, when these have their nodes back. It fails
// if the scheduler refuses one of them.
func (c *cluster) handOverNodes(ctx context.Context, nodes deploy.Nodes) error {
	nodeOf := map[string]string{}
	for _, n := range nodes {
		if helper := c.pods[helperPrefix+n.Host]; c.isHelper(helper) {
			nodeOf[n.Host] = helper.Spec.NodeName
		}
	}
	if len(nodeOf) == 0 {
		return nil
	}
	began := time.Now()
	err := c.awaitEach(ctx, slices.Sorted(maps.Keys(nodeOf)), "a node for %s", func(p *pod) bool {
		// Only one pod can have such a volume, so the helper is in the way.
		needsItsVolume := strings.Contains(p.findRefusal(), "ReadWriteOncePod")
		isRefused := p.findRefusal() != "" && time.Since(began) > handOverPatience
		return p.isScheduled() || needsItsVolume || isRefused ||
			time.Since(began) > creationPatience
	})
	if err != nil {
		return err
	}
	if err := c.removeHelpers(ctx, c.helpersOf(nodes)); err != nil {
		return err
	}
	return c.awaitNodes(ctx, nodeOf)
}

// helpersOf returns the names of the helpers that some servers have.
func (c *cluster) helpersOf(nodes deploy.Nodes) (names []string) {
	for _, n := range nodes {
		if name := helperPrefix + n.Host; c.isHelper(c.pods[name]) {
			names = append(names, name)
		}
	}
	return names
}
