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

// nextStart returns the next step of stores that need no repair. It does not exist if that is not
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
	switch forSetup := c.nextForSetup(); {
	case c.isNarrowCheck(): // it has checked too little to advise a start
		return NextAction{}
	case len(c.listFullDirs()) > 0:
		return forSetup
	case len(c.Stores) == 0: // check has read no store
		return c.nextForPDMajority()
	case c.hasSetupErrorWithOwnStep() && (c.awaitsResume() || c.hasRecoverPlan() && !c.noQuorum):
		return forSetup
	case c.awaitsResume():
		return c.nextResume()
	case c.joined && (!c.hasRecoverPlan() || c.noQuorum):
		// Only a plan and a quorum show that the cluster can start.
		return NextAction{}
	case c.needsIsolation():
		return c.nextIsolation().
			given(c.describeMissing(), c.adviseLateStart(), hint.Words(c.describeSoundStores()))
	case c.hasSplitPD():
		return c.nextForSplitPD().given(c.describeMissing())
	case c.setup.members.Moved:
		return do(Resume, "give PD its new address, and start the cluster", c.resumeCommand()).
			given(c.describeMissing(), hint.Say("%s, but the PD disks come from %s",
				c.describeSoundStores(), strings.Join(c.pdSummary.Newest.PeerURLs, ", ")))
	case c.joined && c.hasLostPDQuorum():
		return c.nextRevival()
	case c.waitsForSilentPD():
		return c.nextForSilentPD()
	case forSetup.Exists():
		return forSetup
	case !c.joined: // one store alone
		return c.thenEndHold(NextAction{Kind: Start}.
			given(c.adviseMovedStores(), c.adviseSoundStore(), c.adviseFor(), c.adviseOnTasks()))
	case c.lacksMajorityOfPDDirs():
		return c.nextForPDMajority().
			given(c.describeOtherPDs(), c.describeMissing(), c.adviseLateStart())
	}
	next := c.nextWithoutRemoved()
	if !next.Exists() {
		next = c.nextPlainStart()
	}
	next.Steps = append(next.Steps, c.stepsForLostPods()...)
	return c.thenEndHold(next.given(c.describeOtherPDs(), c.adviseUncheckedPD(),
		c.adviseMovedStores(), c.adviseFor(), c.adviseLateStart(), c.adviseOnTasks()))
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

// nextPlainStart says to start the cluster, and names the stores that it can do without.
func (c *recommender) nextPlainStart() NextAction {
	start := func(rest string) NextAction {
		return NextAction{Kind: Start, Reason: c.sayNothingToRepair(rest)}
	}
	switch missing := c.describeMissing(); {
	case c.LastRepair.LossSummary.ForbidsTiDB():
		return start(". PD and TiKV can start, but TiDB must not. status says how to export the "+
			"rows").given(missing, c.describeUnusable())
	case missing != nil:
		return start(": all regions have a quorum without them. Start the cluster").
			given(missing).or(c.adviseReplacement())
	case len(c.unusable) > 0:
		return start(": no region has a peer there. Start the cluster without that directory").
			given(c.describeUnusable())
	case c.isUnlocated(): // people in a hurry read only the last line
		return start(": start the cluster, unless it is a copy")
	}
	return start(": start the cluster")
}

// adviseOnTasks names the replication tasks that would continue at a start; nil if there are none.
// A backup that was restored in its old place looks like an intact cluster, but the sinks are ahead
// of it.
func (c *recommender) adviseOnTasks() hint.Message {
	if c.pdSummary == nil {
		return nil
	}
	var names []string
	for _, f := range c.pdSummary.Tasks {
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
		c.command("inspect", hint.Args("--pd-steps"), c.usableDirs()))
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

// nextResume returns the way back to service after a repair that is done.
func (c *recommender) nextResume() NextAction {
	last := c.LastRepair
	next := do(Resume, "start PD, and then", resumeAfter(last))
	switch {
	case c.hasDeployment():
		next = do(Resume, "bring the cluster back", c.addIsolateFlag(next.Command))
	case c.Location.HasMoved():
		return c.nextIsolation().given(hint.Words("the stores are repaired"))
	// PD may be unable to start as it is. It has no majority, or nobody has seen it.
	case c.lacksMajorityOfPDDirs() || len(c.PDDirs) == 0 && last.PDURL == "":
		next = do(Resume, "bring PD and TiKV back by these steps",
			c.command("inspect", hint.Args("--pd-steps"), slices.Concat(c.PDDirs, last.StoreDirs)))
	case last.PDURL == "":
		next = do(Resume, "start PD, "+relocation.SetURL+", and then", next.Command).
			given(c.adviseMovedStores())
	}
	return next.given(hint.Words("the stores are repaired: do not start TiKV yet"))
}
