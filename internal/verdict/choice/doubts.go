package choice

import (
	"cmp"
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// This file describes what no choice repairs, and what stays open without a rewind. check, the
// previews and the page share these sentences. They have no full stop.

// DescribeUnseenLoss warns of the commits that no count includes. It returns "" if the survivors
// are proven to have all commits. c may be nil.
func DescribeUnseenLoss(c *plan.Consistency) string {
	if c == nil || c.Outage == nil || c.Outage.WorkedUntil == 0 {
		return ""
	}
	const warning = "Commits that reached only the lost stores cannot be recovered or counted"
	if c.Outage.WorkedUntilTime == "" {
		return warning
	}
	return warning + ". The cluster was running until " + c.Outage.WorkedUntilTime + " or later"
}

// DescribePartial names a partially committed transaction, and the first key that it is missing.
func DescribePartial(t plan.PartialTxn) string {
	first := t.Missing[0]
	key := "key " + text.Hex(first.Key)
	switch d := first.Decoded; {
	case first.Table == "":
		key = "key " + text.Shorten(d.String())
	case d.Handle != nil:
		key = fmt.Sprintf("row %d of %s", *d.Handle, first.Table)
	default:
		key += " of " + first.Table
	}
	if more := len(t.Missing) - 1; more > 0 {
		key += ", and " + text.Count(more, "more key", "more keys")
	}
	return fmt.Sprintf("%s is missing %s", t.StartTS, key)
}

// DiffCaption stands above the command that DiffFlags completes.
const DiffCaption = "List the surviving changes that may be inconsistent"

// DiffFlags returns the flags of diff for the period in which kept commits may be partial. It
// returns nil if the plan keeps no commit after a sign of lag.
func DiffFlags(p *plan.Plan) []advice.Arg {
	c := p.Verdict()
	if c == nil || c.Torn+c.Behind.Regions+c.Silent.Regions == 0 {
		return nil
	}
	from, to := cmp.Or(c.SilentSince, c.TS), cmp.Or(p.ToTS, c.Newest)
	if o := c.Outage; o.IsPartial() && o.Stopped != 0 {
		// No file says when the stores failed, so allow for a lag of a minute. The rest of the wait
		// would bury the few commits that matter.
		to = min(to, mvcc.FromTime(o.Stopped.Time().Add(plan.ShortRewind), false))
		if from == 0 || o.IsTooLate(from) { // GC has passed the signs, so no rewind is offered
			from = consistent.Before(o.Stopped, plan.ShortRewind)
		}
	}
	if from == 0 || from >= to {
		return nil
	}
	return []advice.Arg{{Text: "--from"}, {Text: from.RFC3339()}, {Text: "--to"},
		{Text: to.RFC3339()}}
}

// QuickRisk is the loss that --quick can add if a region has only one replica left.
const QuickRisk = "If one is damaged, only a full repair can restore its rows from the raft log"
