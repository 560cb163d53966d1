package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Reading the old rows of large stores can take hours, and nobody is served meanwhile. This file
// decides whether check, and the recover that it advises, leave them unread.

// KnowsEnough tells whether the quick checks of some stores show a lost quorum. The cluster then
// needs a repair, whatever its old rows are like. failed counts the directories without a result.
func KnowsEnough(stores []*check.CheckResult, failed int) bool {
	return slices.ContainsFunc(check.CheckTogether(stores, failed).Problems, showsNoQuorum)
}

// hintsAtDamage tells whether a repair must search all files.
func (c *recommender) hintsAtDamage() bool {
	isDamage := func(p problem.Problem) bool { return !isAboutMissing(p) }
	return slices.ContainsFunc(c.errorsOfStores(), isDamage) ||
		slices.ContainsFunc(c.allProblems(), mayBeLostRecord)
}

// mayBeLostRecord tells whether a problem names raft records of a region that has no region record
// (State is ""). They may be harmless leftovers, or damage may have destroyed the region record. A
// single store cannot tell, so it only warns. The planner can, from the other replicas.
func mayBeLostRecord(p problem.Problem) bool {
	leftover, ok := problem.Facts(p).(*problem.RegionLeftover)
	return ok && leftover.State == ""
}

// hasReadAll tells whether check has read the old rows of all stores.
func (c *recommender) hasReadAll() bool { return !c.Quick && !c.HasRunningStore() }

// advisesQuick tells whether the commands of all choices get --quick. Small stores never do: their
// second reading takes seconds, and leaves no step for later.
func (c *recommender) advisesQuick() bool {
	return c.IsLarge && c.recovery.seemsIntact && (c.hasReadAll() || len(c.missing) > 0)
}

// adviseQuick says what --quick leaves out, if the command has that flag. slower is the alternative
// without it.
func (c *recommender) adviseQuick() (risk, slower hint.Message) {
	const leftOut = "leaves old SSTs unread"
	if slices.Contains(hint.FlagNames(c.FlagsSharedWith("recover")), "quick") {
		return hint.Words("with --quick, the command " + leftOut), nil
	}
	if !c.advisesQuick() {
		return nil, nil
	}
	forecast := c.recovery.Forecast
	quick := humanize.RoughDuration(forecast.Quick)
	if c.hasReadAll() {
		return hint.Say("check has read all data, and has found no damage. With --quick, the "+
			"command does not repeat that, and takes %s", quick), nil
	}
	if c.HasRunningStore() { // only a dry run knows how much --quick reads
		quick = "a minute or more"
	}
	return hint.Say("with --quick, the command takes %s, and %s. status says how to read "+
			"them later", quick, leftOut),
		hint.Say("or without --quick: read the SSTs first, in %s",
			humanize.RoughDuration(max(c.ReadTime, forecast.All)))
}

// listRereads returns the steps after a repair with --quick that this check has done.
func (c *recommender) listRereads() []restart.RereadCommand {
	switch {
	case !c.Checksums && !c.hasReadAll():
		return nil
	case c.ComparesReplicas() && len(c.Replicas.NotChecked) == 0:
		return []restart.RereadCommand{restart.RereadChecksums, restart.RereadReplicas}
	}
	return []restart.RereadCommand{restart.RereadChecksums}
}
