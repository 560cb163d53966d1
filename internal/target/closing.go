package target

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/internal/nodestate"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// Rebuilder is a deployment that replaces a lost node only if the operator tells it to: tiup.
type Rebuilder interface {
	// Rebuild writes a topology file, and returns the scale-in and the scale-out of the nodes with
	// these ids. Both include the servers on deadHosts that are no Nodes, such as Grafana. out is
	// zero if no node needs a replacement.
	Rebuild(fs base.FS, ids, deadHosts []string) (in, out restart.Step, err error)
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
			" into a file for the scale-out. resume could not write one: "+base.Reason(err))
		return steps
	}
	if steps[i] = in; out.Kind != "" {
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
