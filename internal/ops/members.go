package ops

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdmembers"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file gives package pdmembers its facts, and turns its result into steps.

// CompareMembers compares PD's list of members with the deployment. newPDs are the nodes on which
// PD has begun another cluster.
func (c *Cluster) CompareMembers(pd *pdstate.ClusterState, newPDs deploy.Nodes) pdmembers.Result {
	f := pdmembers.Facts{Nodes: c.Nodes.Of(deploy.PD), Disks: map[deploy.Node]pdmembers.Disk{},
		Members: pd.EtcdMembers, Serves: c.livePD != nil && pd == &c.livePD.ClusterState,
		JoinsByItself: c.Capabilities().JoinsMembers, HasMoved: c.HasMoved}
	for _, n := range f.Nodes {
		f.Disks[n] = c.diskOf(n, pd)
	}
	for _, n := range newPDs {
		f.Disks[n] = pdmembers.HasNewPD
	}
	return pdmembers.Compare(f)
}

func (c *Cluster) diskOf(n deploy.Node, pd *pdstate.ClusterState) pdmembers.Disk {
	sight, state := c.Sight(n), c.States.Of(n).State
	isEmpty := state == nodestate.Empty || state == nodestate.Unused
	switch {
	case slices.Contains(pd.Dirs, n.Data.String()):
		return pdmembers.HasData
	case isEmpty && sight.HasJoinFile:
		return pdmembers.Joining
	case isEmpty:
		return pdmembers.Empty
	case state == nodestate.Excluded && c.IsCheck(): // resume would not start it
		return pdmembers.Unseen
	case state != nodestate.Usable:
		return pdmembers.Gone
	case slices.Contains(c.State().Running, n):
		return pdmembers.InUse
	case c.wasTried(n):
		return pdmembers.HasData
	}
	return pdmembers.Unseen
}

// MemberSteps returns the steps that replace the members of a PD with a majority.
func (c *Cluster) MemberSteps(r pdmembers.Result) (steps []restart.Step) {
	if len(r.Remove)+len(r.Rejoin) == 0 || len(r.Sound) == 0 {
		return nil
	}
	if start := c.Start(r.Sound); start.Do != nil {
		steps = append(steps, c.StartByHand("Start the healthy PD members", start))
	}
	via := r.Sound[0]
	remove := restart.Step{What: "Remove the members that cannot start"}
	for _, id := range r.Remove {
		url := fmt.Sprint(via.Advertised, pdstate.APIPath, "members/id/", id)
		// etcd refuses until its members have been connected for some seconds.
		remove.Commands = append(remove.Commands,
			c.Curl(via)+" -f --retry 8 -X DELETE "+hint.Quote(url))
	}
	if len(r.Remove) > 0 {
		steps = append(steps, remove)
	}
	for _, n := range r.Rejoin {
		sight := c.Sight(n)
		// After an installation, a unit that is still active starts PD before this step.
		hasFiles := sight.State() != nodestate.Empty || sight.HasJoinFile ||
			c.startFiles[n].LacksScript
		steps = append(steps, c.Rejoin(n, via, hasFiles))
	}
	return steps
}
