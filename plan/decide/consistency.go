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
// 10:00 deletes it. consistent.Find computes that consistent time: see docs/consistency.md.

// judgeConsistency returns the verdict on transactions, and the doubts behind it: the key ranges
// that may lack their last writes. It combines the results of three earlier steps:
//   - rv.ends says how far in time the log of each kept replica reaches.
//   - rv.txns has the outcome of the transactions that were open, and the writes that they lack.
//   - rv.effects says where the planned changes add or lose rows.
//
// counterLags are further signs of a lag. If the data use an id above TiDB's counter for it, the
// replica with that counter has missed a write.
func (rv *review) judgeConsistency(counterLags lags) (*plan.Consistency, []doubt) {
	// Find the newest time that all kept replicas have reached. Its TS is 0 if no commit is
	// later.
	allLags := maps.Clone(rv.txns.lags)
	for x, written := range counterLags {
		allLags.add(x, written)
	}
	evidence, incomplete := rv.evidenceOfTime(allLags)
	reached := consistent.Find(evidence)
	doubts := rv.findDoubts(reached)
	// The verdict is about the time of the result: T, or without a rewind the end of time.
	resultTS := cmp.Or(rv.opt.ToTS, mvcc.MaxTS-1)
	verdict := &plan.Consistency{TS: reached.TS, Newest: evidence.Newest, Proven: reached.Proven,
		Incomplete: rv.Tables(incomplete), GivenUp: rv.Tables(rv.disputedKeys()),
		// A store has yet to answer a question about a transaction.
		Unanswered: rv.txns.evidence.unanswered,
		// A replica may lag, and the report of an older release lacks the evidence to tell.
		OldVersion: !rv.HasActivity() && rv.ends.mayLag(),
		// GC may have deleted versions that were visible at T.
		Collected: rv.checkGC(),
		// The committed transactions whose locks the plan cannot commit, and does commit.
		Stuck: rv.txns.stuckCount, Completed: rv.txns.completedCount}
	// curable is the oldest commit_ts of the torn transactions that an earlier T would delete.
	curable := rv.countTears(verdict, resultTS)
	if inherited := rv.addEarlierRepairDoubts(verdict, resultTS); inherited != 0 {
		curable = min(cmp.Or(curable, inherited), inherited)
	}
	// Tell the operator which lag has determined the consistent time.
	if reached.TS != 0 {
		verdict.SetBy = &plan.Lag{Sign: reached.Cause.Sign, Store: reached.Cause.Store,
			Torn: verdict.Torn}
		if reached.Cause.Keys != nil {
			verdict.SetBy.In = rv.Tables([]plan.Span{*reached.Cause.Keys})
		}
	}
	// Set the price: how many commits a rewind to verdict.TS deletes. --to-ts consistent plans
	// twice, first to find T and then to rewind. The second plan takes the numbers of the first
	// (opt.Found), which has also seen the locks after T.
	if firstVerdict := rv.opt.Found; firstVerdict != nil && rv.rewinds() {
		verdict.TS, verdict.Newest, verdict.Price, verdict.SetBy = resultTS, firstVerdict.Newest,
			firstVerdict.Price, firstVerdict.SetBy
		if verdict.Price == nil {
			rv.setPrice(verdict)
		}
	} else if verdict.TS != 0 && verdict.TS < resultTS {
		if verdict.Unanswered {
			// Missing answers can still move verdict.TS. Ask the stores for its price already: if
			// it stays, that saves a round of questions.
			rv.askAhead(verdict.TS)
		} else {
			rv.setPrice(verdict)
		}
	}
	// List the tables of the doubts in the verdict, by how likely they are to lag.
	rv.classifyDoubts(verdict, reached, doubts)
	// The chosen T leaves torn transactions that an earlier T would avoid. The rewind of one store
	// (Alone) cannot judge that, because it does not see the keys of the other stores.
	if rv.rewinds() && curable != 0 && !rv.Alone() {
		rv.notes.addProblem(&problem.TornTransactions{T: resultTS, Count: verdict.Torn,
			Since: curable, Data: verdict.TornIn.Names})
	}
	switch {
	case verdict.Torn > 0:
		verdict.State = plan.TxnsTorn
	case verdict.Verified() && verdict.Idle.Regions == 0:
		// No doubt is left, not even about tables without recent writes (Idle).
		verdict.State = plan.TxnsWhole
	default:
		verdict.State = plan.TxnsNotProvable
	}
	verdict.Time, verdict.ProvenTime = verdict.TS.RFC3339(), verdict.Proven.RFC3339()
	verdict.TornSinceTime = verdict.TornSince.RFC3339()
	return verdict, doubts
}

