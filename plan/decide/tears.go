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

func (e *ends) tear(start, commit mvcc.TS, key []byte, x *piece) {
	e.tears = append(e.tears, tear{start, commit, key, x})
	e.lacks(x, key, commit)
}

// lacks notes that a piece lacks a part of a transaction, at a raw user key.
func (e *ends) lacks(x *piece, key []byte, commit mvcc.TS) {
	e.lacking[pieceTable{x, tableOf(key)}] = true
	e.lag(x, commit)
}

// lag notes that a piece lacks a write of a time.
func (e *ends) lag(x *piece, commit mvcc.TS) {
	if x.claim != nil {
		e.lags[x] = min(cmp.Or(e.lags[x], mvcc.MaxTS), commit)
	}
}

// collected tells whether GC may have deleted the records of a transaction. Without a safe point,
// it takes TiDB's shortest GC life time.
func (pl *planner) collected(commit mvcc.TS) bool {
	sp, _, known := pl.SafePoint()
	if !known {
		sp = max(sp, consistent.Before(pl.MaxTS(), consistent.Reach))
	}
	return commit <= sp
}

// maxTearQuestions bounds the keys of logged transactions that one plan asks for.
const maxTearQuestions = 20_000

// findTears looks at the keys that the raft logs name of committed transactions.
func (pl *planner) findTears() {
	logged := slices.SortedFunc(slices.Values(pl.in.Logged), func(a, b *plan.LoggedTxn) int {
		return cmp.Or(cmp.Compare(a.CommitTS, b.CommitTS), cmp.Compare(a.StartTS, b.StartTS),
			cmp.Compare(a.StoreID, b.StoreID))
	})
	// A settled region has all committed entries, unless withUnsettled has unpacked it.
	pieceOf := func(user []byte) *piece {
		key := mvcc.EncodeBytes(nil, user)
		return &piecesIn(pl.pieces, key, append(key, 0))[0]
	}
	// The reports alone show the keys whose replicas end before the transaction began.
	var early []tear
	for _, t := range logged {
		for _, key := range t.Keys {
			if x := pieceOf(key); !x.packed && pl.endsBefore(x, key, t) {
				early = append(early, tear{t.StartTS, t.CommitTS, key, x})
			}
		}
	}
	// A region with a quorum lacks a key only if the stores are of different moments. A key that GC
	// may have deleted does not prove that: a log can be empty, or end with the deletions of GC.
	isComplete := func(t tear) bool { return pl.closed(t.in) == mvcc.MaxTS }
	pl.ends.skewed = pl.ends.skewed || slices.ContainsFunc(early,
		func(t tear) bool { return isComplete(t) && !pl.collected(t.commit) })
	for _, t := range early {
		if pl.ends.skewed || !isComplete(t) {
			pl.ends.tear(t.start, t.commit, t.key, t.in)
		}
	}
	asked := 0
	for _, t := range logged {
		for _, key := range t.Keys {
			x := pieceOf(key)
			if x.claim == nil || pl.endsBefore(x, key, t) || pl.collected(t.CommitTS) ||
				pl.rewind() && t.CommitTS > pl.opt.ToTS ||
				consistent.Decided(max(pl.closed(x), pl.activity(x).Mark)) >= t.CommitTS {
				continue
			}
			if asked++; asked > maxTearQuestions {
				return
			}
			q := keyQuestion(key, t.StartTS, []uint64{x.p.StoreID})
			if pl.ev.has(q, pl.opt.Consistent) && pl.ev.state(key, t.StartTS) == keyMissing {
				pl.ends.tear(t.StartTS, t.CommitTS, key, x)
			}
		}
	}
}

// endsBefore tells whether the result has nothing at a key that is as new as a transaction.
func (pl *planner) endsBefore(x *piece, key []byte, t *plan.LoggedTxn) bool {
	if x.claim == nil {
		return !pl.Alone()
	}
	a, r, encoded := pl.activity(x), x.p.Region, mvcc.EncodeBytes(nil, key)
	// GC can delete all newer records, but not the end of a log.
	return a.Bound != 0 && a.Bound < t.StartTS && pl.asReported(x) &&
		plan.Overlaps(r.StartKey, r.EndKey, encoded, append(encoded, 0)) &&
		!(x.p.Quiet() && pl.collected(t.CommitTS))
}
