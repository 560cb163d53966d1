package repair

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
)

// Before anything is written, the loss check looks for rows that the plan deletes, and that no
// remaining replica has. Package losscheck does the search. This file gives it its input, and
// records its results.

// runLossCheck adds a problem to each store that would delete the last copy of a row.
func (d *driver) runLossCheck(ctx context.Context) error {
	if d.hasBegun() {
		return nil // the interrupted run has passed the check, and the stores may be half changed
	}
	if d.plan.RowsCompared {
		return nil // `plan` has run the loss check, and has put the results into the plan file
	}
	input := losscheck.Repair{Plan: d.plan, Stores: d.storesOfLossCheck(), Equal: d.equalReplicas,
		Outvoted: d.options.Plan.Examination.Outvoted(), Quick: d.options.Quick,
		SafePoint: lossCheckSafePoint(d.plan, d.options.Plan, d.options.PD)}
	problemsByStore, err := findLostRows(ctx, input, d.members, d.options.Others)
	if awaitsAnswerFiles(err) {
		// The command `plan` reaches no store: the operator carries questions and answers as files.
		// A later run of `plan` has the answers, and runs the loss check.
		return nil
	}
	if err != nil {
		return err
	}
	for _, problems := range problemsByStore {
		if len(problems) > 0 && d.givesUpAtDoubt() {
			return agent.ErrDamageMet // a full repair may find a plan that keeps these rows
		}
	}
	// The loss check is idle, and compares nothing, if the repair writes and deletes no replica.
	d.lossCheckFinished = !input.Idle()
	if d.mode.planIsFixed {
		return nil // for example, `apply` of a plan file that lacks the loss check's results
	}
	amendPlanAfterLossCheck(d.plan, problemsByStore)
	return nil
}

// storesOfLossCheck returns the stores that the repair may write, and then the read-only stores of
// a mend. The latter do not change, but may have the rows.
func (d *driver) storesOfLossCheck() (stores []losscheck.Member) {
	for _, m := range d.members {
		id := m.Result.StoreID
		recordsLost, logsLost := d.findLostRecords(id)
		stores = append(stores, losscheck.Member{Store: m, Actions: d.plan.Store(id).Actions,
			Forgets: recordsLost, ForgetsLogs: logsLost})
	}
	for _, s := range d.stores {
		if d.isReadOnly(s) {
			stores = append(stores, losscheck.Member{Store: s})
		}
	}
	return stores
}

// findLostRecords tells whether damage may have taken region records from a store, and whether it
// may have taken the raft logs of these replicas, too. The rows of a replica without a record lie
// outside of all regions, and TiKV deletes them. So the loss check must look for them.
func (d *driver) findLostRecords(store uint64) (recordsLost, logsLost bool) {
	if d.reports == nil {
		return d.mode.isMend && d.plan.Mend.Forgets, false
	}
	for _, s := range d.reports.Stores {
		if s.StoreID != store {
			continue
		}
		if s.RegionsLost && s.HasLogDamage() {
			// LostRecords cannot list a replica that has lost both its record and its log.
			return true, true
		}
		return len(s.LostRecords) > 0, false
	}
	return false, false
}

// findLostRows runs the loss check, and returns its problems by store id. Each problem is about
// rows that a store deletes, and that were found on no remaining replica. findLostRows also adds
// the problems to the members, and the deleted rows to the losses of the plan, if there is a plan.
//
// Every command that deletes a replica comes through here. others is nil unless the command changes
// one store of a deployment.
func findLostRows(ctx context.Context, r losscheck.Repair, members []*Participant,
	others Others) (map[uint64][]problem.Problem, error) {
	if others != nil && r.DeletesReplicas() {
		own := members[0].Result
		w, err := openWitnesses(ctx, others, own.ClusterID, own.StoreID, r.Stores)
		defer w.close()
		if err != nil {
			return nil, err
		}
		r.Stores, r.OthersAsked = append(r.Stores, w.members()...), true
		if r.SafePoint == unknownSafePoint {
			r.SafePoint = cmp.Or(others.ReadPD(ctx).GCSafePoint, unknownSafePoint)
		}
	}
	if r.Plan != nil {
		r.Problems = slices.Clone(r.Plan.Problems)
	}
	for _, m := range members {
		r.Problems = append(r.Problems, m.Result.Problems...)
	}
	found, err := losscheck.Check(ctx, r)
	// Only members have a result, so the command's store reports the rows of evicted replicas.
	for _, e := range r.Evicted {
		if own := members[0].Result.StoreID; len(found[e.Store]) > 0 {
			found[own] = append(found[own], found[e.Store]...)
			delete(found, e.Store)
		}
	}
	for _, m := range members {
		m.lossCheckProblems = problem.Describe(found[m.Result.StoreID])
		m.addLossCheckProblems()
		for _, p := range found[m.Result.StoreID] {
			if deleted, ok := p.(*problem.RowsDeleted); ok && r.Plan != nil {
				lossranges.AddDeleted(r.Plan, deleted)
			}
		}
	}
	return found, err
}

// amendPlanAfterLossCheck updates a new plan if the loss check has unblocked it, or has found lost
// rows. A run that continues the plan must tell the same losses.
func amendPlanAfterLossCheck(p *plan.Plan, problemsByStore map[uint64][]problem.Problem) {
	// A returned store blocks the plan. Settle lifts that block if the repair keeps all its rows.
	unblocked := losscheck.Settle(p, problemsByStore)
	losesRows := len(p.Deleted) > 0 // findLostRows has added them
	if unblocked || losesRows {
		// Replace the plan's loss statement and its verdict on transactions by those that include
		// the loss check's results. Then renew the plan's hash.
		p.KeepLossCheck()
		p.Seal()
	}
}

// isBlockedForGood tells whether a plan will be refused, regardless of the loss check's results.
// The loss check can solve only one kind of blocking problem, that of a returned store.
func isBlockedForGood(p *plan.Plan) bool {
	return !losscheck.Decides(p)
}
