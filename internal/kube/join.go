package kube

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
)

// Members of PD with new volumes must join one at a time. If two add themselves at once, each exits
// because the other has not started, and PD has lost its majority again.

// joinPatience is how long resume waits for one member. It may need a new node or volume.
const joinPatience = 2 * time.Minute

// findJoiners returns the released members of PD that must join one at a time. The members withData
// are not among them: they start first, and form the PD that the others join.
func (c *cluster) findJoiners(released, withData deploy.Nodes) deploy.Nodes {
	return released.Of(deploy.PD).Without(withData).Where(func(n deploy.Node) bool {
		// A member that blocks those with data cannot wait for its turn, and starts with them. Its
		// start script waits a random time, as in a new cluster.
		return !c.blocksAny(n, withData.Of(deploy.PD))
	})
}

// blocksAny tells whether the hold of a member keeps one of the others from getting a pod. While
// pd-0 is a placeholder, the StatefulSet does not make pd-1.
func (c *cluster) blocksAny(member deploy.Node, others deploy.Nodes) bool {
	ordinal := c.serverOf(member.Host).ordinal
	comesLater := func(other deploy.Node) bool { return c.serverOf(other.Host).ordinal > ordinal }
	return c.hasPlaceholder(member) && slices.ContainsFunc(others, comesLater)
}

// hasPlaceholder tells whether our dummy pod occupies the name of a server.
func (c *cluster) hasPlaceholder(n deploy.Node) bool {
	p := c.pods[n.Host]
	return p != nil && p.isPlaceholder()
}

// letJoin starts the joiners one after the other. It reaches PD through a member that runs already.
func (c *cluster) letJoin(ctx context.Context, joiners deploy.Nodes, running deploy.Node) error {
	options, err := c.ReachPD(ctx, running.Advertised)
	if err != nil {
		return err
	}
	pd, err := api.New(nil, options) // no file system: the options name no certificate files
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
		if !joined {
			c.unjoined = append(c.unjoined, joiner)
			c.console.Warn("%s has not joined PD yet. resume goes on without it", joiner.Host)
		}
	}
	return nil
}

// noteIfStale notes a joiner that PD lists although it does not run. That old entry keeps a new
// volume from joining. LeftToDo later tells the user how to remove the entry.
func (c *cluster) noteIfStale(ctx context.Context, pd *api.Client, joiner deploy.Node) error {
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
	if c.sets[s.set] != nil && c.hasPlaceholder(joiner) {
		if err := c.scale(ctx, s.ordinal, s.set); err != nil {
			return err
		}
	}
	released, wanted := deploy.Nodes{joiner}, deploy.Nodes{joiner}
	return c.startPods(ctx, released, wanted)
}

// awaitMember waits until PD has a leader, and then until PD lists n as a member. The second wait
// ends without an error when limit has passed since the call. isListed is PD's last answer.
func (c *cluster) awaitMember(ctx context.Context, pd *api.Client, n deploy.Node,
	limit time.Duration) (isListed bool, err error) {
	began := time.Now()
	err = c.await(ctx, func(map[string]*pod) (string, error) {
		names, err := pd.MemberNames(ctx)
		isListed = slices.Contains(names, n.Name)
		switch {
		case err != nil: // keep waiting, unless the run is interrupted
			return "PD (" + base.Reason(err) + ")", base.Interrupted(ctx)
		case names == nil:
			return "a leader of PD", nil
		case !isListed && time.Since(began) < limit:
			return n.Host + " to join PD", nil
		}
		return "", nil
	})
	return isListed, err
}
