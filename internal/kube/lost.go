package kube

import (
	"context"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// This file deals with the volumes of lost servers. A claim is a PersistentVolumeClaim. While it
// exists, the pod of a lost server may start again with its data from before the repair. After its
// deletion, the pod gets a new, empty volume.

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

// GiveUp asks the user whether to delete the claims of the lost servers, and deletes them after a
// yes. The flag --yes does not answer that question.
//
// After a no, resume may go on if the old data can do no harm. GiveUp fails if one of these servers
// keeps a claim:
//   - A server in dangerous. PD could not refuse it if it started with its old data.
//   - Any lost store under tidb-operator 2 (clustersV2). That operator would delete the claim which
//     the user wants to keep.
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
	mustDelete := lost.Among(dangerous)
	why := "if their nodes return, the old data would start, and PD could not refuse them"
	if stores := lost.Of(deploy.TiKV); c.resource == clustersV2 && len(c.claimsOf(stores)) > 0 {
		mustDelete = append(mustDelete.Without(stores), stores...)
		why = "tidb-operator 2 would delete the claims of the lost stores without a question"
	}
	if len(c.claimsOf(mustDelete)) == 0 {
		c.lostWithClaims = lost
		c.console.Say("the claims stay")
		return nil
	}
	return &base.Error{Class: base.ErrDeclined, Op: "resume", Reason: why + "; nothing was started",
		Advice: advice.Words("--yes does not delete a claim. Answer on a terminal, or type this, " +
			"and run the same command again\n    " + c.spell(
			deletionOf(c.claimsOf(mustDelete))...))}
}

// LeftToDo returns the steps that people have to do after resume, for the nodes in out, which
// resume has left out. One step removes the lost members that PD still lists. The other deletes the
// claims that the user has kept in GiveUp.
func (c *cluster) LeftToDo(out deploy.Nodes) (steps []restart.Step) {
	left := c.allNodes().Of(deploy.PD).Without(out)
	if len(c.staleMembers) > 0 {
		step := restart.Step{What: "If these members are lost for ever, let PD forget them",
			Why: "until then, their pods cannot join PD with new volumes"}
		for _, n := range c.staleMembers {
			step.Commands = append(step.Commands,
				"curl -X DELETE "+advice.Quote(
					left[0].Advertised+"/pd/api/v1/members/name/"+n.Name))
		}
		steps = append(steps, step)
	}
	// Suggest a deletion only for those claims, and not for all of out. Any other pod that was left
	// out has a new claim by now, and may have replicas on it.
	kept := c.lostWithClaims.Where(func(n deploy.Node) bool {
		return len(c.claimsOf(deploy.Nodes{n})) > 0
	})
	if len(kept) > 0 {
		steps = append(steps, restart.Step{
			What:     "If these pods are lost for ever, power their nodes off, and give them new volumes",
			Warnings: []string{"this deletes their data, unless the reclaim policy is Retain"},
			Commands: []string{c.spell(deletionOf(c.claimsOf(kept))...),
				c.spell(append([]string{"delete", "pod", "--force"}, kept.IDs()...)...)}})
	}
	return steps
}

// ProvidePD returns the steps with which people give a member an empty volume for a new PD. They
// have to make the claims by hand, because tidb-operator makes none while it is paused.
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
