package kube

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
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

// handOverPatience bounds the wait for new pods. A helper can be in their way, as in a full quota.
const handOverPatience = 15 * time.Second

// protectNodes gives a helper to each running server with data that the hold is about to stop.
// The helpers need not run yet: they are bound to their nodes from the start.
func (c *cluster) protectNodes(ctx context.Context) error {
	for _, n := range c.heldBy(c.record).Of(deploy.TiKV, deploy.PD).Among(c.State().Running) {
		if err := base.Interrupted(ctx); err != nil {
			return err
		}
		if err := c.makeHelper(ctx, c.serverOf(n.Host)); err != nil {
			c.console.Warn("until %s has stopped, no helper can keep an autoscaler from its node: %s",
				n.Host, base.Reason(err))
		}
	}
	return nil
}

// handOverNodes removes the helpers of released servers, when the scheduler has judged their pods.
func (c *cluster) handOverNodes(ctx context.Context, nodes deploy.Nodes) error {
	helped := nodes.Where(func(n deploy.Node) bool {
		return c.isHelper(c.pods[helperPrefix+n.Host])
	})
	if len(helped) == 0 {
		return nil
	}
	began := time.Now()
	err := c.awaitEach(ctx, helped.IDs(), "a node for %s", func(p *pod) bool {
		isJudged := p != nil && p.Deleted == "" &&
			(p.Spec.NodeName != "" || p.Status.Conditions.find("PodScheduled").Status != "")
		return isJudged || time.Since(began) > handOverPatience
	})
	if err != nil {
		return err
	}
	return c.removeHelpers(ctx, c.helpersOf(helped))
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
