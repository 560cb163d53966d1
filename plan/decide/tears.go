package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
)

// tear is a key that a committed transaction has written, and that the result lacks.
type tear struct {
	start, commit mvcc.TS
	key           []byte // raw user key
	in            *piece // without a claim, no T makes the transaction whole
}

// addTear notes that a committed transaction lacks a raw user key in a piece.
func (t *transactions) addTear(start, commit mvcc.TS, key []byte, x *piece) {
	t.tears = append(t.tears, tear{start, commit, key, x})
	t.addMissingWrite(x, key, commit)
}

// addMissingWrite notes that a piece lacks a part of a transaction, at a raw user key.
func (t *transactions) addMissingWrite(x *piece, key []byte, commit mvcc.TS) {
	t.lacking[pieceTable{x, tableOf(key)}] = true
	t.lags.add(x, commit)
}

// pieceTable names the keys of one table in one piece.
type pieceTable struct {
	x     *piece
	table int64
}

// lags has, for some pieces, the time of the oldest write that their replica is known to lack.
type lags map[*piece]mvcc.TS

func (l lags) add(x *piece, written mvcc.TS) {
	if x.claim != nil {
		l[x] = min(cmp.Or(l[x], mvcc.MaxTS), written)
	}
}

// maxTearQuestions bounds the keys of logged transactions that one plan asks for.
const maxTearQuestions = 20_000

// loggedTxns returns the committed transactions whose keys the raft logs name, oldest first.
func (in *input) loggedTxns() []*plan.LoggedTxn {
	return slices.SortedFunc(slices.Values(in.reports.Logged), func(a, b *plan.LoggedTxn) int {
		return cmp.Or(cmp.Compare(a.CommitTS, b.CommitTS), cmp.Compare(a.StartTS, b.StartTS),
			cmp.Compare(a.StoreID, b.StoreID))
	})
}

// findEarlyTears finds the tears that the reports alone show. It leaves packed regions out:
// unpackUnsettled has unpacked each one that could have such a tear.
func (le *logEnds) findEarlyTears() {
	for _, t := range le.loggedTxns() {
		for _, key := range t.Keys {
			if x := le.keys.peekAt(key); !x.packed && le.endsBefore(x, key, t) {
				le.earlyTears = append(le.earlyTears, tear{t.StartTS, t.CommitTS, key, x})
			}
		}
	}
	// A region with a quorum lacks a key only if the stores are of different moments. A key that GC
	// may have deleted does not prove that: a log can be empty, or end with the deletions of GC.
	isComplete := func(t tear) bool { return le.completeUntil(t.in) == mvcc.MaxTS }
	le.skewed = le.skewed || slices.ContainsFunc(le.earlyTears,
		func(t tear) bool { return isComplete(t) && !le.mayBeCollected(t.commit) })
	if !le.skewed {
		le.earlyTears = slices.DeleteFunc(le.earlyTears, isComplete)
	}
}

// findTears asks the stores for the other keys of logged transactions that a replica may lack.
func (tj *txnJudge) findTears() {
	for _, t := range tj.ends.earlyTears {
		tj.txns.addTear(t.start, t.commit, t.key, t.in)
	}
	asked := 0
	for _, t := range tj.loggedTxns() {
		for _, key := range t.Keys {
			x := tj.keys.peekAt(key)
			// Do not ask if findEarlyTears has handled the key, if GC or the rewind may delete the
			// commit, or if the replica is proven to have all commits of that time.
			if x.claim == nil || tj.ends.endsBefore(x, key, t) || tj.mayBeCollected(t.CommitTS) ||
				tj.rewinds() && t.CommitTS > tj.opt.ToTS ||
				consistent.Decided(max(tj.ends.completeUntil(x),
					tj.replicas.activity(x).Mark)) >= t.CommitTS {
				continue
			}
			if asked++; asked > maxTearQuestions {
				return
			}
			q := keyQuestion(key, t.StartTS, []uint64{x.p.StoreID})
			if tj.txns.evidence.ask(q, tj.opt.Consistent) &&
				tj.txns.evidence.state(key, t.StartTS) == keyMissing {
				tj.txns.addTear(t.StartTS, t.CommitTS, key, x)
			}
		}
	}
}

// endsBefore tells whether the result has nothing at a key that is as new as a transaction.
func (le *logEnds) endsBefore(x *piece, key []byte, t *plan.LoggedTxn) bool {
	if x.claim == nil {
		return !le.Alone()
	}
	a, r, encoded := le.replicas.activity(x), x.p.Region, mvcc.EncodeBytes(nil, key)
	// GC can delete all newer records, but not the end of a log.
	return a.Bound != 0 && a.Bound < t.StartTS && le.replicas.isAsReported(x) &&
		plan.Overlaps(r.StartKey, r.EndKey, encoded, append(encoded, 0)) &&
		!(x.p.Quiet() && le.mayBeCollected(t.CommitTS))
}
