package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/guard"
)

// runGuard looks for rows that the plan deletes, and that no remaining replica has. It reports them
// as problems of d.members, the stores that the repair may write.
//
// It does nothing if the guard has run before. That holds for an interrupted repair, whose stores
// may also be half changed. It also holds for a plan file that has the guard's results
// (RowsCompared).
func (d *driver) runGuard(ctx context.Context, o *Options) error {
	if d.hasBegun() || d.plan.RowsCompared {
		return nil
	}
	var stores []guard.Member
	for _, m := range d.members {
		id := m.Result.StoreID
		recordsLost, logsLost := d.findLostRecords(id)
		stores = append(stores, guard.Member{Store: m, Actions: d.plan.Store(id).Actions,
			Forgets: recordsLost, ForgetsLogs: logsLost})
	}
	for _, s := range d.stores {
		if d.isReadOnly(s) { // the other stores of a mend do not change, but may have the rows
			stores = append(stores, guard.Member{Store: s})
		}
	}
	r := guard.Repair{Plan: d.plan, Stores: stores,
		SafePoint: guardSafePoint(d.plan, d.options.Plan, d.options.PD)}
	found, err := guardRows(ctx, r, d.members)
	if errors.Is(err, ask.ErrUnanswered) {
		return nil // the command plan: the stores answer in a later exchange of files
	} else if err != nil {
		return err
	}
	// The guard is idle, and compares nothing, if the repair writes and deletes no replica.
	d.rowsCompared = !r.Idle()
	if d.mode.planIsFixed { // the plan is not new: it comes from a file or from an earlier run
		return nil
	}
	// A new plan records two results of the guard. Settle solves the problem of a returned store if
	// the repair keeps all its rows. Deleted has the lost rows that guardRows has added. After
	// either change, Seal must compute the plan's hash again.
	settled := guard.Settle(d.plan, found)
	if settled || len(d.plan.Deleted) > 0 {
		d.plan.KeepGuarded() // a run that continues the plan must tell the same losses
		d.plan.Seal()
	}
	return nil
}

// findLostRecords tells whether damage may have taken region records from a store. The rows of
// these replicas then lie outside of all regions, and TiKV deletes them. So the guard must look for
// them.
//
// withLogs means that the raft store is damaged, too. A replica may then have lost both its record
// and its log, so that the report cannot list it in LostRecords.
func (d *driver) findLostRecords(store uint64) (lost, withLogs bool) {
	if d.mode.isMend {
		// The plan of a mend says itself whether it gives up replicas with lost records.
		return d.plan.Mend.Forgets, false
	}
	if d.reports == nil {
		return false, false
	}
	for _, s := range d.reports.Stores {
		if s.StoreID == store {
			withLogs = s.RegionsLost && s.HasLogDamage() // then nothing names these replicas
			return withLogs || len(s.LostRecords) > 0, withLogs
		}
	}
	return false, false
}

// guardRows runs the guard, and returns its problems by store id. Each problem is about rows that a
// store deletes, and that were found on no remaining replica. guardRows also adds the problems to
// the members, and the deleted rows to the losses of the plan, if there is a plan.
func guardRows(ctx context.Context, r guard.Repair,
	members []*Member) (map[uint64][]problem.Problem, error) {
	if r.Plan != nil {
		r.Problems = slices.Clone(r.Plan.Problems)
	}
	for _, m := range members {
		r.Problems = append(r.Problems, m.Result.Problems...)
	}
	found, err := guard.Check(ctx, r)
	for _, m := range members {
		m.guardProblems = problem.Describe(found[m.Result.StoreID])
		m.addGuardProblems()
		for _, p := range found[m.Result.StoreID] {
			if deleted, ok := p.(*problem.RowsDeleted); ok && r.Plan != nil {
				loss.AddDeleted(r.Plan, deleted)
			}
		}
	}
	return found, err
}

// guardSafePoint returns the time up to which GC may have deleted versions; mvcc.MaxTS if nobody
// knows. stated are the operator's options. If PD's directory is older than a store, GC may have
// gone on since. Then the time is known only if the operator has stated it.
func guardSafePoint(p *plan.Plan, stated plan.Options, pd []*plan.PDReport) mvcc.TS {
	if p.HasOldPD() && !operatorStatesSafePoint(stated) {
		return mvcc.MaxTS
	}
	if highest, known := knownSafePoint(stated, pd); known || p.KnowsSafePoint() {
		return max(highest, p.SafePoint)
	}
	return mvcc.MaxTS
}

// knownSafePoint returns the highest GC safe point that the operator or a PD names. known is true
// if the operator has stated one, or a PD is sure of its own. "GC never ran" counts as a known safe
// point of 0.
func knownSafePoint(stated plan.Options, pd []*plan.PDReport) (highest mvcc.TS, known bool) {
	highest, known = stated.SafePoint, operatorStatesSafePoint(stated)
	for _, r := range pd {
		highest = max(highest, r.SafePoint)
		sure := r.SafePoint != 0 && !r.SafePointUnsure
		known = known || r.GCNeverRan || sure
	}
	return highest, known
}

func operatorStatesSafePoint(o plan.Options) bool { return o.SafePoint != 0 || o.GCNeverRan }
