package kube

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
)

// Members of PD with new volumes must join one at a time. If two add themselves at once, each exits
// because the other has not started, and PD has lost its majority again.

// joinPatience is how long resume waits for one member.
const joinPatience = 2 * time.Minute

// JoinMembers starts the members of PD that resume has left out, and that have no new pod yet.
func (c *cluster) JoinMembers(ctx context.Context) error {
	if !slices.Contains(c.record.Started, deploy.PD) {
		return nil
	}
	if err := c.readPods(ctx); err != nil {
		return err
	}
	members := c.allNodes().Of(deploy.PD)
	out := members.Named(c.record.Out...)
	joiners := out.Without(c.unjoined).Where(func(n deploy.Node) bool {
		return !c.hasUndeletedPod(n.Host)
	})
	if len(joiners) == 0 || len(out) == len(members) {
		return nil
	}
	return c.letJoin(ctx, joiners, members.Without(out)[0])
}

// replaceDiscovery deletes a pod of the discovery service on a dead node, which Kubernetes would do
// only after five minutes. That service has no data, and tells new members whom to join.
func (c *cluster) replaceDiscovery(ctx context.Context) error {
	var dead []string
	for name, p := range c.pods {
		if strings.HasPrefix(name, c.name+"-discovery-") && p.Deleted == "" && c.isOnDeadNode(p) &&
			p.Labels["app.kubernetes.io/component"] == "discovery" {
			dead = append(dead, name)
		}
	}
	return c.deletePods(ctx, dead)
}

// blocksAny tells whether the hold of a server keeps one of the others from getting a pod. While
// pd-0 is a placeholder, the StatefulSet does not make pd-1.
func (c *cluster) blocksAny(member deploy.Node, others deploy.Nodes) bool {
	ordinal := c.serverOf(member.Host).ordinal
	comesLater := func(other deploy.Node) bool { return c.serverOf(other.Host).ordinal > ordinal }
	return c.pods[member.Host].isPlaceholder() && slices.ContainsFunc(others, comesLater)
}

// letJoin starts the joiners one after the other. It reaches PD through a member that runs already.
func (c *cluster) letJoin(ctx context.Context, joiners deploy.Nodes, running deploy.Node) error {
	options, err := c.ReachPD(ctx, running.Advertised)
	if err != nil {
		return err
	}
	pd, err := pdclient.New(nil, options) // no file system: the options name no certificate files
	if err != nil {
		return err
	}
	for _, joiner := range joiners {
		if err := c.noteIfStale(ctx, pd, joiner); err != nil {
			return err
		}
		if err := c.startJoiner(ctx, joiner); err != nil {
			return err
		}
		joined, err := c.awaitMember(ctx, pd, joiner, joinPatience)
		if err != nil {
			return err
		}
		if !joined || slices.Contains(c.staleMembers, joiner) {
			c.unjoined = append(c.unjoined, joiner)
		}
	}
	return nil
}

// noteIfStale notes a joiner that PD lists although it does not run. That old entry keeps a new
// volume from joining. LeftToDo later tells the user how to remove the entry.
func (c *cluster) noteIfStale(ctx context.Context, pd *pdclient.Client, joiner deploy.Node) error {
	const takeFirstAnswer = 0 // wait for a leader, but not for the joiner
	isListed, err := c.awaitMember(ctx, pd, joiner, takeFirstAnswer)
	if err != nil {
		return err
	}
	if isListed && !slices.Contains(c.State().Running, joiner) {
		c.staleMembers = append(c.staleMembers, joiner)
	}
	return nil
}

// startJoiner ends the hold of one member, and lets it get a new pod.
func (c *cluster) startJoiner(ctx context.Context, joiner deploy.Node) error {
	// A StatefulSet that has met the placeholder may wait minutes before it tries to make the pod
	// again. So scale it down to just below this pod. startPods scales it up, and it then tries at
	// once.
	s := c.serverOf(joiner.Host)
	if c.sets[s.set] != nil && c.pods[joiner.Host].isPlaceholder() {
		if err := c.scale(ctx, s.ordinal, s.set); err != nil {
			return err
		}
	}
	released, wanted := deploy.Nodes{joiner}, deploy.Nodes{joiner}
	return c.startPods(ctx, released, wanted)
}

// awaitMember waits until PD has a leader, and then until PD lists n as a member. The second wait
// ends without an error when limit has passed, or if n gets no node. isListed is PD's last answer.
func (c *cluster) awaitMember(ctx context.Context, pd *pdclient.Client, n deploy.Node,
	limit time.Duration) (isListed bool, err error) {
	began := time.Now()
	err = c.await(ctx, func(pods map[string]*pod) (string, error) {
		c.pods = pods
		p := pods[n.Host]
		// The scheduler also refuses a pod for the moment in which its volume is made.
		hasNoNode := c.isOnDeadNode(p) || p.findRefusal() != "" &&
			time.Since(began) > shortNodePatience
		names, err := pd.MemberNames(ctx)
		isListed = slices.Contains(names, n.Name)
		switch {
		case err != nil: // keep waiting, unless the run is interrupted
			return "PD (" + errs.Reason(err) + ")", errs.Interrupted(ctx)
		case names == nil:
			return "a leader of PD", nil
		case !isListed && !hasNoNode && time.Since(began) < limit:
			return n.Host + " to join PD", nil
		}
		return "", nil
	})
	return isListed, err
}
