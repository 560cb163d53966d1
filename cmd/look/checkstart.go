package look

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// This file has the next step of check for stores that need no repair. Mostly that is to start the
// cluster, but PD may need a majority first.
//
// Two functions test that majority. With --tiup or --kube, hasLostPDQuorum counts the members that
// are gone: silent, or empty. Without a deployment, c.deployment is empty, and check knows only the
// directories that were typed. lacksMajorityOfPDDirs counts these; the other members may well be
// sound.

// adviseStart returns the next step of stores that need no repair; nil if that is not known.
func (c *checkRun) adviseStart() advice.Text {
	switch {
	// --checksums and --for check too little to advise a start.
	case c.options.Checksums || c.options.Release != "":
		return nil
	case len(c.Stores) == 0:
		return c.advisePDMajority()
	case c.lastRepair.Next.Suggests("resume"): // a repair waits for it
		return c.adviseResume()
	case !c.options.Joined: // one store alone
		return joinAdvice(c.adviseSoundStore(), c.adviseEndOfHold())
	case c.recovery == nil || c.recovery.plan == nil || c.noQuorum:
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
	next := advice.Words("nothing to repair: start the cluster")
	if missing := c.describeMissing(); missing != nil {
		next = joinAdvice(missing, advice.Words("nothing to repair: all regions have a quorum "+
			"without them. Start the cluster"), c.adviseReplacement())
	} else if len(c.unusable) > 0 {
		next = joinAdvice(c.describeUnusable(),
			advice.Words("nothing to repair: no region has a peer "+
				"there. Start the cluster without that directory"))
	}
	if len(c.pdDirs) == 0 && !c.deployment.Live.hasRunningPD() {
		return joinAdvice(next, advice.Say("PD was not checked. If it is lost, do not let a new PD "+
			"begin a new cluster. Follow these steps: %s",
			c.command("inspect", literal("--pd-steps"), c.usableDirs())))
	}
	return joinAdvice(next, c.adviseEndOfHold())
}

// hasLostPDQuorum tells whether at least half of PD's members in a deployment are gone.
// c.deployment.PDs has only the remaining members.
func (c *checkRun) hasLostPDQuorum() bool {
	gone := c.deployment.Gone.Members
	return gone > 0 && gone >= len(c.deployment.PDs)
}

// adviseRevival returns the next step if PD has lost its majority: resume gives it a new one.
func (c *checkRun) adviseRevival() advice.Text {
	return advice.Say("%s; ONLY if they are gone for good, let resume give PD a quorum: %s",
		joinAdvice(c.adviseBringingBack(), c.deployment.Live.adviseStop()), c.resumeCommand())
}

// resumeCommand returns a resume without the nodes that are gone.
func (c *checkRun) resumeCommand() advice.Text {
	var without []string
	for _, m := range c.deployment.Gone.Stores {
		without = append(without, cmp.Or(m.Host, m.Node))
	}
	without = append(slices.Compact(without),
		c.nodesToLeaveOut(c.deployment.Gone.WithoutAtResume)...)
	return c.command("resume", listFlagArgs("--without", without), c.storeDirs)
}

// adviseResume returns the way back to service after a repair that is done. c.lastRepair.Next must
// begin with the resume command. The rest of it, about undo and discard, is not repeated here.
func (c *checkRun) adviseResume() advice.Text {
	const repaired = "the stores are repaired: start no TiKV yet"
	resume := c.lastRepair.Next[:1]
	switch {
	case c.deployment.Stores != nil:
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

// lacksMajorityOfPDDirs tells whether the given directories of PD are no majority of its members.
// It is false with a deployment, where hasLostPDQuorum decides.
func (c *checkRun) lacksMajorityOfPDDirs() bool {
	return c.pdSummary != nil && !c.pdSummary.Majority() && c.deployment.PDs == nil
}

// advisePDMajority returns the way to a majority of PD; nil if it has one.
func (c *checkRun) advisePDMajority() advice.Text {
	if !c.lacksMajorityOfPDDirs() {
		return nil
	}
	missing := advice.Say("missing: %s of PD (%s); if they still exist, PD can start. To check "+
		"them, name their directories, too",
		text.Plural(c.pdSummary.Voters-c.pdSummary.Given, "member", "members"),
		strings.Join(c.pdSummary.Lost, ", "))
	if len(c.Stores) == 0 {
		return advice.Say("%s; if they are gone for good, add the directories of all stores, and "+
			"check again", missing)
	}
	return advice.Say("%s; the stores need no repair; ONLY if those members are gone for good, "+
		"give PD a majority by these steps: %s", missing,
		c.command("inspect", literal("--pd-steps"), slices.Concat(c.pdDirs, c.usableDirs())))
}

// adviseReplacement returns the requests that make PD give up missing stores. PD refuses a new
// store at the address of an old one until then. That matters only if a directory is unusable, or a
// node is empty. Otherwise the result is nil.
func (c *checkRun) adviseReplacement() (next advice.Text) {
	emptied := func(m MissingStore) bool { return m.Why == NoData }
	if len(c.unusable) == 0 && !slices.ContainsFunc(c.missing, emptied) {
		return nil
	}
	curl, url := "curl", "http://PD-HOST:2379"
	if c.deployment.Live != nil {
		curl = c.deployment.Live.Curl
	}
	if c.pdSummary != nil && len(c.pdSummary.Newest.ClientURLs) > 0 {
		url = c.pdSummary.Newest.ClientURLs[0]
	}
	for _, m := range c.missing {
		// A node that is only silent may still have its data.
		if m.ID != 0 && (m.Node == "" || emptied(m)) {
			request := advice.Quote(fmt.Sprintf("%s/pd/api/v1/store/%d?force", url, m.ID))
			next = joinAdvice(next, advice.Say("ONLY if the data of store %d is gone for good, let "+
				"PD give it up, so that a new store can start there: %s -X DELETE %s",
				m.ID, curl, request))
		}
	}
	return next
}
