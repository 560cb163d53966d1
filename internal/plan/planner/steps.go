package planner

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// draft is a plan that the audit has yet to check.
type draft struct {
	plan *plan.Plan
	// refused are the replicas that the plan must not keep, because the options or the audit of an
	// earlier draft have ruled them out.
	refused refusals
	// dropped has the keys of the dropped tables in which the reports have gaps.
	dropped []keyrange.Span
	// isOutline: nobody applies the plan, so it needs no audit. See plan.Options.MayOutline.
	isOutline bool
}

// runSteps runs the planner once, from the reports to a draft that keeps none of the refused
// replicas. Each step adds its problems, and its questions for the stores, to n.
//
// Regions that look healthy are packed to save memory, and the steps cannot see them. If a step
// looks for such a region, its id is added to replicas.toUnpack. runSteps then returns these ids
// and no draft. The caller must unpack the regions, and call runSteps again.
func runSteps(in *input, refused refusals, n *diagnostics) (_ *draft, needs []uint64) {
	// Let replicas borrow the committed entries that they lack from other logs. Then choose the
	// best replica of each region, and the newest replica of each key range.
	in = completeLogs(in, refused, n)
	replicas := chooseReplicas(in, refused, n)
	keys := divideKeys(replicas, n)
	if needs := replicas.toUnpack.regions; len(needs) > 0 {
		return nil, needs
	}
	if in.opt.Mend != nil {
		return planOneStore(in, replicas, keys, n)
	}
	return planAllStores(in, replicas, keys, n)
}

// planAllStores runs the remaining steps for recover, reset and plan.
func planAllStores(in *input, replicas *replicaSet, keys *keyMap, n *diagnostics) (*draft,
	[]uint64) {
	// Find out whether the chosen replicas may lack committed entries. Then decide the transactions
	// that have locks, and look for torn ones.
	ends := findEnds(replicas, keys)
	txns := decideTransactions(replicas, keys, ends, n)
	if ends.skewed {
		// The stores are copies of different moments, or have lost synced writes. Then even a
		// region that looks healthy may lack entries. Ask for all: the empty span has all keys.
		replicas.toUnpack.add(in.reports.Packed.In(keyrange.Span{})...)
	}
	if needs := replicas.toUnpack.regions; len(needs) > 0 {
		return nil, needs
	}
	// Decide which regions must change, and make the actions for each store.
	health := judgeRegions(replicas, keys, txns.regionsWithLocksToCommit)
	changes, effects := planChanges(replicas, keys, health, txns.locksToCommit, n)

	// All is decided. The review only describes the result.
	la := newLossAnalysis(replicas, keys, ends, txns, effects, n)
	definitions := la.askPDSchema()
	la.comparePD(definitions)
	la.jobs = la.findJobsLeft(definitions)
	// late has the keys that were imported after T with older timestamps, so a rewind keeps them.
	late := la.checkLateRows()
	// Look for ids in the data that are above TiDB's id counters. Such an id also shows that the
	// replica with the counter lags, which matters for the verdict on whole transactions.
	counters, counterLags := la.checkCounters(late)
	if in.isOutline(n) {
		changes = changes.withoutRegions() // the verdict needs their memory
	}
	verdict, doubts := la.judgeConsistency(counterLags)
	// If a DDL job, an import or a restore is open at T, the verdict may suggest an earlier T.
	verdict.Step = la.checkJobs(late, verdict.TS)
	la.noteRecoveryPoint(verdict)
	if verdict.State == report.TxnsWhole && verdict.Proven >= in.opt.ToTS {
		// The stores prove what PD's min-resolved-ts leaves open.
		n.problems = slices.DeleteFunc(n.problems, func(p problem.Problem) bool {
			_, is := p.(*problem.AboveMinResolved)
			return is
		})
	}
	dropped, recoverable := la.findDroppedWithGaps(), la.findRecoverable()
	garbage := la.findDroppedInLogs()
	if needs := replicas.toUnpack.regions; len(needs) > 0 {
		return nil, needs
	}
	la.rateDamage() // marks the damaged files that may cost data
	la.reportOutdatedRows()

	if in.isOutline(n) {
		outline := assemble(in, changes.withoutRegions(), n)
		outline.Consistency = verdict
		return &draft{plan: outline, dropped: dropped, isOutline: true}, nil
	}
	p := assemble(in, changes, n)
	p.Txns, p.Counters, p.Consistency = txns.verdicts, counters, verdict
	p.OpenJobs, p.JobsTakenBack, p.Recoverable = la.jobs.open, la.jobs.takenBack, recoverable
	p.Losses, p.Garbage = la.stateLosses(doubts), garbage
	p.Summary = summarise(in, changes, effects)
	if in.rewinds() {
		describeRewind(p, in, la.schemas[p.ToTS])
	} else if p.Summary.LossCertain+p.Summary.LossMaybe > 0 {
		// Window is the period in which writes may be missing.
		p.Summary.Window = la.describeWindow(verdict)
	}
	if p.Final { // only optional questions can be open
		p.PD, p.AfterRepair = plan.JoinPDSummaries(in.reports.PD), plan.AfterRepair(p, in.reports)
		p.AfterRepair.NoTiDB, p.AfterRepair.Schema = in.Layout.NoTiDB, definitions
	}
	return &draft{plan: p, refused: replicas.refused, dropped: dropped}, nil
}

// planOneStore runs the remaining steps for mend. It decides no transaction, because transactions
// span stores that may be running.
func planOneStore(in *input, replicas *replicaSet, keys *keyMap, n *diagnostics) (*draft,
	[]uint64) {
	health := judgeForMend(replicas, keys, n)
	changes, effects := planMend(replicas, keys, health, n)

	// mend gives no verdict on transactions, so the review needs no evidence of lagging replicas.
	var noEnds *logEnds
	la := newLossAnalysis(replicas, keys, noEnds, new(transactions), effects, n)
	counters, _ := la.checkCounters(lateKeys{})
	dropped := la.findDroppedWithGaps()
	if needs := replicas.toUnpack.regions; len(needs) > 0 {
		return nil, needs
	}
	la.rateDamage() // marks the damaged files that may cost data
	la.reportOutdatedRows()

	p := assemble(in, changes, n)
	p.Txns, p.Counters = []txn.TxnVerdict{}, counters
	finishMend(p, in, changes, effects, n.losses)
	return &draft{plan: p, refused: replicas.refused, dropped: dropped}, nil
}
