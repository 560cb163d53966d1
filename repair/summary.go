package repair

import (
	"time"

	"github.com/tikv-repair/tikv-repair/plan"
)

// Summary is all that the operator is told before a repair writes: its changes, losses, problems,
// space and time. It is plain data. The screen and the page are made from it.
type Summary struct {
	// Plan has the changes, losses and problems of the cluster. It need not be final.
	Plan *plan.Plan
	// Reports are those of which the plan was made; nil if an interrupted repair continues.
	Reports *plan.Input
	// Stores are the previews of the stores that change or have problems of their own.
	Stores []*Result
	// Loss is the data that readers lose by a rewind; nil without one.
	Loss *Loss
	// EnoughSpace: all stores are known to have room for the repair, and for their new replicas.
	EnoughSpace bool
	// Takes estimates the time from the operator's yes to the end; 0: unknown.
	Takes time.Duration
	// DroppedTails describe the incomplete ends of files, which TiKV would drop, too.
	DroppedTails []string
}

// show hands the summary to the caller, once. A run that fails after planning shows it too.
func (c *conductor) show() {
	if c.summary != nil || c.res.Plan == nil || c.res.DoneBefore {
		return
	}
	c.summary = &Summary{Plan: c.plan, Reports: c.reports, Loss: c.res.Loss,
		DroppedTails: c.tails, Takes: timeNeeded(c.members)}
	for _, m := range c.members {
		if m.Changes || len(m.Result.Problems) > 0 {
			c.summary.Stores = append(c.summary.Stores, m.Result)
		}
	}
	c.summary.checkSpace()
	if c.reports != nil { // this run has made the plan, and changes it no more
		c.plan.Seal()
	}
	for _, m := range c.members {
		if m.Result.PlanHash != c.plan.Hash {
			m.amended = c.plan
		}
	}
	if c.o.Show != nil {
		c.o.Show(c.summary)
	}
}
