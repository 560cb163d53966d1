package decide

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// Run runs the steps once, from the reports to changes that keep none of the refused replicas. Each
// step adds its problems, and its questions for the stores, to n.
//
// Regions that look healthy are packed to save memory, and the steps cannot see them. If a step
// looks for such a region, Run may end early, without changes: see Result.ToUnpack.
func Run(in *Input, refused Refusals, n *Diagnostics) (*Result, *changes) {
	r := choose(in, refused, n)
	if len(r.ToUnpack()) > 0 {
		return r, nil
	}
	replicas, keys := r.replicaSet, r.keyMap
	var c *changes
	if in.Opt.Mend != nil {
		// mend decides no transaction, because transactions span stores that may be running.
		c, r.effects = planMend(replicas, keys, judgeForMend(replicas, keys, n), n)
		return r, c
	}

	// Find out whether the chosen replicas may lack committed entries. Then decide the transactions
	// that have locks, and look for partial ones.
	r.logEnds = findEnds(replicas, keys)
	r.transactions = decideTransactions(replicas, keys, r.logEnds, n)
	if r.Skewed {
		// The stores are copies of different moments, or have lost synced writes. Then even a
		// region that looks healthy may lack entries. Ask for all: the empty span has all keys.
		r.toUnpack.add(r.Reports.Packed.In(keyrange.Span{})...)
	}
	if len(r.ToUnpack()) > 0 {
		return r, nil
	}

	// Decide which regions must change, and make the actions for each store.
	health := judgeRegions(replicas, keys, r.regionsWithLocksToCommit)
	c, r.effects = planChanges(replicas, keys, health, r.locksToCommit, n)
	return r, c
}

// choose lets replicas borrow the committed entries that they lack from other logs. Then it chooses
// the best replica of each region, and the newest replica of each key range.
func choose(in *Input, refused Refusals, n *Diagnostics) *Result {
	in = completeLogs(in, refused, n)
	replicas := chooseReplicas(in, refused, n)
	return &Result{Input: in, replicaSet: replicas, keyMap: divideKeys(replicas, n),
		transactions: new(transactions), effects: new(effects)}
}

// ChooseOnly finds the replicas that a repair would keep, and plans no change. The result is nil if
// the reports do not belong together, and the Diagnostics then say why.
func ChooseOnly(reports report.Input, opt plan.Options) (*Result, *Diagnostics) {
	reports = reports.Sorted().UnpackAll()
	facts, problems := clusterinfo.New(reports, opt)
	if facts == nil {
		return nil, &Diagnostics{Problems: problems}
	}
	n := NewDiagnostics()
	r := choose(&Input{Info: facts, Opt: opt, Reports: reports}, Refusals{}, n)
	r.logEnds = findEnds(r.replicaSet, r.keyMap)
	r.transactions = decideTransactions(r.replicaSet, r.keyMap, r.logEnds, n)
	return r, n
}
