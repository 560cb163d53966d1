package recommend

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/admission"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file has the next step of check for stores that need no repair. Mostly that is to start the
// cluster, but PD may need a majority first.

// nextStart returns the next step of stores that need no repair. Its text is nil if that is not
// known. It replaces the advice of the problems that covers selects, and of those of the setup.
func (c *recommender) nextStart(covers func(problem.Problem) bool) NextAction {
	next := c.chooseStart()
	next.covers = func(p problem.Problem) bool {
		hasNoStep := hasType[*problem.ClusterVersion](p) && next.Steps == nil
		return covers(p) || next.Kind == Prepare && hasType[*problem.PDHistories](p) ||
			c.isCuredBySetupSteps(p) && !hasNoStep && !c.awaitsResume()
	}
	return next
}

func (c *recommender) chooseStart() NextAction {
	say := func(kind Kind, lines ...hint.Message) NextAction {
		return NextAction{Kind: kind, Text: joinAdvice(lines...)}
	}
	switch forSetup := c.nextForSetup(); {
	case c.isNarrowCheck(): // it has checked too little to advise a start
		return NextAction{}
	case len(c.listFullDirs()) > 0:
		return forSetup
	case len(c.Stores) == 0: // check has read no store
		return say(Other, c.advisePDMajority())
	case c.hasSetupErrorWithOwnStep() && (c.awaitsResume() || c.hasRecoverPlan() && !c.noQuorum):
		return forSetup
	case c.awaitsResume():
		return say(Resume, c.adviseResume())
	case c.joined && (!c.hasRecoverPlan() || c.noQuorum):
		// Only a rehearsed plan and a quorum show that the cluster can start.
		return NextAction{}
	case c.needsIsolation():
		return say(Resume, c.describeMissing(), c.adviseLateStart(), c.adviseIsolation())
	case c.hasSplitPD():
		return say(Prepare, c.describeMissing(), c.adviseOneHistory())
	case c.setup.members.Moved:
		return say(Resume, c.describeMissing(), hint.Say("%s, but the PD disks come from %s; "+
			"give PD its new address, and start the cluster: %s", c.describeSoundStores(),
			strings.Join(c.pdSummary.Newest.PeerURLs, ", "), c.resumeCommand()))
	case c.joined && c.hasLostPDQuorum():
		return say(Resume, c.adviseRevival())
	case c.waitsForSilentPD():
		return c.nextForSilentPD()
	case forSetup.Text != nil:
		return forSetup
	case !c.joined: // one store alone
		return say(Start, c.adviseMovedStores(), c.adviseSoundStore(), c.adviseFor(),
			c.adviseOnFeeds(), c.adviseEndOfHold())
	case c.lacksMajorityOfPDDirs():
		return say(Other, c.describeOtherPDs(), c.describeMissing(), c.adviseLateStart(),
			c.advisePDMajority())
	}
	next := c.nextWithoutRemoved()
	if next.Text == nil {
		next = say(Start, c.advisePlainStart())
	}
	next.Text = joinAdvice(c.describeOtherPDs(), c.adviseUncheckedPD(), c.adviseMovedStores(),
		c.adviseFor(), c.adviseLateStart(), c.adviseOnFeeds(), next.Text, c.adviseEndOfHold())
	next.Steps = append(next.Steps, c.stepsForLostPods()...)
	return next
}

// describeSoundStores says that check has found nothing to repair, and claims no more than it has
// read.
func (c *recommender) describeSoundStores() string {
	switch {
	case c.HasRunningStore():
		return "the region records need no repair (the rows of running stores were not read)"
	case c.Quick:
		return "as far as a quick check shows, the stores need no repair"
	}
	return "the stores need no repair"
}

// sayNothingToRepair continues with rest. It claims no more than check has read.
func (c *recommender) sayNothingToRepair(rest string) hint.Message {
	switch {
	case c.HasRunningStore():
		return hint.Words("the region records show nothing to repair" + rest)
	case c.Quick:
		return hint.Words("a quick check finds nothing to repair" + rest)
	}
	return hint.Words("nothing to repair" + rest)
}

