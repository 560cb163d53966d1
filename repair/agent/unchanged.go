package agent

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// A plan is valid only for the store as its report has described it. This file compares the
// fingerprints in the plan with those of the store now.

// checkUnchanged refuses if the store, or a region that the plan changes, differs from the report
// that the plan was made from. It also refuses an old plan that this version cannot carry out.
//
// The report of a damaged store describes its healed view. So checkUnchanged first heals the view,
// if the plan says so and this run has not done it yet.
func (a *storeChange) checkUnchanged() error {
	if a.plan.Outdated != "" {
		return a.mismatchError("an older version of tikv-repair made the plan: "+a.plan.Outdated,
			Instead(a.plan))
	}
	if a.storePlan.Heal && a.heal == nil { // an interrupted run, or apply
		var err error
		if a.heal, err = heal.All(a.Store, a.threads, a.plan.Mend.Asked()); err != nil {
			return err
		}
		a.Problems = report.StoreProblems(a.Store)
	}
	for _, act := range a.storePlan.Actions {
		current, err := a.peerFingerprint(act.RegionID)
		if err != nil {
			return err
		}
		// act.Old is the fingerprint that the plan expects. Zero means that it expects no record.
		expectsNoRecord := act.Old == plan.Fingerprint{}
		r, recorded := a.Store.Region(act.RegionID)
		if act.Kind == plan.ActionTombstone && expectsNoRecord && recorded && !r.Live() {
			continue // the plan may replace an older tombstone, whatever it contains
		}
		if current != act.Old {
			return a.mismatchError(fmt.Sprintf("region %d has changed since the plan was made",
				act.RegionID), commit.PlanAgain(a.Store))
		}
	}
	return a.checkFingerprint()
}

// checkFingerprint refuses if the store differs from the report that the plan was made from.
func (a *storeChange) checkFingerprint() error {
	current, err := report.Fingerprint(a.Store)
	if err != nil {
		return err
	}
	if current != a.storePlan.Fingerprint {
		return a.mismatchError("the store has changed since its report: TiKV was started on it, or "+
			"another repair was done", commit.PlanAgain(a.Store))
	}
	return nil
}

// peerFingerprint returns the fingerprint of a region on this store. It is zero if the region has
// no record.
func (a *storeChange) peerFingerprint(id uint64) (plan.Fingerprint, error) {
	r, ok := a.Store.Region(id)
	if !ok {
		return plan.Fingerprint{}, nil
	}
	raw, have, err := a.Store.Raft.RaftState(id)
	if err != nil {
		return plan.Fingerprint{}, err
	}
	if !have {
		raw = nil
	}
	first, last, _, err := a.Store.Raft.Bounds(id)
	return report.PeerFingerprint(r, raw, first, last), err
}

func (a *storeChange) mismatchError(reason string, next advice.Text) error {
	return commit.Mismatch(a.Store, a.plan, reason, next)
}
