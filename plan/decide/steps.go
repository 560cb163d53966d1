package decide

import (
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/txn"
)

// draft is a plan that the audit has yet to check.
type draft struct {
	plan *plan.Plan
	// refused are the replicas that it must not keep: by an earlier audit, or by the options.
	refused refusals
}

// runSteps makes a plan that keeps none of the refused replicas. If a step needs regions that are
// still packed, runSteps returns only their ids: see packed.go.
func runSteps(in *input, refused refusals, n *notes) (_ *draft, needs []uint64) {
	in = completeLogs(in, refused, n)
	replicas := chooseReplicas(in, refused, n)
	keys := divideKeys(replicas, n)
	if needs := replicas.needs.regions; len(needs) > 0 {
		return nil, needs
	}
	if in.opt.Mend != nil {
		return planOneStore(in, replicas, keys, n)
	}
	return planAllStores(in, replicas, keys, n)
}

// planAllStores runs the remaining steps for recover, reset and plan.
func planAllStores(in *input, replicas *replicaSet, keys *keyMap, n *notes) (*draft, []uint64) {
	ends := findEnds(replicas, keys)
	txns := decideTransactions(replicas, keys, ends, n)
	if ends.skewed { // no majority proves anything, so no region is settled
		replicas.needs.add(in.reports.Packed.In(plan.Span{})...)
	}
	if needs := replicas.needs.regions; len(needs) > 0 {
		return nil, needs
	}
	health := judgeRegions(replicas, keys, txns.committing)
	changes, effects := planChanges(replicas, keys, health, txns.commits, n)

	// All is decided. The review only describes the result.
	rv := newReview(replicas, keys, ends, txns, effects, n)
	late := rv.checkLateRows()
	counters, counterLags := rv.checkCounters(late)
	verdict, doubts := rv.judgeConsistency(counterLags)
	verdict.Step = rv.checkJobs(late, verdict.TS)
	if needs := replicas.needs.regions; len(needs) > 0 {
		return nil, needs
	}
	rv.rateDamage()

	p := assemble(in, changes, n)
	p.Txns, p.Counters, p.Consistency = txns.verdicts, counters, verdict
	p.Losses = rv.stateLosses(doubts)
	p.Summary = summarise(in, changes, effects)
	if in.rewinds() {
		describeRewind(p, in, rv.schemas[p.ToTS])
	} else if p.Summary.LossCertain+p.Summary.LossMaybe > 0 {
		p.Summary.Window = rv.describeWindow(verdict)
	}
	if p.Final {
		p.PD, p.AfterRepair = plan.JoinPDSummaries(in.reports.PD), plan.AfterRepair(p, in.reports)
		p.AfterRepair.NoTiDB = in.Layout.NoTiDB
	}
	p.Seal()
	return &draft{p, replicas.refused}, nil
}

// planOneStore runs the remaining steps for mend. It decides no transaction, because transactions
// span stores that may be running.
func planOneStore(in *input, replicas *replicaSet, keys *keyMap, n *notes) (*draft, []uint64) {
	health := judgeForMend(replicas, keys, n)
	changes, effects := planMend(replicas, keys, health, n)

	rv := newReview(replicas, keys, nil, new(transactions), effects, n)
	counters, _ := rv.checkCounters(lateKeys{})
	if needs := replicas.needs.regions; len(needs) > 0 {
		return nil, needs
	}
	rv.rateDamage()

	p := assemble(in, changes, n)
	p.Txns, p.Counters = []txn.TxnVerdict{}, counters
	finishMend(p, in, changes, effects, n.losses)
	p.Seal()
	return &draft{p, replicas.refused}, nil
}
