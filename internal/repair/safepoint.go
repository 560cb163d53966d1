package repair

import (
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Each store runs GC by itself, so healthy replicas can differ below the GC safe point. The
// examination and the loss check must therefore know how far GC may have gone. The operator can
// state the safe point. PD knows it, too, but PD's directory may be older than the stores.

const (
	// With unknownSafePoint, the comparison also looks at old versions that GC could delete.
	unknownSafePoint = mvcc.MaxTS
	// highestSafePoint counts as known, so the comparison ignores such versions.
	highestSafePoint = mvcc.MaxTS - 1
)

// examinationSafePoint returns the safe point for a comparison of replicas.
func (d *driver) examinationSafePoint() mvcc.TS {
	if safePoint, known := knownSafePoint(d.options.Plan, d.options.PD); known {
		return safePoint
	}
	if d.mode.planIsFixed {
		// The run that made the plan may have known a safe point, and so have ignored old versions.
		// This run must not fail because of them.
		return highestSafePoint
	}
	return unknownSafePoint
}

// safePointMayBeStale tells whether GC may have gone further than examinationSafePoint.
func (d *driver) safePointMayBeStale() bool {
	if len(d.options.Plan.FailedStores) > 0 {
		return true // a PD that has lost its majority may not know the last safe point
	}
	if operatorStatesSafePoint(d.options.Plan) {
		return false
	}
	// The comparison notices an old PD by commits after PD's last timestamp. But a rewind may have
	// deleted these commits, so ask the plan, too.
	return d.plan != nil && d.plan.HasOldPD()
}

// safePointClock returns PD's last timestamp. A later commit on a store shows that PD's safe point
// is outdated. The result is 0 if the operator has stated the safe point.
func (d *driver) safePointClock() (last mvcc.TS) {
	if operatorStatesSafePoint(d.options.Plan) {
		return 0
	}
	for _, pd := range d.options.PD {
		last = max(last, pd.TSO)
	}
	return last
}

// lossCheckSafePoint returns the time up to which GC may have deleted versions.
// stated are the operator's options. If PD's directory is older than a store, GC may have
// gone on since. Then the time is known only if the operator has stated it.
func lossCheckSafePoint(p *plan.Plan, stated plan.Options, pd []*report.PDReport) mvcc.TS {
	if p.HasOldPD() && !operatorStatesSafePoint(stated) {
		return unknownSafePoint
	}
	if highest, known := knownSafePoint(stated, pd); known || p.KnowsSafePoint() {
		return max(highest, p.SafePoint)
	}
	return unknownSafePoint
}

// knownSafePoint returns the highest GC safe point that the operator or a PD names. known is true
// if the operator has stated one, or a PD is sure of its own. "GC never ran" counts as a known safe
// point of 0.
func knownSafePoint(stated plan.Options, pd []*report.PDReport) (highest mvcc.TS, known bool) {
	highest, known = stated.SafePoint, operatorStatesSafePoint(stated)
	for _, r := range pd {
		highest = max(highest, r.SafePoint)
		sure := r.SafePoint != 0 && !r.SafePointUnsure
		known = known || r.GCNeverRan || sure
	}
	return highest, known
}

func operatorStatesSafePoint(o plan.Options) bool { return o.SafePoint != 0 || o.GCNeverRan }
