package agent

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
)

// A plan is valid only for the store as its report has described it. This file compares the
// fingerprints in the plan with those of the store now.

// checkUnchanged refuses if the store, or a region that the plan changes, differs from the report
// that the plan was made from. It also refuses an old plan that this version cannot carry out.
//
// The report of a damaged store describes its healed view. So checkUnchanged first heals the view,
// if the plan says so and this run has not done it yet.
func (sc *storeChange) checkUnchanged() error {
	if sc.plan.Outdated != "" {
		return sc.mismatchError("an older version of tikv-repair made the plan: "+sc.plan.Outdated,
			instead(sc.plan))
	}
	if sc.storePlan.Heal && sc.heal == nil { // in apply, or when a run continues
		var err error
		if sc.heal, err = salvage.All(sc.Store, sc.threads, sc.plan.Mend.Asked()); err != nil {
			return err
		}
		sc.Problems = collect.StoreProblems(sc.Store)
	}
	for _, act := range sc.storePlan.Actions {
		current, err := sc.peerFingerprint(act.RegionID)
		if err != nil {
			return err
		}
		// act.Old is the fingerprint that the plan expects. Zero means that it expects no record.
		expectsNoRecord := act.Old == replicastate.Fingerprint{}
		r, recorded := sc.Store.Region(act.RegionID)
		if act.Kind == plan.ActionTombstone && expectsNoRecord && recorded && !r.Live() {
			continue // the plan may replace an older tombstone, whatever it contains
		}
		if current != act.Old {
			return sc.mismatchError(fmt.Sprintf("region %d has changed since the plan was made",
				act.RegionID), commit.PlanAgain(sc.Store))
		}
	}
	return sc.checkFingerprint()
}

// checkFingerprint refuses if the store differs from the report that the plan was made from.
func (sc *storeChange) checkFingerprint() error {
	current, err := collect.Fingerprint(sc.Store)
	if err != nil {
		return err
	}
	if current != sc.storePlan.Fingerprint {
		return sc.mismatchError("the store has changed since its report: TiKV was started on it, or "+
			"another repair was done", commit.PlanAgain(sc.Store))
	}
	return nil
}

// peerFingerprint returns the fingerprint of a region on this store. It is zero if the region has
// no record.
func (sc *storeChange) peerFingerprint(id uint64) (replicastate.Fingerprint, error) {
	r, ok := sc.Store.Region(id)
	if !ok {
		return replicastate.Fingerprint{}, nil
	}
	raw, have, err := sc.Store.Raft.RaftState(id)
	if err != nil {
		return replicastate.Fingerprint{}, err
	}
	if !have {
		raw = nil
	}
	first, last, _, err := sc.Store.Raft.Bounds(id)
	return collect.PeerFingerprint(r, raw, first, last), err
}

func (sc *storeChange) mismatchError(reason string, next hint.Message) error {
	return commit.Mismatch(sc.Store, sc.plan, reason, next)
}
