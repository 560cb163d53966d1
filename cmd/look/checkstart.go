package look

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// This file has the next step of check for stores that need no repair. Mostly that is to start the
// cluster, but PD may need a majority first.

// nextStart returns the next step of stores that need no repair. Its text is nil if that is not
// known. It replaces the advice of the problems that covers selects, and of those of the setup.
func (c *checkRun) nextStart(covers func(problem.Problem) bool) nextStep {
	next := c.chooseStart()
	next.covers = func(p problem.Problem) bool {
		hasNoStep := hasType[*problem.ClusterVersion](p) && next.steps == nil
		return covers(p) || c.isCuredBySetupSteps(p) && !hasNoStep && !c.awaitsResume()
	}
	return next
}

func (c *checkRun) chooseStart() nextStep {
	say := func(lines ...advice.Text) nextStep { return nextStep{text: joinAdvice(lines...)} }
	switch forSetup := c.nextForSetup(); {
	case c.isNarrowCheck(): // it has checked too little to advise a start
		return say()
	case len(c.Stores) == 0: // check has read no store
		return say(c.advisePDMajority())
	case c.awaitsResume():
		return say(c.adviseResume())
	case c.options.Joined && (!c.hasRecoverPlan() || c.noQuorum):
		// Only a rehearsed plan and a quorum show that the cluster can start.
		return say()
	case c.setup.members.Moved:
		return say(c.describeMissing(), c.adviseMovedStores(), advice.Say("the stores need no "+
			"repair, but the disks of PD come from %s; give PD its new address, and start the "+
			"cluster: %s", strings.Join(c.pdSummary.Newest.PeerURLs, ", "), c.resumeCommand()))
	case c.options.Joined && c.hasLostPDQuorum():
		return say(c.adviseMovedStores(), c.adviseRevival())
	case forSetup.text != nil:
		return forSetup
	case !c.options.Joined: // one store alone
		return say(c.adviseMovedStores(), c.adviseSoundStore(), c.adviseFor(), c.adviseEndOfHold())
	case c.lacksMajorityOfPDDirs():
		return say(c.describeOtherPDs(), c.describeMissing(), c.advisePDMajority())
	}
	next := say(c.describeOtherPDs(), c.adviseUncheckedPD(), c.adviseMovedStores(), c.adviseFor(),
		c.advisePlainStart(), c.adviseEndOfHold())
	next.steps = c.stepsForLostPods()
	return next
}

// advisePlainStart says to start the cluster, and names the stores that it can do without.
func (c *checkRun) advisePlainStart() advice.Text {
	if missing := c.describeMissing(); missing != nil {
		return joinAdvice(missing, advice.Words("nothing to repair: all regions have a quorum "+
			"without them. Start the cluster"), c.adviseReplacement())
	}
	if len(c.unusable) > 0 {
		return joinAdvice(c.describeUnusable(), advice.Words("nothing to repair: no region has a "+
			"peer there. Start the cluster without that directory"))
	}
	return advice.Words("nothing to repair: start the cluster")
}

// adviseUncheckedPD warns of a start without a look at PD; nil if check has seen PD.
func (c *checkRun) adviseUncheckedPD() advice.Text {
	if len(c.pdDirs) > 0 || c.deployment.Live.hasRunningPD() {
		return nil
	}
	return advice.Say("PD was not checked. If it is lost, do not let a new PD "+
		"begin a new cluster. Follow these steps: %s",
		c.command("inspect", literal("--pd-steps"), c.usableDirs()))
}

// resumeCommand returns a resume whose --without names the nodes that are gone or unusable.
func (c *checkRun) resumeCommand() advice.Text {
	others := c.nodesToLeaveOut(c.deployment.Gone.WithoutAtResume)
	return c.command("resume", c.withoutFlag(others), c.storeDirs)
}

// withoutFlag returns a --without for the stores that are gone, and for other nodes.
func (c *checkRun) withoutFlag(others []string) []advice.Arg {
	var goneStores []string
	for _, m := range c.deployment.Gone.Stores {
		goneStores = append(goneStores, cmp.Or(m.Host, m.Node))
	}
	return listFlagArgs("--without", slices.Concat(slices.Compact(goneStores), others))
}

// adviseResume returns the way back to service after a repair that is done. c.lastRepair.Next must
// begin with the resume command. The rest of it, about undo and discard, is not repeated here.
func (c *checkRun) adviseResume() advice.Text {
	const repaired = "the stores are repaired: start no TiKV yet"
	resume := c.lastRepair.Next[:1]
	switch {
	case c.hasDeployment():
		return advice.Say("%s; bring the cluster back: %s", repaired, resume)
	// PD may be unable to start as it is. It has no majority, or so little is known of it that the
	// command has a placeholder for its URL.
	case c.lacksMajorityOfPDDirs() ||
		slices.Contains(resume[0].Command, advice.Arg{Text: "PD-URL"}):
		return advice.Say("%s; bring PD and TiKV back by these steps: %s", repaired,
			c.command("inspect", literal("--pd-steps"), slices.Concat(c.pdDirs, resume.Dirs())))
	}
	return advice.Say("%s; start PD, and then: %s", repaired, resume)
}
