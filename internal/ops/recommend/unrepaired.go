package recommend

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file finds the stores that have lost a finished repair, and says how they get it again. Such
// a store must not start: it has the commits that a rewind has deleted, or the old peers.

// findUnrepaired returns the problem of such stores; nil if there are none.
func (e *examiner) findUnrepaired() *problem.StoresUnfit {
	want := e.findWantedRepair()
	if want.ID == "" || e.isNarrowCheck() || e.LastRepair.Mixed() {
		return nil
	}
	p := &problem.StoresUnfit{RepairID: want.ID, Dirs: e.StoreDirs}
	for _, s := range e.Stores {
		if slices.Contains(want.Stores, s.StoreID) &&
			(want.ClusterID == 0 || want.ClusterID == s.ClusterID) &&
			!slices.Contains(e.LastRepair.Holders[want.ID], s.Dir) {
			p.Unrepaired = append(p.Unrepaired, s.Dir)
		}
	}
	if p.Unrepaired == nil || e.wouldRepeatChangeNothing(want.ID) {
		return nil
	}
	return p
}

// findWantedRepair returns the repair that the stores must have; zero if there is none.
//
// A repair that is in service counts only while its resume is unfinished. Later, discard may have
// deleted each trace of it on a store.
func (c *recommender) findWantedRepair() resume.Repair {
	last, resumed := c.LastRepair.Coverage, c.Resumed
	switch {
	case resumed.ID != "" && c.LastRepair.Holders[resumed.ID] == nil && !c.HasRunningStore():
		return resumed // all stores have lost it
	case !last.IsInService || last.RepairID == resumed.ID:
		return resume.Repair{ID: last.RepairID, Stores: last.Stores}
	}
	return resume.Repair{}
}

// wouldRepeatChangeNothing tells whether raft can bring the unrepaired stores up to date by itself.
// That is never so after a rewind.
func (e *examiner) wouldRepeatChangeNothing(repairID string) bool {
	last := e.LastRepair.Coverage
	if last.RepairID != repairID || last.ToTS != 0 || last.UndoFirst != nil ||
		e.HasRunningStore() || e.hasUncheckedData() {
		return false
	}
	// Without PD's safe point, the garbage of a replica can look like a difference.
	withPD := *e
	withPD.joinPD()
	// The quick dry run mostly decides. But the repair may have cured damage in old SSTs.
	for _, quick := range []bool{true, false} {
		e.planner.Examine(RecoverArgs{Dirs: e.StoreDirs, FailedStores: last.Failed,
			PD: withPD.pdEvidence, Quick: quick})
		r := e.planner.Plan(last.Failed, choice.RecoverFlags{Kind: choice.KeepAll})
		hasEnded := r.Err == nil ||
			len(r.Refusals) > 0 && !r.Fails() && !slices.ContainsFunc(r.Refusals, mayLeadToChange)
		if !hasEnded || r.Plan == nil || r.Plan.Busy() > 0 {
			return false
		}
	}
	return true
}

// mayLeadToChange is false for a refusal about a record that each repair leaves as it is.
func mayLeadToChange(r problem.Record) bool { return r.Name != new(problem.TimestampOrder).Name() }

// nextForUnrepaired advises to repeat the repair on all stores. The unrepaired store may have the
// only replica of a region, so to give it up is never the first choice.
func (c *recommender) nextForUnrepaired() NextAction {
	last := c.LastRepair.Coverage
	if last.RepairID != c.unrepaired.RepairID {
		return do(Check, "no store has that repair, so run it again. If you have given it up, "+
			"find the next step", c.command("check", nil, c.GivenDirs)).covering(isCuredByRepeat)
	}
	if last.UndoFirst != nil {
		return undoFirst(last).covering(isCuredByRepeat)
	}
	reason := "repeat the repair on all stores"
	if !c.hasDeployment() {
		reason = "stop PD and all stores, and repeat the repair"
	}
	next := do(RecoverUntried, reason, last.Repeat).covering(isCuredByRepeat)
	if last.ToTS == 0 || !last.IsInService && !c.HasRunningStore() {
		return next
	}
	without := "without the unrepaired directories"
	if nodes := c.nodesAt(c.unrepaired.Unrepaired...); len(nodes) > 0 {
		without = "with --without " + strings.Join(nodes.IDs(), ",")
	}
	return next.given(hint.Words("TiKV has run on the other stores, and the rewind also deletes " +
		"their new commits: its preview counts them. To keep those instead, run resume " + without +
		", and replace these stores"))
}

// undoFirst advises to get the deleted replicas back, before the stores are repaired again.
func undoFirst(last undo.Coverage) NextAction {
	again := "then repair all stores again"
	if last.ToTS != 0 {
		again += ", with --to-ts " + last.ToTS.String()
	}
	return do(FinishRepair, "the replicas that the repair has deleted may be needed. Revert it",
		last.UndoFirst).or(hint.Words(again))
}

// RefuseLostRepair returns the error of a repair of the cluster that must wait for an undo; nil if
// it need not.
func RefuseLostRepair(command string, last undo.Coverage) error {
	if last.UndoFirst == nil {
		return nil
	}
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: command,
		Reason: "a store has lost the repair " + last.RepairID + "; nothing was changed",
		Advice: undoFirst(last).Text()}
}

func isCuredByRepeat(p problem.Problem) bool {
	return isCuredByRecover(p) || hasType[*problem.PartialRewind](p)
}
