package ops

import (
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
)

// Arguments are the directories and the flags that the operator would type without a deployment.
type Arguments struct {
	Dirs []string
	// PD has more values for --pd. The other lists replace the values of their flags.
	PD                                   []string
	Without, FailedStores, TiFlashStores []string
}

// Arguments returns the command line for the selected nodes. Before a repair, it also notes the
// lost nodes in the user's cache, so that the next command does not wait for them.
func (c *Cluster) Arguments(ctx context.Context) (Arguments, error) {
	r := c.request
	// Suggested commands copy --without from this one. They find the other states themselves.
	repeated := c.States.In(nodestate.Excluded, nodestate.Failed, nodestate.OnLostHost)
	a := Arguments{Dirs: append(c.ArgNodes.Dirs(), c.otherArgs...), Without: c.Names(repeated),
		TiFlashStores: r.TiFlashStores}
	members, err := c.chooseMembers(ctx)
	if err != nil {
		return a, err
	}
	a.PD = members.Dirs()
	// The planner needs the nodes in --failed-stores as ids, or as addresses that PD knows.
	a.FailedStores = c.failedNonNodes()
	if r.isNewRepair() && !r.HasPD && len(members) == 0 {
		err = c.addFailedIDs(ctx, &a)
	} else {
		c.addFailedAddresses(ctx, &a)
	}
	if r.isNewRepair() && !r.DryRun && len(c.LeftOut) > 0 {
		c.writeNote(steps.LastRepair{LostNodes: c.LeftOut.IDs()})
	}
	return a, err
}

// chooseMembers returns the members for the --pd of a command. It fails if the command needs one
// that is empty: its disk may just not be mounted, and only the operator can tell. It skips the
// members that resume has emptied, unless there is no other.
func (c *Cluster) chooseMembers(ctx context.Context) (deploy.Nodes, error) {
	if c.request.wantsStoppedPD() {
		return c.findMembers(ctx, c.Remaining(deploy.PD), resume.MemberStopped), nil
	}
	members := c.pdFlagNodes.Where(func(n deploy.Node) bool { return !c.Sight(n).IsRetired() })
	if len(members) == 0 {
		members = c.pdFlagNodes
	}
	if empty := c.findMembers(ctx, members, resume.MemberEmpty); len(empty) > 0 {
		return nil, &errs.Error{Class: errs.ErrNotStore, Op: "read PD",
			Path: strings.Join(empty.Dirs(), ", "), Reason: "there is no cluster data",
			Advice: hint.Say("mount the disks; only if they are permanently lost, add: "+
				"`--without %s`", strings.Join(empty.IDs(), ","))}
	}
	return members, nil
}

// wantsStoppedPD tells whether the command has no --pd and can do without it, but makes use of a
// member that happens to be stopped.
func (r Request) wantsStoppedPD() bool {
	return !r.HasPD && (r.Command == "compare" || r.Command == "mend" ||
		r.Command == "check" && r.HasFor || r.Command == "inspect" && r.Space)
}