// disputedKeys returns the keys at which replicas differ or may differ, and no majority has
// decided.
func (rv *review) disputedKeys() (keys []plan.Span) {
	for _, f := range rv.notes.losses {
		switch f.Cause {
		case plan.LossDisputed, plan.LossChosen, plan.LossDeleted:
			keys = append(keys, f.Span)
		}
	}
	return keys
}

// evidenceOfTime returns the input of consistent.Find: where each store and each kept replica ends.
// incomplete are the spans that may lack rows of any age, so that no choice of T helps them.
func (rv *review) evidenceOfTime(lags lags) (e *consistent.Evidence, incomplete []plan.Span) {
	e = &consistent.Evidence{Newest: rv.newestCommit(), Stores: rv.ends.stores,
		Behind:    rv.ends.laggingReplicas,
		Undecided: rv.txns.undecided}
	// If an entire site of DR Auto-Sync has survived, PD may know a time up to which it is
	// complete.
	if rv.ends.site != nil {
		e.Floor = rv.ends.site.ConsistentTS
	}
	for i := range rv.keys.pieces {
		x := &rv.keys.pieces[i]
		if x.packed { // its regions need no decision
			continue
		}
		// No T makes a piece complete in three cases: it has no replica; its replica has gaps, on a
		// store with records that are lost for good; or empty entries replace lost ones in its log.
		if !x.hasReplica() {
			incomplete = append(incomplete, x.span())
			continue
		}
		lacksRecords := rv.effects.storeLacksRecords[x.replica.StoreID] &&
			rv.replicas.hasGaps(x.replica)
		if lacksRecords || rv.hasLogHoles(x.replica) {
			incomplete = append(incomplete, x.span())
		}
		if r, mayLag := rv.rangeAt(x, lags[x], e.Newest); mayLag {
			e.Ranges = append(e.Ranges, r)
		}
	}
	if e.Newest == 0 { // there are no transactions
		return e, nil
	}
	return e, incomplete
}

// countTears counts in c the torn transactions that have committed up to the time at.
//
// Such a transaction is curable if its missing key has a replica: that replica only lags, so an
// earlier T helps. countTears returns the oldest commit_ts of the curable ones; 0 if there is none.
func (rv *review) countTears(c *plan.Consistency, at mvcc.TS) (curable mvcc.TS) {
	torn, regions := map[mvcc.TS]bool{}, map[*piece]bool{}
	var keys []plan.Span
	for _, missing := range rv.txns.tears {
		// A tear is one key that a committed transaction has written, and that its piece
		// lacks. If the repair adds rows to that piece, these may include the key.
		if missing.commitTS > at || rv.effects.gainsRows[string(missing.piece.start)] {
			continue
		}
		key := mvcc.EncodeBytes(nil, missing.key)
		keys = append(keys, plan.Span{Start: key, End: append(key, 0)})
		torn[missing.startTS] = true
		c.TornSince = min(cmp.Or(c.TornSince, missing.commitTS), missing.commitTS)
		regions[missing.piece] = true
		if missing.piece.hasReplica() {
			curable = min(cmp.Or(curable, missing.commitTS), missing.commitTS)
		}
	}
	c.Torn, c.TornIn = len(torn), rv.Tables(keys)
	c.TornIn.Regions = len(regions)
	return curable
}

