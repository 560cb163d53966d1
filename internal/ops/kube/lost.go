package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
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
// yes. So it does with the pods of clients on dead nodes. The flag --yes does not answer that
// question.
//
// After a no, resume may go on if the old data can do no harm. GiveUp fails if one of these servers
// keeps a claim:
//   - A dangerous server. PD could not refuse it if it started with its old data.
//   - Any lost store under tidb-operator 2 (clustersV2). That operator would delete the claim which
//     the user wants to keep.
func (c *cluster) GiveUp(ctx context.Context, servers []deploy.LostServer) error {
	servers, err := c.spareUnscheduled(servers)
	if err != nil {
		return err
	}
	var lost, mustDelete deploy.Nodes
	for _, s := range servers {
		lost = append(lost, s.Node)
		if s.IsDangerous {
			mustDelete = append(mustDelete, s.Node)
		}
	}
	claims, clients := c.claimsOf(lost), c.findStuck(c.heldBy(c.record).Of(deploy.Clients...))
	if len(claims)+len(clients) == 0 {
		return nil
	}
	yes, err := c.askToGiveUp(servers, claims, clients)
	if err != nil {
		return err
	}
	if yes {
		if err := c.deletePods(ctx, clients, "--force"); err != nil || len(claims) == 0 {
			return err
		}
		return c.run(ctx, deletionOf(claims)...)
	}
	why := "if their nodes return, the old data would start, and PD could not refuse them"
	if stores := lost.Of(deploy.TiKV); c.resource == clustersV2 && len(c.claimsOf(stores)) > 0 {
		mustDelete = append(mustDelete.Without(stores), stores...)
		why = "tidb-operator 2 would delete the claims of the lost stores without asking"
	}
	if len(c.claimsOf(mustDelete)) == 0 {
		c.lostWithClaims = servers
		c.console.Say("the claims stay")
		return nil
	}
	return &errs.Error{Class: errs.ErrDeclined, Op: "resume", Reason: why + "; nothing was started",
		Advice: hint.Words("--yes does not delete a claim. Answer on a terminal, or type this, " +
			"and run the same command again\n    " + c.spell(
			deletionOf(c.claimsOf(mustDelete))...))}
}

// spareUnscheduled returns the lost servers without those that only the scheduler has kept the run
// from reading. Nobody is asked to delete their claims. It fails if resume cannot keep these.
func (c *cluster) spareUnscheduled(servers []deploy.LostServer) ([]deploy.LostServer, error) {
	var rest []deploy.LostServer
	for _, s := range servers {
		switch err := c.findUnscheduled(s.Host); {
		case err == nil:
			rest = append(rest, s)
		case s.IsDangerous || s.Role == deploy.TiKV && c.resource == clustersV2:
			return nil, err
		default:
			c.console.Warn("the claims of %s stay: %s", s.Host, errs.Reason(err))
		}
	}
	return rest, nil
}

// askToGiveUp asks one question for the claims of lost servers, and the pods of stuck clients.
func (c *cluster) askToGiveUp(servers []deploy.LostServer, claims, clients []string) (bool, error) {
	var objects []string
	if len(claims) > 0 {
		objects = append(objects, "claims")
		c.console.Warn("these claims are those of lost servers: %s\nWithout them, the pods start "+
			"with new volumes.", listOf(claims))
		for _, warning := range append(describeContents(servers), c.describeDeletion(claims)) {
			c.console.Warn("%s", warning)
		}
	}
	if len(clients) > 0 {
		objects = append(objects, "pods")
		c.console.Warn("these pods on dead nodes start elsewhere only if they are deleted: %s",
			listOf(clients))
	}
	c.console.Warn("a pod on a dead node is deleted by force, so power that node off")
	return c.console.Ask("Delete these " + strings.Join(objects, " and ") + "?")
}

// describeContents says what the volumes of lost servers have.
func describeContents(servers []deploy.LostServer) (warnings []string) {
	var stores, members, unseen []string
	for _, s := range servers {
		switch {
		case !s.HasData:
			unseen = append(unseen, s.Host)
		case s.Role == deploy.PD:
			members = append(members, s.Host)
		case s.Store == 0:
			stores = append(stores, s.Host)
		default:
			stores = append(stores, fmt.Sprintf("%s (store %d)", s.Host, s.Store))
		}
	}
	add := func(format string, pods []string) {
		if len(pods) > 0 {
			warnings = append(warnings, fmt.Sprintf(format, listOf(pods)))
		}
	}
	add("a store STILL HAS ITS DATA on %s. That data may have rows that the repair has lost",
		stores)
	add("the files of PD are still there on %s", members)
	add("the volumes of %s cannot be read now, and may still have their data", unseen)
	return warnings
}

