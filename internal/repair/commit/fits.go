package commit

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Mismatch is the error of a store that does not fit a plan.
func Mismatch(s *scan.Store, p *plan.Plan, reason string, next hint.Message) *errs.Error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "apply plan " + p.PlanID,
		Path: s.Layout.Dir, Reason: reason, Advice: next}
}

// PlanAgain is the next step if a store has changed since its report.
func PlanAgain(s *scan.Store) hint.Message {
	return hint.Say("`collect %D -o FILE`, then plan again with all reports", s.Layout.Dir)
}

// Blocked refuses a plan with a problem that the operator has not accepted.
func Blocked(s *scan.Store, p *plan.Plan) error {
	blocking := p.Blocking()
	if len(blocking) == 0 {
		return nil
	}
	// The flags of the problem's next step belong to plan, not to the running command.
	return Mismatch(s, p, "the plan has the problem "+blocking[0].Name+": "+blocking[0].What,
		hint.Say("plan again; %s", blocking[0].Next))
}

// PartOf returns a store's part of a plan. It refuses a plan that is not for this store, or that
// has open questions.
func PartOf(s *scan.Store, p *plan.Plan) (*plan.StorePlan, error) {
	id := s.Ident
	refuse := func(reason string, next hint.Message) (*plan.StorePlan, error) {
		return nil, Mismatch(s, p, reason, next)
	}
	switch {
	case !p.Final:
		return refuse("the plan has "+humanize.Plural(len(p.Questions), "open question",
			"open questions"),
			hint.Say("`collect --answer PLAN %D -o FILE`, on each store that has to answer; "+
				"then plan again", s.Layout.Dir))
	case p.ClusterID != id.ClusterID:
		return refuse(fmt.Sprintf("the plan is for cluster %d, this store belongs to cluster %d",
			p.ClusterID, id.ClusterID), hint.Say("pass the plan of this cluster"))
	case slices.Contains(p.FailedStores, id.StoreID):
		return refuse(fmt.Sprintf("the plan removes store %d from the cluster as failed: "+
			"its data must never come back", id.StoreID),
			hint.Say("to keep the store, plan again with its report and without it in "+
				"--failed-stores, before you start the other stores"))
	}
	part := p.Store(id.StoreID)
	if part == nil {
		return refuse(fmt.Sprintf("the plan has no part for store %d", id.StoreID), PlanAgain(s))
	}
	return part, nil
}
