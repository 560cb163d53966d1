package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file has the errors and the advice for nodes that a command needs, and cannot use.

// isUnreached tells whether the link to a node has failed, as opposed to the program on its host.
func (c *Cluster) isUnreached(n deploy.Node) bool { return transport.Unreachable(c.Sight(n).Err) }

// isMissing tells whether a node is gone, and not because a look has found its directory empty.
func (c *Cluster) isMissing(n deploy.Node) bool {
	return c.isUnreached(n) && c.Sight(n).State().IsGone()
}

// requireReached returns the first error of the needed nodes, and prints the others. Unreached
// hosts come first.
func (c *Cluster) requireReached() error {
	needed := c.wanted.Without(c.LeftOut)
	unreached := needed.Where(c.isUnreached)
	var errs []error
	if causes := c.groupByCause(unreached); len(causes) > 0 {
		errs = append(errs, causes[0])
		for _, err := range causes[1:] {
			c.env.PrintError(err) // each with its own next step
		}
	}
	for _, n := range needed.Without(unreached) {
		errs = append(errs, c.Sight(n).Err)
	}
	return c.env.FirstError(errs)
}

// groupByCause returns one error for the hosts that are silent, and then one for each other cause.
func (c *Cluster) groupByCause(unreached deploy.Nodes) (failures []error) {
	silent := unreached.Where(c.isMissing).Without(c.States.In(nodestate.Unmountable))
	if len(silent) > 0 {
		failures = append(failures,
			withOtherHosts(c.Sight(silent[0]).Err, "No answer from %s, either", silent))
	}
	cause := func(n deploy.Node) string {
		return strings.ReplaceAll(errs.Reason(c.Sight(n).Err), n.Data.Host, "")
	}
	for rest := unreached.Without(silent); len(rest) > 0; {
		alike := rest.Where(func(n deploy.Node) bool { return cause(n) == cause(rest[0]) })
		failures = append(failures, withOtherHosts(c.Sight(alike[0]).Err, "The same on %s", alike))
		rest = rest.Without(alike)
	}
	return failures
}

// withOtherHosts adds the hosts of some nodes to the error of the first one. format has one %s.
func withOtherHosts(first error, format string, nodes deploy.Nodes) error {
	var others []string
	for _, n := range nodes {
		if n.Host != nodes[0].Host && !slices.Contains(others, n.Host) {
			others = append(others, n.Host)
		}
	}
	if len(others) == 0 {
		return first
	}
	return fmt.Errorf("%w. %s", first, fmt.Sprintf(format, strings.Join(others, ", ")))
}

// AdviseOn returns better advice for an error of Select or of the command; nil if there is none.
// class is the class of that error.
func (c *Cluster) AdviseOn(ctx context.Context, class, err error) hint.Message {
	needed := c.wanted.Without(c.LeftOut)
	gone := needed.Among(c.States.In(nodestate.Gone...))
	missing := gone.Where(c.isMissing)
	switch {
	case err == nil:
	case !c.IsEntire() && c.Named() == nil: // the command has used no node
	case errors.Is(err, errUnasked): // it has these lines already
	case errors.Is(err, resume.ErrServing):
	case errors.Is(class, errs.ErrInUse) && !errors.Is(err, errs.ErrOtherRun):
		// The directory is in use, but not by another run of this tool: its server must stop.
		return c.adviseStop(ctx)
	case len(gone) == len(needed) && len(gone) > 0 && !c.IsEntire() && c.IsCheck():
		return hint.Say("%s; if the data is lost, check all servers for the next steps: %s",
			errs.Advice(err), c.Command("check"))
	case len(gone) == len(needed): // no node would remain for the command
	case len(needed.Where(c.isUnreached)) == len(needed): // ssh is more likely at fault
	case len(missing) > 0 && transport.Unreachable(err) && c.request.Command != "status",
		len(gone.Of(deploy.TiKV)) > 0 && errors.Is(class, errs.ErrNotStore):
		// First advise how to bring the nodes back, and only then how to give them up.
		return hint.Say("%s; %s", c.adviseBringingBack(errs.Advice(err), gone, missing),
			c.adviseOnLoss(ctx, gone))
	}
	return nil
}

// adviseOnLoss says how to continue if the gone nodes are lost. It never leaves out all stores.
func (c *Cluster) adviseOnLoss(ctx context.Context, gone deploy.Nodes) hint.Message {
	if len(gone.Of(deploy.TiKV)) > 0 && len(c.Remaining(deploy.TiKV).Without(gone)) == 0 {
		return hint.Words("a repair needs the data of at least one store. If all are " +
			"permanently lost, restore a backup: docs/start.md#if-no-store-has-data")
	}
	return hint.Say("only if their disks are permanently lost, add: %s",
		c.suggestLossFlags(ctx, gone))
}

// adviseBringingBack returns how to get the gone nodes back. next is the advice for the missing
// ones among them.
func (c *Cluster) adviseBringingBack(next hint.Message, gone,
	missing deploy.Nodes) hint.Message {
	if empty := gone.Without(missing); len(missing) == 0 {
		next = hint.Say("mount the disks of %s", strings.Join(empty.IDs(), ", "))
	} else if len(empty) > 0 {
		next = hint.Say("%s; mount the disks of %s", next, strings.Join(empty.IDs(), ", "))
	}
	if last := c.facts.Last; last.Undone && len(gone.Among(c.lostAtLastRepair())) > 0 {
		next = hint.Say("%s; %s is undone, so no node counts as lost", next, last.ID)
	}
	return next
}

// suggestLossFlags returns the flags of the command that declare the gone nodes lost.
func (c *Cluster) suggestLossFlags(ctx context.Context, gone deploy.Nodes) hint.Message {
	ids := func(nodes deploy.Nodes) string { return strings.Join(nodes.IDs(), ",") }
	stores := gone.CurrentStores(c.ReadPDSummary(ctx).Stores)
	if len(stores) == 0 || !c.request.TakesFailedStores {
		return hint.Say("`--without %s`", ids(gone))
	}
	if others := gone.Without(stores); len(others) > 0 {
		return hint.Say("`--failed-stores %s --without %s`", ids(stores), ids(others))
	}
	return hint.Say("`--failed-stores %s`", ids(stores))
}