// LeftToDo returns the steps that people have to do after resume, for the nodes in out, which
// resume has left out. They are about members that PD still lists or that have not joined, and
// about the claims that the user has kept in GiveUp.
func (c *cluster) LeftToDo(out deploy.Nodes) (steps []restart.Step) {
	if stuck := c.findStuck(c.allNodes().Of(deploy.Clients...)); len(stuck) > 0 {
		steps = append(steps, c.replaceStuck(stuck))
	}
	left := c.allNodes().Of(deploy.PD).Without(out)
	if len(c.staleMembers) > 0 {
		step := restart.Step{What: "If these members are permanently lost, remove them from PD",
			Why: "until then, their pods cannot join PD with new volumes"}
		for _, n := range c.staleMembers {
			step.Commands = append(step.Commands,
				"curl -X DELETE "+hint.Quote(
					left[0].Advertised+"/pd/api/v1/members/name/"+n.Name))
		}
		steps = append(steps, step)
	}
	if unjoined := c.unjoined.Without(c.staleMembers); len(unjoined) > 0 {
		step := restart.Step{
			What: "Find out why these members have not joined PD: " + listOf(unjoined.IDs()),
			Why:  "until they do, PD survives fewer failures", Run: hint.Say("`check DIR…`")}
		if refusal := c.pods[unjoined[0].Host].findRefusal(); refusal != "" {
			step.What = "Add nodes, one at a time. These members then join PD: " +
				listOf(unjoined.IDs())
			step.Why, step.Run = refusal, nil
		}
		steps = append(steps, step)
	}
	// Suggest a deletion only for those claims, and not for all of out. Any other pod that was left
	// out has a new claim by now, and may have replicas on it.
	var kept deploy.Nodes
	for _, s := range c.lostWithClaims {
		if len(c.claimsOf(deploy.Nodes{s.Node})) > 0 {
			kept = append(kept, s.Node)
		}
	}
	if len(kept) > 0 {
		step := c.Replace(kept)
		step.Kind, step.Nodes = restart.KindForget, kept.IDs()
		step.Warnings = append(describeContents(c.lostWithClaims), step.Warnings...)
		steps = append(steps, step)
	}
	return steps
}

// Replace returns the step that deletes the claims and the pods of some servers.
func (c *cluster) Replace(nodes deploy.Nodes) restart.Step {
	step := restart.Step{
		What: "If these pods are permanently lost, power dead nodes off, " +
			"and give the pods new volumes"}
	if claims := c.claimsOf(nodes); len(claims) > 0 {
		step.Warnings = []string{c.describeDeletion(claims)}
		step.Commands = []string{c.spell(deletionOf(claims)...)}
	}
	step.Commands = append(step.Commands, c.spellPodDeletion(nodes.IDs(), "--force"))
	return step
}

// EmptyTiFlash returns the command that deletes the claims of TiFlash. Its pods get new ones when
// the hold ends.
func (c *cluster) EmptyTiFlash(nodes deploy.Nodes) []string {
	claims := c.claimsOf(nodes)
	// Without its pod, only their names show the claims of a client: data0-POD, data1-POD, ...
	for name, claim := range c.claims {
		volume, pod, _ := strings.Cut(name, "-")
		if strings.HasPrefix(volume, "data") && slices.Contains(nodes.IDs(), pod) &&
			claim.Deleted == "" {
			claims = append(claims, name)
		}
	}
	if len(claims) == 0 {
		return nil
	}
	return []string{c.spell(deletionOf(slices.Compact(slices.Sorted(slices.Values(claims))))...)}
}

// ProvidePD returns the steps with which people give a member an empty volume for a new PD. They
// have to make the claims by hand, because tidb-operator makes none while it is paused.
func (c *cluster) ProvidePD(member deploy.Node, _ bool) (steps []restart.Step) {
	if claims := c.claimsOf(deploy.Nodes{member}); len(claims) > 0 {
		steps = append(steps, restart.Step{
			What:     "Power the node of " + member.Host + " off. Delete its claims and its pod",
			Warnings: []string{c.describeDeletion(claims)},
			Commands: []string{c.spell(deletionOf(claims)...),
				c.spell("patch", "pod", member.Host, "-p", `{"metadata":{"finalizers":null}}`),
				c.spellPodDeletion([]string{member.Host}, "--force", "--ignore-not-found")}})
	}
	return append(steps, restart.Step{Why: "no PD member has a volume",
		What: "Create empty claims with these names: " +
			listOf(c.serverOf(member.Host).ownClaims())})
}
