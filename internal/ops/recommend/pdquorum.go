package recommend

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file tells whether PD has a majority of its members, and advises how to get one back.
//
// With --tiup or --kube, check knows which members are gone: silent, or empty. Without a
// deployment, it knows only the directories that were typed; the other members may well be sound.

// hasLostPDQuorum tells whether at least half of PD's members in a deployment are gone, or of
// those that etcd lists. c.Nodes.PDs has only the remaining members.
func (c *recommender) hasLostPDQuorum() bool {
	if live := c.Nodes.Live; live != nil && live.PD != nil && !live.PD.New {
		return false // it has a leader, so its silent members may well run
	}
	gone := c.Nodes.Gone.Members
	return gone > 0 && gone >= len(c.Nodes.PDs) || c.setup.members.NeedsRevival
}

// nextRevival returns the next step if PD has lost its majority: resume gives it a new one.
func (c *recommender) nextRevival() NextAction {
	goneServers := c.adviseBringingServersBack()
	if goneServers == nil && c.pdSummary != nil {
		goneServers = hint.Words("missing in PD: " + strings.Join(c.pdSummary.Lost, ", "))
	}
	if c.Nodes.Cluster.Capabilities().HoldsServers { // otherwise resume prints the lines for that
		goneServers = hint.Join(goneServers, c.Nodes.Live.adviseStop())
	}
	return do(Resume, "ONLY if they are permanently lost, let resume restore PD's quorum",
		c.resumeCommand()).given(goneServers)
}

// waitsForSilentPD tells whether no store runs, beside a PD that runs and does not answer. That is
// how a supervisor leaves a PD whose members cannot reach each other. check has then seen neither
// its files nor its records, so it cannot tell whether a start would help.
func (c *recommender) waitsForSilentPD() bool {
	isSilent := c.Nodes.Live.hasRunningPD() && c.Nodes.Live.PD == nil
	resumeComesNext := c.hasLostPDQuorum() || c.awaitsResume()
	return isSilent && !c.HasRunningStore() && !resumeComesNext && !c.isNarrowCheck()
}

// nextForSilentPD returns the steps after which check can read the files of PD.
func (c *recommender) nextForSilentPD() NextAction {
	stop := c.stepThatHalts("PD", c.nodesAt(c.Nodes.PDs...))
	if c.Nodes.Cluster.Capabilities().StartsServers { // a halted member would start again
		flags := append(hint.Args("--quick"), c.withoutFlag(c.Nodes.Gone.Without)...)
		stop = restart.Step{What: "Let recover stop the cluster. It asks before any change",
			Run: c.command("recover", flags, c.StoreDirs)}
	}
	return NextAction{Kind: Prepare, Steps: []restart.Step{stop, c.stepThatChecksAgain()},
		Conditions: hint.Join(c.describeMissing(),
			hint.Words(c.describeSoundStores()+", but PD does not answer")),
		Reason: hint.Words("if it has just started, wait a minute, and check again. Otherwise, " +
			"let check read its files:")}
}

// lacksMajorityOfPDDirs tells whether the given directories of PD are no majority of its members.
// It is false with a deployment, where hasLostPDQuorum decides.
func (c *recommender) lacksMajorityOfPDDirs() bool {
	return c.pdSummary != nil && !c.pdSummary.Majority() && c.Nodes.PDs == nil
}

// nextForPDMajority returns the way to a majority of PD, unless it has one.
func (c *recommender) nextForPDMajority() NextAction {
	if !c.lacksMajorityOfPDDirs() || c.hasSplitPD() {
		return NextAction{}
	}
	missing := hint.Say("missing: %s (%s); if they still exist, PD can start. To check "+
		"them, add their directories",
		humanize.Plural(c.pdSummary.Voters-c.pdSummary.Given, "PD member", "PD members"),
		strings.Join(c.pdSummary.Lost, ", "))
	if len(c.Stores) == 0 {
		return do(Check, "if they are permanently lost, add the directories of all stores, and "+
			"check again", nil).given(missing)
	}
	steps := c.command("inspect", hint.Args("--pd-steps"), slices.Concat(c.PDDirs, c.usableDirs()))
	return do(RestorePD, "ONLY if those members are permanently lost, restore PD's majority with "+
		"these steps", steps).given(missing, hint.Words(c.describeSoundStores()))
}

// hasSplitPD tells whether the given members of PD have different histories.
func (c *recommender) hasSplitPD() bool { return c.pdSummary != nil && c.pdSummary.Split != nil }

// nextForSplitPD returns the way to a PD that continues only the history of one member.
func (c *recommender) nextForSplitPD() NextAction {
	how, command := "These steps keep", c.command("inspect", hint.Args("--pd-steps"),
		slices.Concat(c.PDDirs, c.usableDirs()))
	if c.hasDeployment() {
		how, command = "resume starts the cluster, and keeps", c.resumeCommand()
	}
	next := do(Prepare, fmt.Sprintf("%s. %s only the member in %s, which has served last",
		startNoServer, how, c.pdSummary.Newest.Dir), command)
	next.offersResume = c.hasDeployment()
	return next.given(hint.Words(c.describeSoundStores() + ", but PD does"))
}
