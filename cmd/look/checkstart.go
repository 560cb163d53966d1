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
// Two functions test that majority. With --tiup or --kube, hasLostPD counts the members that are
// gone: silent, or empty. Without a deployment, c.nodes is empty, and check knows only the
// directories that were typed. lacksMembers counts these; the other members may well be sound.

// adviseStart returns the next step of stores that need no repair; nil if that is not known.
func (c *checkRun) adviseStart() advice.Text {
	switch {
	// --checksums and --for check too little to advise a start.
	case c.options.Checksums || c.options.Release != "":
		return nil
	case len(c.Stores) == 0:
		return c.adviseMembers()
	case c.state.Next.Suggests("resume"): // a repair waits for it
		return c.adviseResume()
	case !c.options.Joined: // one store alone
		return joinAdvice(c.adviseSoundStore(), c.adviseRelease())
	case c.recovery == nil || c.recovery.plan == nil || c.noQuorum:
		// Only a rehearsed plan and a quorum show that the cluster can start.
		return nil
	case c.hasLostPD():
		return c.adviseRevival()
	case c.nodes.Live.hasMoved(c.pd):
		return advice.Say("the stores need no repair, but the volumes of PD come from %s; give PD "+
			"its new address, and start the cluster: %s", c.pd.Newest.PeerURLs[0],
			c.resumeCommand())
	case c.lacksMembers():
		return joinAdvice(c.describeMissing(), c.adviseMembers())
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
	if len(c.pds) == 0 && !c.nodes.Live.hasRunningPD() {
		return joinAdvice(next, advice.Say("PD was not checked. If it is lost, do not let a new PD "+
			"begin a new cluster. Follow these steps: %s",
			c.command("inspect", literal("--pd-steps"), c.usableDirs())))
	}
	return joinAdvice(next, c.adviseRelease())
}

// hasLostPD tells whether at least half of PD's members in a deployment are gone. c.nodes.PDs has
// only the remaining members.
func (c *checkRun) hasLostPD() bool {
	gone := c.nodes.Gone.Members
	return gone > 0 && gone >= len(c.nodes.PDs)
}

// adviseRevival returns the next step if PD has lost its majority: resume gives it a new one.
func (c *checkRun) adviseRevival() advice.Text {
	return advice.Say("%s; ONLY if they are gone for good, let resume give PD a quorum: %s",
		joinAdvice(c.adviseMissing(), c.nodes.Live.adviseStop()), c.resumeCommand())
}

// resumeCommand returns a resume without the nodes that are gone.
func (c *checkRun) resumeCommand() advice.Text {
	var without []string
	for _, m := range c.nodes.Gone.Stores {
		without = append(without, cmp.Or(m.Host, m.Node))
	}
	without = append(slices.Compact(without), c.withoutValues(c.nodes.Gone.WithoutAtResume)...)
	return c.command("resume", listFlagArgs("--without", without), c.stores)
}

// adviseResume returns the way back to service after a repair that is done. c.state.Next must begin
// with the resume command. The rest of it, about undo and discard, is not repeated here.
func (c *checkRun) adviseResume() advice.Text {
	const repaired = "the stores are repaired: start no TiKV yet"
	resume := c.state.Next[:1]
	switch {
	case c.nodes.Stores != nil:
		return advice.Say("%s; bring the cluster back: %s", repaired, resume)
	// PD may be unable to start as it is. It has no majority, or so little is known of it that the
	// command has a placeholder for its URL.
	case c.lacksMembers() || slices.Contains(resume[0].Command, advice.Arg{Text: "PD-URL"}):
		return advice.Say("%s; bring PD and TiKV back by these steps: %s", repaired,
			c.command("inspect", literal("--pd-steps"), slices.Concat(c.pds, resume.Dirs())))
	}
	return advice.Say("%s; start PD, and then: %s", repaired, resume)
}

// lacksMembers tells whether the given directories of PD are no majority of its members. It is
// false with a deployment, where hasLostPD decides.
func (c *checkRun) lacksMembers() bool {
	return c.pd != nil && !c.pd.Majority() && c.nodes.PDs == nil
}

// adviseMembers returns the way to a majority of PD; nil if it has one.
func (c *checkRun) adviseMembers() advice.Text {
	if !c.lacksMembers() {
		return nil
	}
	missing := advice.Say("missing: %s of PD (%s); if they still exist, PD can start. To check "+
		"them, name their directories, too",
		text.Plural(c.pd.Voters-c.pd.Given, "member", "members"), strings.Join(c.pd.Lost, ", "))
	if len(c.Stores) == 0 {
		return advice.Say("%s; if they are gone for good, add the directories of all stores, and "+
			"check again", missing)
	}
	return advice.Say("%s; the stores need no repair; ONLY if those members are gone for good, "+
		"give PD a majority by these steps: %s", missing,
		c.command("inspect", literal("--pd-steps"), slices.Concat(c.pds, c.usableDirs())))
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
	if c.nodes.Live != nil {
		curl = c.nodes.Live.Curl
	}
	if c.pd != nil && len(c.pd.Newest.ClientURLs) > 0 {
		url = c.pd.Newest.ClientURLs[0]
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
