package ops

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// check, status and resume ask the lost hosts again. Until TiKV has started, undo keeps the commits
// of a store that is back. After that, the two histories cannot be joined: the store must stop, and
// people must book its newer rows again.

// lookForReturns asks the nodes that the last repair has given up, and sets c.returns.
func (c *Cluster) lookForReturns(ctx context.Context) {
	last, isResume := c.facts.Last, c.request.Command == "resume"
	asks := isResume || c.IsPlainCheck() || c.request.Command == "status" && c.IsEntire()
	if !asks || !last.IsInEffect() {
		return
	}
	lost := c.facts.Lost()
	if !isResume { // only --force lets resume pass over a store
		lost = lost.Without(lost.Named(c.request.Without...))
	}
	servers := lost.Of(deploy.TiKV)
	if c.systemd != nil { // on Kubernetes, GiveUp keeps the lost members from starting
		servers = lost.Of(deploy.TiKV, deploy.PD)
	}
	c.look(ctx, servers.Where(func(n deploy.Node) bool { return !c.wasTried(n) }), listDir)
	answering := servers.Where(func(n deploy.Node) bool { return !c.Sight(n).State().IsGone() })
	if len(answering) == 0 {
		return
	}
	// A store whose loss is accepted stays closed: a read of a dying disk can hang.
	unsettled := answering.Of(deploy.TiKV).Without(answering.Named(last.LivingNodes...))
	c.look(ctx, unsettled.Where(func(n deploy.Node) bool { return c.Sight(n).Store == 0 }),
		openStore)
	if last.Started {
		c.askKeptPD(ctx)
	}
	c.returns = nodestate.FindReturns(c.facts)
	c.returns.Members = c.returns.Members.Among(servers)
	if isResume && c.systemd != nil {
		c.systemd.AskUnits(ctx, c.listUnwanted())
	}
}

// askKeptPD asks the members that the last repair has kept, and decides again. It asks only once.
func (c *Cluster) askKeptPD(ctx context.Context) {
	defer c.decide()
	if c.hasAskedKeptPD {
		return
	}
	c.hasAskedKeptPD = true
	kept := c.Remaining(deploy.PD).Without(c.facts.Lost())
	for _, n := range c.findMembers(ctx, kept, resume.MemberRunning) {
		if live, err := deploy.AskRunningPD(ctx, c.env.FS, c.Deployment, n); err == nil {
			c.facts.KeptPD = live.ClusterState
			return
		}
	}
	c.facts.KeptPD = c.readStoppedPD(ctx, kept).ClusterState
}

// ListLivingNodes returns plan.Options.LivingNodes for a new repair.
func (c *Cluster) ListLivingNodes() (ids []string) {
	if c.acceptsLivingStores() {
		ids = []string{}
	}
	for _, n := range c.LeftOut.Of(deploy.TiKV) {
		isLiving := c.wasTried(n) && !c.Sight(n).State().IsGone()
		if last := c.facts.Last; last.InPlace && slices.Contains(c.facts.Lost(), n) {
			isLiving = slices.Contains(last.LivingNodes, n.ID()) // this run has not judged it
		}
		if isLiving {
			ids = append(ids, n.ID())
		}
	}
	return ids
}

// listUnwanted returns the lost servers that answer, and must not run with their old data.
func (c *Cluster) listUnwanted() deploy.Nodes {
	r := c.returns
	unwanted := slices.Concat(r.Clients, r.Members, r.Stores)
	if last := c.facts.Last; !last.Started {
		return append(unwanted, c.LeftOut.Named(last.LivingNodes...)...)
	}
	return unwanted
}

// StopLostServers returns the change with which resume ends the servers whose loss the operator has
// accepted. On Kubernetes, the hold has done that.
func (c *Cluster) StopLostServers() deploy.Change {
	if c.systemd == nil {
		return deploy.Change{}
	}
	return c.systemd.Kill(c.listUnwanted().Where(func(n deploy.Node) bool {
		return c.systemd.Unit(n).Active || c.systemd.Unit(n).Enabled
	}))
}

