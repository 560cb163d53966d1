package kube

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
)

// Members of PD with new volumes must join one at a time. If two add themselves at once, each ends
// because the other has not started, and PD has lost its majority again.

// joinPatience is how long resume waits for one member. It may need a new node or volume.
const joinPatience = 2 * time.Minute

// findJoiners returns the members of PD that must join one at a time. all are the servers whose
// hold ends now. wanted are those of them that have the data, and start first. The joiners are the
// other members, with the one exception below.
func (c *cluster) findJoiners(all, wanted deploy.Nodes) deploy.Nodes {
	return all.Of(deploy.PD).Without(wanted).Where(func(n deploy.Node) bool {
		// A placeholder is our dummy pod, which occupies the name of a server. If pd-0 is one, the
		// StatefulSet does not make pd-1. So if pd-1 is wanted, pd-0 cannot wait for its turn, and
		// starts with pd-1. Its start script waits a random time, as in a new cluster.
		p, ordinal := c.pods[n.Host], c.serverOf(n.Host).ordinal
		isLater := func(w deploy.Node) bool { return c.serverOf(w.Host).ordinal > ordinal }
		return p == nil || !p.isPlaceholder() || !slices.ContainsFunc(wanted.Of(deploy.PD), isLater)
	})
}

// letJoin starts the joiners one after the other, and waits until PD lists each. It asks running, a
// member that has started before them. A member that does not join in time causes only a warning.
func (c *cluster) letJoin(ctx context.Context, joiners deploy.Nodes, running deploy.Node) error {
	way, err := c.ReachPD(ctx, running.Advertised)
	if err != nil {
		return err
	}
	pd, err := api.New(nil, way) // it has no files
	if err != nil {
		return err
	}
	for _, n := range joiners {
		// Wait only for a leader (limit 0). If PD lists the member although it does not run, that
		// is its old entry, which keeps a new volume from joining. LeftToDo says how to remove it.
		isListed, err := c.awaitMember(ctx, pd, n, 0)
		if err != nil {
			return err
		}
		if isListed && !slices.Contains(c.State().Running, n) {
			c.staleMembers = append(c.staleMembers, n)
		}
		// A StatefulSet that has met the placeholder may wait minutes before it tries to make the
		// pod again. So scale it down to just below this pod. startPods scales it up, and it then
		// tries at once.
		s, p := c.serverOf(n.Host), c.pods[n.Host]
		if c.sets[s.set] != nil && p != nil && p.isPlaceholder() {
			if err := c.scale(ctx, s.ordinal, s.set); err != nil {
				return err
			}
		}
		if err := c.startPods(ctx, deploy.Nodes{n}, deploy.Nodes{n}); err != nil {
			return err
		}
		if isListed, err = c.awaitMember(ctx, pd, n, joinPatience); err != nil {
			return err
		}
		if !isListed {
			c.console.Warn("%s has not joined PD yet. resume goes on without it", n.Host)
		}
	}
	return nil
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
