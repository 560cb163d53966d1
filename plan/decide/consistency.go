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
//
// A piece x is a key range, and x.p is the replica that serves it after the repair. If x.claim is
// nil, the piece has no replica.

// judgeConsistency returns the verdict on transactions, and the doubts behind it. counterLags are
// the signs of a lag that checkCounters has found.
func (rv *review) judgeConsistency(counterLags lags) (*plan.Consistency, []doubt) {
	// Find the newest time that all kept replicas have reached, t.TS. It is 0 if no commit is
	// later.
	allLags := maps.Clone(rv.txns.lags)
	for x, written := range counterLags {
		allLags.add(x, written)
	}
	e, incomplete := rv.evidenceOfTime(allLags)
	t := consistent.Find(e)
	doubts := rv.findDoubts(t)
	// The verdict is about the time of the result: T, or without a rewind the end of time.
	at := cmp.Or(rv.opt.ToTS, mvcc.MaxTS-1)
	c := &plan.Consistency{TS: t.TS, Newest: e.Newest, Proven: t.Proven,
		Incomplete: rv.Tables(incomplete), GivenUp: rv.Tables(rv.chosenKeys()),
		Unanswered: rv.txns.evidence.open,
		OldVersion: !rv.HasActivity() && rv.ends.mayLag(), Collected: rv.checkGC(),
		Stuck: rv.txns.stuck, Completed: rv.txns.completed}
	// curable is the oldest commit_ts of the torn transactions that an earlier T would delete.
	curable := rv.countTears(c, at)
	if old := rv.inheritDoubts(c, at); old != 0 {
		curable = min(cmp.Or(curable, old), old)
	}
	if t.TS != 0 {
		c.SetBy = &plan.Lag{Sign: t.Cause.Sign, Store: t.Cause.Store, Torn: c.Torn}
		if t.Cause.Keys != nil {
			c.SetBy.In = rv.Tables([]plan.Span{*t.Cause.Keys})
		}
	}
	// Set the price of a rewind to c.TS. opt.Found is the verdict of the earlier plan that has
	// chosen this T. Its numbers count, because it has also seen the locks after T.
	if f := rv.opt.Found; f != nil && rv.rewinds() {
		c.TS, c.Newest, c.Price, c.SetBy = at, f.Newest, f.Price, f.SetBy
		if c.Price == nil {
			rv.setPrice(c)
		}
	} else if c.TS != 0 && c.TS < at {
		if c.Unanswered {
			// Missing answers can still move c.TS. Only ask for its price, to save a round.
			rv.askAhead(c.TS)
		} else {
			rv.setPrice(c)
		}
	}
	rv.nameDoubts(c, t, doubts)
	// The chosen T leaves torn transactions that an earlier T would avoid. The rewind of one store
	// (Alone) cannot judge that, because it does not see the keys of the other stores.
	if rv.rewinds() && curable != 0 && !rv.Alone() {
		rv.notes.addProblem(&problem.TornTransactions{T: at, Count: c.Torn, Since: curable,
			Data: c.TornIn.Names})
	}
	switch {
	case c.Torn > 0:
		c.State = plan.TxnsTorn
	case c.Verified() && c.Idle.Regions == 0:
		// No doubt is left, not even about tables without recent writes (Idle).
		c.State = plan.TxnsWhole
	default:
		c.State = plan.TxnsNotProvable
	}
	c.Time, c.ProvenTime = c.TS.RFC3339(), c.Proven.RFC3339()
	c.TornSinceTime = c.TornSince.RFC3339()
	return c, doubts
}

