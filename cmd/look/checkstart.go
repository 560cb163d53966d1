package look

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
)

// This file has the next step of check for stores that need no repair. Mostly that is to start the
// cluster, but PD may need a majority first.

// adviseStart returns the next step of stores that need no repair; nil if that is not known.
func (c *checkRun) adviseStart() advice.Text {
	switch {
	case c.isNarrowCheck(): // it has checked too little to advise a start
		return nil
	case len(c.Stores) == 0: // check has read no store
		return c.advisePDMajority()
	case c.awaitsResume():
		return c.adviseResume()
	case !c.options.Joined: // one store alone
		return joinAdvice(c.adviseSoundStore(), c.adviseEndOfHold())
	case !c.hasRecoverPlan() || c.noQuorum:
		// Only a rehearsed plan and a quorum show that the cluster can start.
		return nil
	case c.hasLostPDQuorum():
		return c.adviseRevival()
	case c.deployment.Live.hasMoved(c.pdSummary):
		return advice.Say("the stores need no repair, but the volumes of PD come from %s; give PD "+
			"its new address, and start the cluster: %s", c.pdSummary.Newest.PeerURLs[0],
			c.resumeCommand())
	case c.lacksMajorityOfPDDirs():
		return joinAdvice(c.describeMissing(), c.advisePDMajority())
	}
	if len(c.pdDirs) == 0 && !c.deployment.Live.hasRunningPD() {
		return joinAdvice(c.advisePlainStart(), c.adviseUncheckedPD())
	}
	return joinAdvice(c.advisePlainStart(), c.adviseEndOfHold())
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

func (c *checkRun) adviseUncheckedPD() advice.Text {
	return advice.Say("PD was not checked. If it is lost, do not let a new PD "+
		"begin a new cluster. Follow these steps: %s",
		c.command("inspect", literal("--pd-steps"), c.usableDirs()))
}

// resumeCommand returns a resume whose --without names the nodes that are gone or unusable.
func (c *checkRun) resumeCommand() advice.Text {
	gone := c.deployment.Gone
	var goneStores []string
	for _, m := range gone.Stores {
		goneStores = append(goneStores, cmp.Or(m.Host, m.Node))
	}
	otherNodes := c.nodesToLeaveOut(gone.WithoutAtResume)
	leftOut := slices.Concat(slices.Compact(goneStores), otherNodes)
	return c.command("resume", listFlagArgs("--without", leftOut), c.storeDirs)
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
