package recommend

import (
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// unshareFirst puts clean before a step in which the operator starts servers, if these would write
// into a linked copy. Repairs and resume need no such step, except for a PD that must run first.
func (c *recommender) unshareFirst(next NextAction) NextAction {
	linked := c.Location.Names(relocation.Dir.IsLinked)
	isLinkedPD := func(d relocation.Dir) bool { return d.IsLinked() && d.IsMember() }
	startsLinkedPD := next.Kind == Resume && !c.hasDeployment() && !c.Location.HasMoved() &&
		c.Location.Names(isLinkedPD) != nil
	if linked == nil || next.Kind != Start && !startsLinkedPD {
		return next
	}
	var where hint.Message
	if !c.hasDeployment() && c.Location.Names(relocation.Dir.HasStaleConfig) != nil {
		where = hint.Words("if a container mounts the stores at their old paths, run that " +
			"command in the container")
	}
	return next.given(hint.Say("a linked copy shares files into which the servers write. "+
		"Before you start any, give these directories their own: %s",
		c.command("clean", c.withoutFlag(c.Nodes.Gone.Without), linked)), where)
}
