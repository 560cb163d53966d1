package recommend

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
)

// This file chooses the loss summary that check prints above its next step.

// Loss is the data loss of a repair.
type Loss struct {
	// Summary is nil if there is no repair to speak of, or if nothing is known about it.
	Summary *loss.Summary
	// IsPast: the repair is done. Otherwise it is the recommended one.
	IsPast bool
}

// findLoss returns the loss of the repair that a step recommends. For any other step, it returns
// that of the last repair, as long as that matters.
func (c *recommender) findLoss(next NextAction) Loss {
	past := c.LastRepair.LossSummary
	announce := func(planned *loss.Summary) Loss {
		// A plan lacks the replication tasks if PD runs, or if the repair is of one store.
		planned = summarize.AddTasks(planned, c.pdSummary)
		return Loss{Summary: loss.Merge(planned, past.Permanent())}
	}
	switch {
	case next.Kind == Recover || next.Kind == RecoverOnline:
		if planned := c.recovery.summarizeLoss(); planned != nil {
			return announce(planned)
		}
	case next.Kind == RepairStore && c.mending != nil:
		return announce(c.mending.StoreLoss)
	case next.Kind == RepairStore:
		return announce(c.deletion.StoreLoss)
	case c.awaitsResume():
		return Loss{Summary: past, IsPast: true}
	}
	return Loss{Summary: past.Permanent(), IsPast: true}
}

// summarizeLoss returns the loss of the recommended choice; nil if no dry run has made a plan.
func (r *recovery) summarizeLoss() *loss.Summary {
	p := cmp.Or(r.Plan, r.planWithoutRewind, r.survey)
	if p == nil {
		return nil
	}
	s := *summarize.Plan(p)
	// If the dry run has ended before it has counted the commits, the choice has an estimate.
	if deleted := r.Deletion; deleted != nil && p.DeletedCommits == nil {
		s.Deleted = summarize.Rewind(deleted.T, deleted.DeletedCommits, deleted.Newest)
		if m := s.Missing; m != nil && m.OnLostStores {
			s.Missing = m.WithRewind(deleted.T)
		}
	}
	// Only a dry run that has come to its end shows that nothing is lost.
	if r.Err != nil && s.IsEmpty() {
		s.Unchecked = []string{string(plan.CheckDeleted)}
	}
	return &s
}