// advisePlainStart says to start the cluster, and names the stores that it can do without.
func (c *recommender) advisePlainStart() hint.Message {
	if c.LastRepair.LossSummary.ForbidsTiDB() {
		return joinAdvice(c.describeMissing(), c.describeUnusable(), c.sayNothingToRepair(". PD "+
			"and TiKV can start, but TiDB must not. status says how to export the rows"))
	}
	if missing := c.describeMissing(); missing != nil {
		return joinAdvice(missing, c.sayNothingToRepair(": all regions have a quorum "+
			"without them. Start the cluster"), c.adviseReplacement())
	}
	if len(c.unusable) > 0 {
		return joinAdvice(c.describeUnusable(), c.sayNothingToRepair(": no region has a "+
			"peer there. Start the cluster without that directory"))
	}
	if c.isUnlocated() { // people in a hurry read only the last line
		return c.sayNothingToRepair(": start the cluster, unless it is a copy")
	}
	return c.sayNothingToRepair(": start the cluster")
}

// adviseOnFeeds names the feeds that would continue at a start; nil if there are none. A backup
// that was restored in its old place looks like an intact cluster, but the sinks are ahead of it.
func (c *recommender) adviseOnFeeds() hint.Message {
	if c.pdSummary == nil {
		return nil
	}
	var names []string
	for _, f := range c.pdSummary.Feeds {
		if f.State == "" {
			names = append(names, f.String())
		}
	}
	if names == nil {
		return nil
	}
	tasks := "these tasks continue when the cluster starts: " + strings.Join(names, ", ")
	if c.LastRepair.Phase == undo.Done && c.LastRepair.LossSummary.LosesCommits() {
		return hint.Words(tasks + ". The repair has lost commits, so first let resume pause " +
			"them: docs/runbooks/backups.md")
	}
	return hint.Words(tasks + ". If you have restored an older backup here, first pause " +
		"them: docs/runbooks/restore.md#restore-in-place")
}

// adviseLateStart names the stores whose votes could cost a commit; nil if there are none.
func (c *recommender) adviseLateStart() hint.Message {
	var stores []admission.Store
	for _, s := range c.usable {
		stores = append(stores, s.Admission())
	}
	late := admission.FindLateStarters(stores)
	if len(late) == 0 || len(late) == len(stores) {
		return nil
	}
	return hint.Words("far behind: " + strings.Join(late, ", ") + "; if a disk there is an " +
		"older copy, start its TiKV a minute after the others, or the last commits can be lost")
}

// adviseUncheckedPD warns of a start without a look at PD; nil if check has seen PD.
func (c *recommender) adviseUncheckedPD() hint.Message {
	if len(c.PDDirs) > 0 || c.Nodes.Live.hasRunningPD() {
		return nil
	}
	return hint.Say("PD was not checked. If it is lost, do not let a new PD bootstrap a new "+
		"cluster. Follow these steps: %s",
		c.command("inspect", literal("--pd-steps"), c.usableDirs()))
}

// resumeCommand returns a resume whose --without names the nodes that are gone or unusable.
func (c *recommender) resumeCommand() hint.Message {
	others := c.nodesToLeaveOut(c.Nodes.Gone.WithoutAtResume)
	return c.command("resume", c.withoutFlag(others), c.StoreDirs)
}

// withoutFlag returns a --without for the stores that are gone, and for other nodes.
func (c *recommender) withoutFlag(others []string) []hint.Arg {
	var goneStores []string
	for _, m := range c.Nodes.Gone.Stores {
		goneStores = append(goneStores, cmp.Or(m.Host, m.Node))
	}
	return listFlagArgs("--without", slices.Concat(slices.Compact(goneStores), others))
}

// adviseResume returns the way back to service after a repair that is done. The first command of
// c.LastRepair.Next must be resume. The others, undo and discard, are not repeated here.
func (c *recommender) adviseResume() hint.Message {
	const repaired = "the stores are repaired: do not start TiKV yet"
	resume := c.LastRepair.Next[:1]
	lacksURL := slices.Contains(resume[0].Command, relocation.URLArg(""))
	switch {
	case c.hasDeployment():
		return hint.Say("%s; bring the cluster back: %s", repaired, c.addIsolateFlag(resume))
	case c.Location.HasMoved():
		return hint.Say("the stores are repaired; %s", c.adviseIsolationByHand())
	// PD may be unable to start as it is. It has no majority, or nobody has seen it.
	case c.lacksMajorityOfPDDirs() || len(c.PDDirs) == 0 && lacksURL:
		return hint.Say("%s; bring PD and TiKV back by these steps: %s", repaired,
			c.command("inspect", literal("--pd-steps"), slices.Concat(c.PDDirs, resume.Dirs())))
	case lacksURL:
		return joinAdvice(hint.Words(repaired), c.adviseMovedStores(),
			hint.Say("start PD, %s, and then: %s", relocation.SetURL, resume))
	}
	return hint.Say("%s; start PD, and then: %s", repaired, resume)
}
