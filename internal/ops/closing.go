package ops

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Rebuilder is a deployment that replaces a lost node only if the operator tells it to: tiup.
type Rebuilder interface {
	// Rebuild writes a topology file, and returns the scale-in and the scale-out of the nodes with
	// these ids. Both include the servers on deadHosts that are no Nodes, such as Grafana. out is
	// zero if no node needs a replacement.
	Rebuild(fs fsys.FS, ids, deadHosts []string) (in, out restart.Step, err error)
	// Lists tells whether the topology has a server of any role with this id.
	Lists(fs fsys.FS, id string) bool
}

// WithScaleOut adds the step that replaces the nodes which one of the steps forgets.
func (c *Cluster) WithScaleOut(ctx context.Context, steps []restart.Step) []restart.Step {
	d, rebuilds := c.Deployment.(Rebuilder)
	i := slices.IndexFunc(steps, func(s restart.Step) bool { return s.Kind == restart.KindForget })
	if !rebuilds || i < 0 {
		return steps
	}
	lost := c.Nodes.Named(steps[i].Nodes...)
	in, out, err := d.Rebuild(c.env.FS, lost.IDs(), c.findDeadHosts(ctx, lost))
	if err != nil {
		steps[i].Warnings = append(steps[i].Warnings, "first copy these nodes from "+c.Source+
			" into a file for the scale-out. resume could not write one: "+errs.Reason(err))
		return steps
	}
	steps[i] = in
	if out.Kind != "" {
		steps = append(steps, out)
	}
	return steps
}

// findDeadHosts returns the silent hosts that have only lost nodes. A host that answers has only
// lost a disk, and keeps its other servers.
func (c *Cluster) findDeadHosts(ctx context.Context, lost deploy.Nodes) (hosts []string) {
	lost = lost.Where(func(n deploy.Node) bool {
		return len(c.Nodes.Named(n.Host).Without(lost)) == 0
	})
	c.look(ctx, lost.Where(func(n deploy.Node) bool {
		return !slices.ContainsFunc(c.Nodes.Named(n.Host), c.wasTried)
	}), listDir)
	for _, n := range lost {
		if c.Sight(n).State() == nodestate.Silent {
			hosts = append(hosts, n.Host)
		}
	}
	return hosts
}

// AskPD implements closing.Deployment. It asks no member that is left out: a lost one that has
// returned has the old state.
func (c *Cluster) AskPD(ctx context.Context) (_ *pdstate.ClusterState, err error) {
	err = errors.New("no member is left")
	for _, member := range c.Remaining(deploy.PD) {
		if c.Sight(member).State().IsGone() {
			continue
		}
		live, askErr := deploy.AskRunningPD(ctx, c.env.FS, c.Deployment, member)
		if err = askErr; err == nil {
			return &live.ClusterState, nil
		}
	}
	return nil, err
}

// FindUnreplaced implements closing.Deployment. A new node may have the id of a lost one, and the
// step would delete its data. So a node counts only if PD shows that its host has no new server.
func (c *Cluster) FindUnreplaced(ids []string, pd *pdstate.ClusterState) restart.Step {
	listed := c.Nodes.Where(func(n deploy.Node) bool { return slices.Contains(ids, n.ID()) })
	renewed := listed.Where(func(n deploy.Node) bool { return c.isRenewed(n, pd) })
	old := listed.Where(func(n deploy.Node) bool { return len(renewed.Named(n.Host)) == 0 })
	if len(old.Of(deploy.TiKV, deploy.PD)) == 0 {
		return restart.Step{}
	}
	// Servers such as Grafana are no Nodes. They leave together with the nodes of their host.
	for _, id := range ids {
		host, port, _ := net.SplitHostPort(id)
		isBeside := len(old.Named(host)) > 0 && len(c.Nodes.Named(id)) == 0
		if d, ok := c.Deployment.(Rebuilder); ok && isBeside && d.Lists(c.env.FS, id) {
			number, _ := strconv.Atoi(port)
			old = append(old, deploy.Node{Host: host, Port: number})
		}
	}
	step := c.Replace(old)
	step.Kind, step.Nodes = restart.KindForget, old.IDs()
	return step
}

// isRenewed tells whether a store or a member with the id of a lost one is a part of the cluster,
// or is about to join it.
func (c *Cluster) isRenewed(n deploy.Node, pd *pdstate.ClusterState) bool {
	state := c.Sight(n).State()
	hasNewVolume := c.Capabilities().ReplacesVolumes && state == nodestate.Empty
	if n.New || hasNewVolume {
		return true
	}
	if n.Role == deploy.PD { // a PD that has kept its majority still lists a lost member
		return !state.IsGone() && slices.ContainsFunc(pd.EtcdMembers,
			func(m pdstate.EtcdMember) bool { return m.Name == n.Name })
	}
	return len(deploy.Nodes{n}.CurrentStores(pd.Stores)) > 0
}

// NameExcluded returns the value of --without for the closing steps. It omits the nodes that the
// repair has given up: status must look at those before a step deletes their disks.
func (c *Cluster) NameExcluded() []string {
	return c.Names(c.States.In(nodestate.Excluded).Without(c.lostAtLastRepair()))
}
