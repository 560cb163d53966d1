package recommend

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// After the loss of a site, reading all old rows can take hours, and nobody is served meanwhile.
// This file decides whether the advised recover leaves that reading for later.

// savesLongRead tells whether --quick is worth an offer. Only advice that has not waited for the
// long reading makes one: the early advice, and that for running stores, whose rows check skips.
func (c *recommender) savesLongRead() bool {
	f := c.recovery.Forecast
	isLong := c.LongRead > 0 && f.All > c.LongRead && f.Quick < f.All
	return isLong && (c.IsEarly || c.HasRunningStore()) && len(c.missing) > 0 &&
		c.recovery.possibleIdentities == nil && !c.hintsAtDamage()
}

func (c *recommender) hintsAtDamage() bool {
	return len(c.errorsOfStores())+len(c.unusable) > 0 ||
		slices.ContainsFunc(c.allProblems(), mayBeLostRecord)
}

// advisesQuick tells whether the advised command gets --quick. Only then may another choice get it.
func (c *recommender) advisesQuick() bool {
	return c.savesLongRead() && isSafeWithQuick(c.recovery.Choice)
}

// isSafeWithQuick tells whether a bad old block, which --quick leaves for later, costs no more rows
// than in a full repair: see tests/real/quick_test.go. The exception is choice.QuickRisk.
//
// That does not hold if the plan deletes the only good copy of the block. The guard notices that,
// so the rehearsal must have run to its end, and must have needed no --force.
func isSafeWithQuick(c choice.Choice) bool {
	return c.Err == nil && len(c.Refusals)+len(c.Accepts) == 0
}

// adviseQuick says what --quick leaves out, if the command has that flag. otherSpeed is the
// alternative with or without it.
func (c *recommender) adviseQuick() (risk, otherSpeed hint.Message) {
	const leftOut = "finds no damage and no difference in old SSTs. " + choice.QuickRisk
	if slices.Contains(hint.FlagNames(c.FlagsSharedWith("recover")), "quick") {
		return hint.Words("with --quick, the command " + leftOut), nil
	}
	if !c.savesLongRead() {
		return nil, nil
	}
	r := c.recovery
	const readingLogs = time.Minute // the forecast counts only SSTs and blob files
	all := humanize.RoughDuration(r.Forecast.All + readingLogs)
	quick := humanize.RoughDuration(r.Forecast.Quick + readingLogs)
	if c.HasRunningStore() { // only a rehearsal knows how much --quick reads
		quick = "a minute or more"
	}
	if c.advisesQuick() {
		return hint.Say("with --quick, the command takes %s, and %s. resume says how to read "+
				"the SSTs later", quick, leftOut),
			hint.Say("or without --quick: read the SSTs first, in %s", all)
	}
	return nil, hint.Say("or with --quick: take %s instead of %s. That %s", quick, all, leftOut)
}

// listRereads returns the steps after a repair with --quick that this check has done.
func (c *recommender) listRereads() []restart.RereadCommand {
	switch {
	case !c.Checksums && (c.Quick || c.HasRunningStore()):
		return nil
	case c.ComparesReplicas() && len(c.Replicas.NotChecked) == 0:
		return []restart.RereadCommand{restart.RereadChecksums, restart.RereadReplicas}
	}
	return []restart.RereadCommand{restart.RereadChecksums}
}
