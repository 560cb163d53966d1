package decide

import (
	"cmp"
	"maps"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// This file makes the verdict on transactions. It gives consistent.Find the end of each kept
// replica, gets the consistent T, and adds the torn transactions and the doubts.
// docs/consistency.md has an example.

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
	} else if c.TS != 0 && c.TS < at && c.Unanswered {
		rv.askAhead(c.TS)
	} else if c.TS != 0 && c.TS < at {
		rv.setPrice(c)
	}
	rv.nameDoubts(c, t, doubts)
	if rv.rewinds() && curable != 0 && !rv.Alone() {
		rv.notes.addProblem(&problem.TornTransactions{T: at, Count: c.Torn, Since: curable,
			Data: c.TornIn.Names})
	}
	switch {
	case c.Torn > 0:
		c.State = plan.TxnsTorn
	case c.Verified() && c.Idle.Regions == 0:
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

// evidenceOfTime returns the input of consistent.Find, and the spans that lack rows at every time.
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
		if x.claim == nil || rv.effects.lacking[x.p.StoreID] &&
			rv.replicas.whyGaps(x.p, rv.replicas.follow(x.p)) != "" ||
			rv.borrowed[x.p] != nil && len(rv.borrowed[x.p].holes) > 0 {
			incomplete = append(incomplete, plan.Span{Start: x.start, End: x.end})
		}
		if x.claim == nil {
			continue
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

// countTears adds the transactions that are torn at a time. It returns the oldest commit_ts of
// those that an earlier T would delete; 0 if there is none.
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
		torn[t.start], c.TornSince = true, min(cmp.Or(c.TornSince, t.commit), t.commit)
		regions[t.in] = true
		if t.in.claim != nil {
			curable = min(cmp.Or(curable, t.commit), t.commit)
		}
	}
	c.Torn, c.TornIn = len(torn), rv.Tables(keys)
	c.TornIn.Regions = len(regions)
	return curable
}

// inheritDoubts adds the doubts of an earlier repair, which had more evidence. It returns since
// when that repair has left torn transactions that an earlier T would delete; 0 if it has left
// none.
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

// rangeAt describes the end of the replica that serves a piece. It is false if that lacks nothing.
// lag is the time of the oldest write that it is known to lack; 0: none.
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
	r.CutOff, r.Lacks, r.Locked = r.CutOff || a.Busy && x.child, lag, rv.txns.locked[x]
	// One site of DR Auto-Sync is left, and the other site may have committed without it.
	async := site != nil && site.DRState != "sync" && r.Closed != mvcc.MaxTS
	// If a recently written replica lacks committed entries, they may follow its mark at once
	// (Short). Otherwise the time of the missing writes is unknown, and the newest commit stands in
	// for it. That also holds for a log that ends amid writes on such a site.
	if short := rv.ends.lacksCommitted(x); short &&
		r.Mark >= consistent.Before(newest, consistent.Reach) {
		r.Short = true
	} else if r.Lacks == 0 && (short || async && !x.p.Quiet()) {
		r.Lacks = newest
	}
	for _, p := range x.g.peers {
		if p != x.p {
			r.Others = append(r.Others, p.StoreID)
		}
	}
	return r, true
}