// chosenKeys returns the keys at which replicas differ or may differ, and no majority has decided.
func (rv *review) chosenKeys() (keys []plan.Span) {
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
		Behind:    rv.ends.behind,
		Undecided: rv.txns.undecided}
	if rv.ends.site != nil {
		e.Floor = rv.ends.site.ConsistentTS
	}
	for i := range rv.keys.pieces {
		x := &rv.keys.pieces[i]
		if x.packed {
			continue
		}
		// No T makes a piece complete in three cases: it has no replica; its replica has gaps, on a
		// store with records that are lost for good; or empty entries replace lost ones in its log.
		if x.claim == nil {
			incomplete = append(incomplete, x.span())
			continue
		}
		lacksRecords := rv.effects.lacking[x.p.StoreID] && rv.replicas.hasGaps(x.p)
		if lacksRecords || rv.hasLogHoles(x.p) {
			incomplete = append(incomplete, x.span())
		}
		if r, open := rv.rangeAt(x, lags[x], e.Newest); open {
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
	for _, t := range rv.txns.tears {
		// The rows that a piece gains may include the missing key.
		if t.commit > at || rv.effects.gainsRows[string(t.in.start)] {
			continue
		}
		key := mvcc.EncodeBytes(nil, t.key)
		keys = append(keys, plan.Span{Start: key, End: append(key, 0)})
		torn[t.start] = true
		c.TornSince = min(cmp.Or(c.TornSince, t.commit), t.commit)
		regions[t.in] = true
		if t.in.claim != nil {
			curable = min(cmp.Or(curable, t.commit), t.commit)
		}
	}
	c.Torn, c.TornIn = len(torn), rv.Tables(keys)
	c.TornIn.Regions = len(regions)
	return curable
}

// inheritDoubts adds the verdict of the last repair to c, if TiKV has not run since. That repair
// has removed evidence, such as the lost peers. So the stores now look better than they are.
//
// That repair may have left torn transactions that an earlier T would delete. inheritDoubts then
// returns their oldest commit_ts, and otherwise 0.
func (rv *review) inheritDoubts(c *plan.Consistency, at mvcc.TS) (curable mvcc.TS) {
	for _, s := range rv.reports.Stores {
		old := s.Earlier
		if old == nil {
			continue
		}
		// After SafeTS, replicas may lag without a sign.
		if at > old.SafeTS && old.Unproven.Regions > c.Unproven.Regions {
			c.Unproven = old.Unproven
		}
		// Holds means that the earlier repair has found nothing against whole transactions.
		if old.Holds() {
			continue
		}
		// Rows that are lost or given up are missing at every T.
		if c.Incomplete.Regions == 0 {
			c.Incomplete = old.Incomplete
		}
		if c.GivenUp.Regions == 0 {
			c.GivenUp = old.GivenUp
		}
		// The remaining doubts are about commits after old.TS, the consistent time of that repair.
		if old.TS == 0 {
			continue
		}
		c.TS = min(cmp.Or(c.TS, old.TS), old.TS)
		if at > old.TS && c.Behind.Regions == 0 {
			c.Behind = old.Behind
		}
		// Skip the torn transactions if this rewind deletes them all, or if even a rewind to old.TS
		// would not delete the oldest one.
		if old.Torn == 0 || old.TornSince > at || old.TornSince <= old.TS {
			continue
		}
		curable, c.TornSince = old.TornSince, min(cmp.Or(c.TornSince, at), old.TornSince)
		// A rewind may delete some of the torn transactions. Then only the oldest one is certain.
		if !rv.rewinds() && old.Torn > c.Torn {
			c.Torn, c.TornIn = old.Torn, old.TornIn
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
	a := rv.replicas.activity(x)
	r.Replica = replicaEnd(x.p, a)
	// A busy replica also counts as cut off for keys that an unapplied split gives to a child
	// region: their later writes are in the log of the child.
	if a.Busy && x.child {
		r.CutOff = true
	}
	r.Lacks, r.Locked = lag, rv.txns.locked[x]
	// One site of DR Auto-Sync is left, and the other site may have committed without it.
	async := site != nil && site.DRState != "sync" && r.Closed != mvcc.MaxTS
	// Date the missing writes. If the replica lacks committed entries and was written recently,
	// these entries may follow its mark at once: Short says so.
	//
	// In two other cases, writes count as missing although nothing dates them, so they get the time
	// newest. The replica lacks committed entries, and its mark is old. Or async is true, and the
	// log ends amid writes (it is not Quiet).
	lacksEntries := rv.ends.lacksCommitted(x)
	writtenRecently := r.Mark >= consistent.Before(newest, consistent.Reach)
	cutFromOtherSite := async && !x.p.Quiet()
	if lacksEntries && writtenRecently {
		r.Short = true
	} else if r.Lacks == 0 && (lacksEntries || cutFromOtherSite) {
		r.Lacks = newest
	}
	for _, p := range x.g.peers {
		if p != x.p {
			r.Others = append(r.Others, p.StoreID)
		}
	}
	return r, true
}
