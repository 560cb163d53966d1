package kube

import (
	"context"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// claimsOf returns the claims of some servers that nobody has deleted yet.
func (c *cluster) claimsOf(nodes deploy.Nodes) (names []string) {
	for _, n := range nodes {
		for _, name := range c.serverOf(n.Host).ownClaims() {
			if claim := c.claims[name]; claim != nil && claim.Deleted == "" {
				names = append(names, name)
			}
		}
	}
	return names
}

func deletionOf(claims []string) []string {
	return append([]string{"delete", "pvc", "--wait=false"}, claims...)
}

// GiveUp deletes the claims of lost servers, so that their pods start with new volumes.
func (c *cluster) GiveUp(ctx context.Context, lost, dangerous deploy.Nodes) error {
	claims := c.claimsOf(lost)
	if len(claims) == 0 {
		return nil
	}
	c.console.Warn("these claims have the old data of lost servers: %s\n"+
		"Without them, the pods start with new volumes. A pod on a dead node is deleted by force, so "+
		"power that node off. To keep the data, first set the reclaim policy of the volumes to Retain.",
		listOf(claims))
	yes, err := c.console.Ask("Delete these claims?")
	if err != nil {
		return err
	}
	if yes {
		return c.run(ctx, deletionOf(claims)...)
	}
	must, why := lost.Among(dangerous), "if their nodes return, the old data would start, and PD "+
		"could not refuse them"
	if stores := lost.Of(deploy.TiKV); c.resource == clusters2 && len(c.claimsOf(stores)) > 0 {
		must = append(must.Without(stores), stores...)
		why = "tidb-operator 2 would delete the claims of the lost stores without a question"
	}
	if len(c.claimsOf(must)) == 0 {
		c.kept = lost
		c.console.Say("the claims stay")
		return nil
	}
	return &base.Error{Class: base.ErrDeclined, Op: "resume", Reason: why + "; nothing was started",
		Advice: advice.Words("--yes does not delete a claim. Answer on a terminal, or type this, " +
			"and run the same command again\n    " + c.spell(deletionOf(c.claimsOf(must))...))}
}

func (c *cluster) LeftToDo(out deploy.Nodes) (steps []restart.Step) {
	left := c.allNodes().Of(deploy.PD).Without(out)
	if len(c.listed) > 0 {
		step := restart.Step{What: "If these members are lost for ever, let PD forget them",
			Why: "until then, their pods cannot join PD with new volumes"}
		for _, n := range c.listed {
			step.Commands = append(step.Commands,
				"curl -X DELETE "+advice.Quote(
					left[0].Advertised+"/pd/api/v1/members/name/"+n.Name))
		}
		steps = append(steps, step)
	}
	// Any other pod that was left out has a new claim by now, and may have replicas.
	kept := c.kept.Where(func(n deploy.Node) bool { return len(c.claimsOf(deploy.Nodes{n})) > 0 })
	if len(kept) > 0 {
		steps = append(steps, restart.Step{
			What:     "If these pods are lost for ever, power their nodes off, and give them new volumes",
			Warnings: []string{"this deletes their data, unless the reclaim policy is Retain"},
			Commands: []string{c.spell(deletionOf(c.claimsOf(kept))...),
				c.spell(append([]string{"delete", "pod", "--force"}, kept.IDs()...)...)}})
	}
	return steps
}

// ProvidePD gives the member a new volume. The operator makes none while it is paused.
func (c *cluster) ProvidePD(member deploy.Node, _ bool) (steps []restart.Step) {
	if claims := c.claimsOf(deploy.Nodes{member}); len(claims) > 0 {
		steps = append(steps, restart.Step{
			What:     "Power the node of " + member.Host + " off. Delete its claims and its pod",
			Warnings: []string{"this deletes its data, unless the reclaim policy is Retain"},
			Commands: []string{c.spell(deletionOf(claims)...),
				c.spell("patch", "pod", member.Host, "-p", `{"metadata":{"finalizers":null}}`),
				c.spell("delete", "pod", member.Host, "--force", "--ignore-not-found")}})
	}
	return append(steps, restart.Step{Why: "no member of PD has a volume",
		What: "Make empty claims with these names: " + listOf(c.serverOf(member.Host).ownClaims())})
}