// refuseReturns fails if a lost server is back. resume goes on if --force accepts that, or if it
// has started TiKV already.
func (c *Cluster) refuseReturns() error {
	r := c.returns
	// A host that the deployment has forgotten may be a new machine, which knows no key yet.
	for _, n := range r.Hidden.Among(c.facts.Forgotten) {
		c.env.Warn("%s. If that host has its old disks, keep its servers stopped",
			c.describeReturn(n))
	}
	hidden := r.Hidden.Without(c.facts.Forgotten)
	var found []string
	for _, n := range slices.Concat(r.Stores, hidden, r.Members) {
		found = append(found, c.describeReturn(n))
	}
	if len(found) == 0 {
		return nil
	}
	refusal := &errs.Error{Class: errs.ErrProblems, Op: c.request.Command,
		Reason: new(problem.LivingStore).Name() + ": " + c.facts.Last.ID +
			" has declared servers lost that are back: " + strings.Join(found, "; ")}
	if len(r.Stores) > 0 {
		refusal.Reason += ". The repaired stores are missing their commits after " +
			c.facts.Last.KeptUntil.RFC3339()
	}
	refusal.Advice = c.adviseOnReturns(hidden)
	started := c.facts.Last.Started
	if started {
		c.env.ShowSteps(c.stepsAfterReturn())
	}
	if c.request.Command == "resume" && (started || c.acceptsLivingStores()) {
		c.env.Warn("%s", refusal.Reason)
		return nil
	}
	return refusal
}

func (c *Cluster) describeReturn(n deploy.Node) string {
	switch sight := c.Sight(n); {
	case sight.Hindrance() != "":
		return n.ID() + " answers, and may have its data (" + sight.Hindrance() + ")"
	case n.Role == deploy.PD:
		return n.ID() + " has the old PD"
	case sight.Runs:
		return fmt.Sprintf("%s (store %d) runs", n.ID(), sight.Store)
	default:
		return fmt.Sprintf("%s (store %d) has its data", n.ID(), sight.Store)
	}
}

// adviseOnReturns returns the next step of refuseReturns.
func (c *Cluster) adviseOnReturns(hidden deploy.Nodes) hint.Message {
	switch {
	case !c.facts.Last.Started:
		return hint.Say("only to discard their commits, run resume with --force=living-store; " +
			"to keep them, revert the repair: `undo DIR…`")
	case len(hidden) > 0:
		return hint.Say("keep the servers of these hosts stopped, and delete no disk there. "+
			"When the hosts can be read, run the same command again; only if they have new "+
			"disks, add: `--without %s`", strings.Join(hidden.IDs(), ","))
	}
	return hint.Say("TiKV has run, so undo is impossible. Do the steps above, and then: " +
		"`status DIR…`")
}

// stepsAfterReturn returns the steps that keep the returned servers from serving, and their rows
// from being deleted. On Kubernetes, no old PD is left, and the present one refuses the stores.
func (c *Cluster) stepsAfterReturn() (steps []restart.Step) {
	r := c.returns
	if len(r.Stores) > 0 {
		steps = append(steps, c.stepsToSaveRows()...)
	}
	withData := slices.Concat(r.Stores, r.Members)
	switch {
	case len(withData) == 0:
		return nil
	case c.Capabilities().ReplacesVolumes:
		replace := c.Replace(withData)
		replace.What = "ONLY when you have saved the rows, give the pods new volumes"
		return append(steps, replace)
	}
	stop := restart.Step{What: "Immediately stop and disable the servers that are back",
		Why:      "they can form a second cluster, which acknowledges commits that yours never gets",
		Commands: c.systemd.Kill(c.listUnwanted()).Commands,
		Warnings: []string{"until then, boot no other host, and restart no TiKV. A repaired store " +
			"that finds the old PD makes these stores delete their rows"}}
	shelve := restart.Step{What: "Rename their data, so that tiup neither starts nor deletes them",
		Commands: c.systemd.Shelve(withData, ".lost-at-"+c.facts.Last.ID),
		Warnings: []string{"if a directory is a mount point, unmount it instead"}}
	return slices.Concat([]restart.Step{stop}, steps, []restart.Step{shelve})
}

// stepsToSaveRows returns the steps that write the newer rows of the returned stores into files.
// diff alone is not enough: after an outage of ten minutes, the first GC of a second cluster passes
// the time with which diff compares.
func (c *Cluster) stepsToSaveRows() []restart.Step {
	now := c.env.Now().UTC()
	stamp := now.Format("20060102T150405Z")
	afterAll := now.AddDate(1, 0, 0).Format(time.RFC3339) // the stores may still take commits
	// The shell appends, so that a second paste cannot empty the file.
	save := hint.Say("`diff --json --from %s --to %s %D >>returned-rows-"+stamp+".json`",
		max(c.facts.Last.KeptUntil, 1), afterAll, c.returns.Stores.Dirs())
	return []restart.Step{
		{What: "Save the rows that have changed on these stores, so that you can re-enter them",
			Run: save,
			Warnings: []string{"diff lists the key ranges that these stores do not have. If it " +
				"finds no regions, TiKV may have deleted them. Their newer rows are then lost"}},
		{What: "ONLY if diff refuses because of GC, or leaves a table out, save entire tables",
			Run: hint.Say("`dump --at %s --format sql -o %s %D`", afterAll,
				"returned-tables-"+stamp, c.returns.Stores.Dirs()),
			Warnings: []string{"this needs room for all rows. --table chooses fewer"}}}
}
