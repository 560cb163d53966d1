package decide

import (
	"cmp"
	"maps"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// This file makes the verdict on transactions (plan.Consistency): are they whole after the repair,
// and if not, which T would help? For example, the kept replica of one region ends at 10:00, and
// that of another at 10:05. A transaction of 10:03 with keys in both is torn. A rewind to before
// 10:00 deletes it.
//
// The consistent time, verdict.TS, is the newest time at which no kept replica shows a lag. It is 0
// if a rewind to that time would delete nothing. See docs/consistency.md.

// judgeConsistency returns the verdict on transactions, and the doubts behind it: the key ranges
// that may lack their last writes.
//
// counterLags are signs of a lag from TiDB's id counters. If the data use an id above its counter,
// the replica with that counter has missed a write.
func (rv *review) judgeConsistency(counterLags lags) (*plan.Consistency, []doubt) {
	evidence, incomplete := rv.evidenceOfLags(mergedLags(rv.txns.lags, counterLags))
	reached := consistent.Find(evidence)
	doubts := rv.findDoubts(reached)
	verdict := &plan.Consistency{
		TS:         reached.TS,
		Newest:     evidence.Newest,
		Proven:     reached.Proven,
		Incomplete: rv.Tables(incomplete),
		GivenUp:    rv.Tables(rv.disputedKeys()),
		Unanswered: rv.txns.evidence.unanswered,
		OldVersion: rv.oldReportMayHideLag(),
		Stuck:      rv.txns.stuckCount,
		Completed:  rv.txns.completedCount,
	}
	verdict.Collected = rv.checkGC()

	curableTS := rv.countTears(verdict)
	earlierCurableTS := rv.addEarlierRepairDoubts(verdict)
	verdict.SetBy = rv.decidingLag(reached, verdict.Torn)
	rv.priceConsistentTime(verdict)
	rv.classifyDoubts(verdict, reached, doubts)
	rv.reportCurableTears(verdict, olderNonZero(curableTS, earlierCurableTS))

	verdict.State = wholenessOf(verdict)
	verdict.Time, verdict.ProvenTime = verdict.TS.RFC3339(), verdict.Proven.RFC3339()
	verdict.TornSinceTime = verdict.TornSince.RFC3339()
	return verdict, doubts
}

func mergedLags(a, b lags) lags {
	merged := maps.Clone(a)
	for x, written := range b {
		merged.add(x, written)
	}
	return merged
}

// lastKeptTS returns the newest commit_ts that the repair keeps: T, or without a rewind the end of
// time.
func (rv *review) lastKeptTS() mvcc.TS { return cmp.Or(rv.opt.ToTS, mvcc.MaxTS-1) }

// oldReportMayHideLag tells whether a replica may lag, while the report of an older release lacks
// the evidence to tell.
func (rv *review) oldReportMayHideLag() bool { return !rv.HasActivity() && rv.ends.mayLag() }

// disputedKeys returns the keys at which replicas differ or may differ, and no majority has
// decided. The plan keeps the rows of one replica there, and gives up those of the others.
func (rv *review) disputedKeys() (keys []plan.Span) {
	for _, f := range rv.notes.losses {
		switch f.Cause {
		case plan.LossDisputed, plan.LossChosen, plan.LossDeleted:
			keys = append(keys, f.Span)
		}
	}
	return keys
}

// countTears counts in the verdict the transactions that are torn after the repair. A tear is one
// key that a committed transaction has written, and that the repaired cluster lacks.
//
// A tear is curable if its key has a replica: that replica only lags, so an earlier T helps.
// countTears returns the oldest commit_ts of the curable tears; 0 if there is none.
func (rv *review) countTears(verdict *plan.Consistency) (curableTS mvcc.TS) {
	torn, regions := map[mvcc.TS]bool{}, map[*piece]bool{}
	var keys []plan.Span
	for _, tear := range rv.txns.tears {
		if tear.commitTS > rv.lastKeptTS() {
			continue // the rewind deletes the transaction
		}
		if rv.effects.gainsRows[string(tear.piece.start)] {
			continue // the repair adds rows to this range, and these may include the key
		}
		key := mvcc.EncodeBytes(nil, tear.key)
		keys = append(keys, plan.Span{Start: key, End: append(key, 0)})
		torn[tear.startTS] = true
		verdict.TornSince = min(cmp.Or(verdict.TornSince, tear.commitTS), tear.commitTS)
		regions[tear.piece] = true
		if tear.piece.hasReplica() {
			curableTS = min(cmp.Or(curableTS, tear.commitTS), tear.commitTS)
		}
	}
	verdict.Torn, verdict.TornIn = len(torn), rv.Tables(keys)
	verdict.TornIn.Regions = len(regions)
	return curableTS
}

// decidingLag describes the lag that has determined the consistent time; nil if there is none.
func (rv *review) decidingLag(reached *consistent.Time, torn int) *plan.Lag {
	if reached.TS == 0 {
		return nil
	}
	lag := &plan.Lag{Sign: reached.Cause.Sign, Store: reached.Cause.Store, Torn: torn}
	if reached.Cause.Keys != nil {
		lag.In = rv.Tables([]plan.Span{*reached.Cause.Keys})
	}
	return lag
}

// priceConsistentTime sets how many commits a rewind to the consistent time deletes.
func (rv *review) priceConsistentTime(verdict *plan.Consistency) {
	if firstVerdict := rv.opt.Found; firstVerdict != nil && rv.rewinds() {
		rv.takeOverFirstVerdict(verdict, firstVerdict)
		return
	}
	if verdict.TS == 0 || verdict.TS >= rv.lastKeptTS() {
		return // such a rewind would delete no more than this plan does
	}
	if verdict.Unanswered {
		// Missing answers can still move the consistent time. Ask the stores for its price already:
		// if the time stays, that saves a round of questions.
		rv.askAhead(verdict.TS)
		return
	}
	rv.setPrice(verdict)
}

// takeOverFirstVerdict is for --to-ts consistent, which plans twice: first to find T, and then to
// rewind. The second plan states T as its consistent time. It takes the numbers of the first plan,
// which has also seen the locks after T.
func (rv *review) takeOverFirstVerdict(verdict, first *plan.Consistency) {
	verdict.TS = rv.opt.ToTS
	verdict.Newest, verdict.Price, verdict.SetBy = first.Newest, first.Price, first.SetBy
	if verdict.Price == nil {
		rv.setPrice(verdict)
	}
}

// reportCurableTears adds a problem if T leaves torn transactions that an earlier T would avoid.
func (rv *review) reportCurableTears(verdict *plan.Consistency, curableTS mvcc.TS) {
	// The rewind of one store (Alone) cannot judge that: it does not see the keys of other stores.
	if rv.rewinds() && curableTS != 0 && !rv.Alone() {
		rv.notes.addProblem(&problem.TornTransactions{T: rv.opt.ToTS, Count: verdict.Torn,
			Since: curableTS, Data: verdict.TornIn.Names})
	}
}

func wholenessOf(verdict *plan.Consistency) plan.Wholeness {
	switch {
	case verdict.Torn > 0:
		return plan.TxnsTorn
	case verdict.Verified() && verdict.Idle.Regions == 0:
		// No doubt is left, not even about tables without recent writes (Idle).
		return plan.TxnsWhole
	}
	return plan.TxnsNotProvable
}

// olderNonZero returns the older of two timestamps, of which 0 means none.
func olderNonZero(a, b mvcc.TS) mvcc.TS {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
