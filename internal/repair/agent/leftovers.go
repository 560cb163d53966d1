package agent

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Damage and the actions of a plan can leave records that are of no use alone: a raft log without
// its region, or a version without its value. planChange deletes them with these functions.

// deleteOrphanRaftRecords deletes the logs and apply states of regions of which the store has no
// record, so that TiKV can create replicas of them.
func (sc *storeChange) deleteOrphanRaftRecords() error {
	remains, err := salvage.FindRemains(sc.Store)
	if err != nil {
		return err
	}
	changed := sc.changedRegions()
	for _, r := range remains {
		// Skip a region for which the plan has an action of its own. Also skip one that an
		// unapplied split of Parent will create again: TiKV then goes on with its log. That split
		// does not happen if the plan changes Parent.
		splitCreates := r.Parent != 0 && !changed[r.Parent]
		if changed[r.Region] || splitCreates {
			continue
		}
		if err := commit.Forget(sc.Store, r.Region, sc.records, sc.raftBatch); err != nil {
			return err
		}
		if sc.plan.Mend != nil {
			sc.Result.Lines = append(sc.Result.Lines, RegionResult{Region: r.Region, Replaced: true,
				Action: "delete its raft records, so that TiKV can create a replica again",
				Before: "no replica", After: "not on this store"})
		}
	}
	return nil
}

// cleanUpBrokenTxns cleans up after actions that can leave a transaction's records incomplete. It
// deletes versions whose values are missing, and resolves or deletes broken locks. It adds the lost
// versions to Result.Lost.
//
// Three kinds of action need that. Join takes records from other replicas, and may bring only a
// part of a transaction. Apply.Holes replaces lost log entries by empty ones, so a commit may lack
// its prewrite. Adopt gives a new region rows that belonged to no replica.
func (sc *storeChange) cleanUpBrokenTxns() error {
	h := &salvage.Plan{Store: sc.Store}
	// After Join or Holes, search the entire store. Otherwise search only the adopted ranges.
	searchAll := slices.ContainsFunc(sc.storePlan.Actions, func(act plan.Action) bool {
		hasHoles := act.Apply != nil && act.Apply.Holes
		return act.Join != nil || hasHoles
	})
	if searchAll {
		const undecidedIsBroken = false // another store may be able to decide such a lock
		if err := h.FindBroken(nil, undecidedIsBroken); err != nil {
			return err
		}
	}
	for _, act := range sc.storePlan.Actions {
		if act.Adopt && !searchAll {
			keys := keyrange.Span{Start: act.New.Region.StartKey, End: act.New.Region.EndKey}
			if err := h.FindBrokenIn(scan.Bounds(keys)); err != nil {
				return err
			}
		}
	}
	if h.Broken() == 0 {
		return nil
	}
	skipNoRegion := func(uint64) bool { return false }
	lost, err := h.DropBroken(skipNoRegion, func(scan.Region) {})
	if lost != nil {
		sc.Result.Lost = append(sc.Result.Lost, problem.Describe([]problem.Problem{lost})...)
	}
	return err
}