// addEarlierRepairDoubts adds the verdict of the last repair to c, if TiKV has not run since. That
// repair has removed evidence, such as the lost peers. So the stores now look better than they are.
//
// That repair may have left torn transactions that an earlier T would delete.
// addEarlierRepairDoubts then returns their oldest commit_ts, and otherwise 0.
func (rv *review) addEarlierRepairDoubts(c *plan.Consistency, at mvcc.TS) (curable mvcc.TS) {
	for _, s := range rv.reports.Stores {
		earlier := s.Earlier
		if earlier == nil {
			continue
		}
		// Unproven are the tables that were being written, and may lag without a sign. They are
		// proven complete only up to SafeTS.
		if at > earlier.SafeTS && earlier.Unproven.Regions > c.Unproven.Regions {
			c.Unproven = earlier.Unproven
		}
		// Holds means that the earlier repair has found nothing against whole transactions.
		if earlier.Holds() {
			continue
		}
		// Rows that are lost or given up are missing at every T.
		if c.Incomplete.Regions == 0 {
			c.Incomplete = earlier.Incomplete
		}
		if c.GivenUp.Regions == 0 {
			c.GivenUp = earlier.GivenUp
		}
		// The remaining doubts are about commits after earlier.TS, the consistent time of that
		// repair.
		if earlier.TS == 0 {
			continue
		}
		c.TS = min(cmp.Or(c.TS, earlier.TS), earlier.TS)
		if at > earlier.TS && c.Behind.Regions == 0 {
			c.Behind = earlier.Behind
		}
		// Skip the torn transactions if this rewind deletes them all, or if even a rewind to
		// earlier.TS would not delete the oldest one.
		if earlier.Torn == 0 || earlier.TornSince > at || earlier.TornSince <= earlier.TS {
			continue
		}
		curable, c.TornSince = earlier.TornSince, min(cmp.Or(c.TornSince, at), earlier.TornSince)
		// A rewind may delete some of the torn transactions. Then only the oldest one is certain.
		if !rv.rewinds() && earlier.Torn > c.Torn {
			c.Torn, c.TornIn = earlier.Torn, earlier.TornIn
		}
		c.Torn = max(c.Torn, 1)
	}
	return curable
}

// rangeAt tells consistent.Find where the replica of a piece ends. It returns false if the replica
// is proven to lack nothing. lag is the time of the oldest write that the replica is known to lack;
// 0: none. newest is the newest commit_ts of the cluster.
func (rv *review) rangeAt(x *piece, lag, newest mvcc.TS) (consistent.Range, bool) {
	site := rv.ends.site
	// Closed is the time up to which the other replicas prove this one complete. They prove nothing
	// for a stale piece, of which only an old replica is left.
	r := consistent.Range{Span: x.span(), Closed: rv.ends.completeUntil(x)}
	if _, old := rv.effects.stale[string(x.start)]; old {
		r.Closed = 0
	}
	if r.Closed == mvcc.MaxTS && lag == 0 {
		return r, false
	}
	activity := rv.replicas.activity(x)
	r.Replica = replicaEnd(x.replica, activity)
	// CutOff is the suspicion that a log ends amid writes. It also applies if the replica was busy,
	// and an unapplied split gives these keys to a child region. Their later writes are in the log
	// of the child.
	if activity.Busy && x.isSplitChild {
		r.CutOff = true
	}
	// Locked is the oldest commit of which the replica has only the lock.
	r.Lacks, r.Locked = lag, rv.txns.oldestLockOnlyCommit[x]
	// One site of DR Auto-Sync is left, and the other site may have committed without it.
	async := site != nil && site.DRState != "sync" && r.Closed != mvcc.MaxTS
	// If the replica lacks committed entries, estimate since when. r.Mark is its newest timestamp.
	// If that is recent, the missing entries may follow it at once, and Short makes Find assume so.
	//
	// If the mark is old, nothing dates the missing writes. Assume the latest possible time,
	// newest. Do the same if the other site may have gone on alone, and the log ends amid writes
	// (not Quiet).
	lacksEntries := rv.ends.lacksCommitted(x)
	writtenRecently := r.Mark >= consistent.Before(newest, consistent.Reach)
	cutFromOtherSite := async && !x.replica.Quiet()
	if lacksEntries && writtenRecently {
		r.Short = true
	} else if r.Lacks == 0 && (lacksEntries || cutFromOtherSite) {
		r.Lacks = newest
	}
	for _, p := range x.group.peers {
		if p != x.replica {
			r.Others = append(r.Others, p.StoreID)
		}
	}
	return r, true
}
