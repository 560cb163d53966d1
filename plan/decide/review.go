package decide

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// review describes the result of a plan: the cluster as it will be after the repair. Its methods
// return the verdict on transactions, the loss statement, and the checks of TiDB's jobs and ids.
//
// It reads finished decisions, and has neither the diagnosis nor the actions. It can only add
// problems, losses and questions to the notes.
type review struct {
	*input
	replicas *replicaSet
	keys     *keyMap
	ends     *logEnds // nil for mend
	txns     *transactions
	effects  *effects
	notes    *notes

	// schemas keeps the schemas that askSchema has put together, by their time.
	schemas map[mvcc.TS]*plan.Schema
}

func newReview(replicas *replicaSet, keys *keyMap, ends *logEnds, txns *transactions, e *effects,
	n *notes) *review {
	return &review{replicas.input, replicas, keys, ends, txns, e, n, map[mvcc.TS]*plan.Schema{}}
}

// ask tells whether the stores have answered a question. If not, it adds the question to the plan.
// needed: the plan is not final without the answer.
func (rv *review) ask(q *plan.Question, needed bool) bool {
	if rv.isAnswered(q) {
		return true
	}
	rv.notes.pose(q, needed)
	return false
}

// newestCommit returns the newest commit_ts of the result.
func (rv *review) newestCommit() (ts mvcc.TS) {
	for _, s := range rv.reports.Stores {
		ts = max(ts, s.NewestCommit)
	}
	for _, commit := range rv.txns.lockCommits {
		ts = max(ts, commit)
	}
	return max(ts, rv.packedCommit, newestUnapplied(rv.reports.Peers))
}

// newestUnapplied returns the newest commit_ts in the unapplied entries of some peers.
func newestUnapplied(peers []*plan.PeerReport) (ts mvcc.TS) {
	for _, p := range peers {
		for _, g := range p.EntriesAbove(p.Applied) {
			if g.Write != nil {
				ts = max(ts, g.Write.MaxCommitTS)
			}
		}
	}
	return ts
}
