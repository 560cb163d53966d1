package collect

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// earlierPlan is what a report needs of the plan of an earlier repair, in all its formats.
type earlierPlan struct {
	Failed      []uint64            `json:"failed_stores"`
	ToTS        mvcc.TS             `json:"to_ts"`
	Consistency *report.Consistency `json:"consistency"`
	Mend        *struct{}           `json:"mend"` // set for a mend, which decides no transactions
}

// addEarlierRepairs copies two facts from the undo files of earlier repairs into the report:
//   - FailedBefore: the stores that these repairs have given up. If one returns, its data are old.
//   - Earlier: why transactions may be partial after the last repair. That repair has removed
//     evidence such as the lost peers, so a new plan could take the cluster for sound.
//
// It also sets c.repaired if a repair has changed the store. It cannot see a repair whose undo
// files were discarded. Unreadable undo files become a problem of the report.
func (c *collector) addEarlierRepairs(repairs []*journal.Tx) error {
	for _, tx := range repairs {
		if tx.J.State != journal.Done && tx.J.State != journal.Unreadable {
			continue
		}
		var p struct {
			Cluster *earlierPlan `json:"cluster_plan"`
		}
		err := tx.Plan(&p)
		if errs.Unreadable(err) || tx.J.State == journal.Unreadable {
			c.head.Problems = append(c.head.Problems, problem.Describe([]problem.Problem{
				&problem.LostUndoFiles{Dir: c.store.Layout.Dir, Repair: tx.J.PlanID}})...)
		} else if err != nil {
			return err
		}
		c.repaired = c.repaired || tx.J.Command != "clean" // clean changes no records
		if p.Cluster == nil || p.Cluster.Mend != nil {
			continue
		}
		c.head.FailedBefore = append(c.head.FailedBefore, p.Cluster.Failed...)
		var result struct {
			After replicastate.Fingerprint `json:"fingerprint_after"`
		}
		// The doubt holds only while the store is as that repair has left it, which the fingerprint
		// shows. If the result is unreadable, the doubt is left out.
		if err := tx.Result(&result); err == nil && result.After == c.head.Fingerprint {
			c.head.Earlier = p.Cluster.doubt()
		}
	}
	slices.Sort(c.head.FailedBefore)
	c.head.FailedBefore = slices.Compact(c.head.FailedBefore)
	return nil
}

// doubt returns why transactions may be partial or missing after the plan. It returns nil if they
// are verified to be consistent, and lost stores cannot have had others. A plan without a
// Consistency counts as verified only if it is a rewind.
func (p *earlierPlan) doubt() *report.Consistency {
	mayMissCommits := p.Consistency != nil && p.Consistency.Outage != nil &&
		p.Consistency.Outage.WorkedUntil != 0
	switch {
	case p.Consistency == nil && p.ToTS == 0:
		return &report.Consistency{State: report.TxnsNotProvable, NoEvidence: true}
	case !p.Consistency.Verified() || mayMissCommits:
		p.Consistency.Partial = nil // the list is too long for the head of a report
		return p.Consistency
	}
	return nil
}
