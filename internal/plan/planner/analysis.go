package planner

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// lossAnalysis works out what the operator must know about the cluster after the repair: whether
// transactions are whole, which keys have lost writes, and whether TiDB's jobs and ids are in
// order.
//
// It runs when the planner has decided all changes, and cannot alter them. It only adds problems,
// losses and questions to the notes.
type lossAnalysis struct {
	*input
	replicas *replicaSet   // the surviving replicas of each region
	keys     *keyMap       // which replica serves each key after the repair
	ends     *logEnds      // how far the kept replicas reach in time; nil for mend
	txns     *transactions // the outcome of the transactions that were open
	effects  *effects      // what the planned changes mean for the data
	notes    *diagnostics  // the output, which becomes a part of the plan

	// schemas keeps the schemas that askSchema has put together, by their time.
	schemas map[mvcc.TS]*report.Schema
	// jobs is the result of findJobsLeft; zero for mend.
	jobs jobsLeft
}

func newLossAnalysis(replicas *replicaSet, keys *keyMap, ends *logEnds, txns *transactions, e *effects,
	n *diagnostics) *lossAnalysis {
	return &lossAnalysis{input: replicas.input, replicas: replicas, keys: keys, ends: ends,
		txns:    txns,
		effects: e, notes: n, schemas: map[mvcc.TS]*report.Schema{}}
}

// readKept lets read ask about the replicas that a repair would keep, without making a plan. It
// returns the result of read, and the questions that the stores have yet to answer. The result is
// zero if the reports do not belong together.
func readKept[R any](in report.Input, read func(*lossAnalysis) R) (result R,
	questions []report.Request) {
	in = in.Sorted().UnpackAll()
	facts, _ := clusterinfo.New(in, plan.Options{})
	if facts == nil {
		return result, nil
	}
	// The first steps of the planner find these replicas.
	n := newDiagnostics()
	var noneRefused refusals
	completed := completeLogs(&input{Info: facts, reports: in}, noneRefused, n)
	replicas := chooseReplicas(completed, noneRefused, n)
	keys := divideKeys(replicas, n)
	ends := findEnds(replicas, keys)
	txns := decideTransactions(replicas, keys, ends, n)
	result = read(newLossAnalysis(replicas, keys, ends, txns, new(effects), n))
	for _, id := range slices.Sorted(maps.Keys(n.questions)) {
		questions = append(questions, *n.questions[id])
	}
	return result, questions
}

// ask tells whether the stores have answered a question. If not, it adds the question to the plan.
// needed: the plan is not final without the answer.
func (la *lossAnalysis) ask(q *report.Request, needed bool) bool {
	if la.isAnswered(q) {
		return true
	}
	la.notes.pose(q, needed)
	return false
}

// newestCommit returns the newest commit_ts in the data of the stores, in the locks that the plan
// commits, and in unapplied entries.
func (la *lossAnalysis) newestCommit() (ts mvcc.TS) {
	for _, s := range la.reports.Stores {
		ts = max(ts, s.NewestCommit)
	}
	for _, commit := range la.txns.commitTSByStart {
		ts = max(ts, commit)
	}
	return max(ts, la.newestPackedCommit, newestUnapplied(la.reports.Peers))
}

// newestUnapplied returns the newest commit_ts in the unapplied entries of some peers.
func newestUnapplied(peers []*report.PeerReport) (ts mvcc.TS) {
	for _, p := range peers {
		for _, g := range p.EntriesAbove(p.Applied) {
			if g.Write != nil {
				ts = max(ts, g.Write.MaxCommitTS)
			}
		}
	}
	return ts
}
