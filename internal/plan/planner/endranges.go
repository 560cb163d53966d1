package planner

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// recoverypoint.Find computes the newest time that all kept replicas have reached. This file builds
// its input: one recoverypoint.Range, with the signs of a lag, for each range that may lack writes.
//
// A recoverypoint.Replica has four signs of a lag:
//   - CutOff (bool): its log ends amid writes, so it is suspected to lack later ones.
//   - Short (bool): it is known to lack entries, and counts as having stopped at its mark.
//   - Lacks (timestamp): the oldest write that it lacks. It has stopped then, or before.
//   - Locked (timestamp): the oldest commit after its mark of which it has only locks.

// evidenceOfLags returns the input of recoverypoint.Find. incomplete are the spans that may lack
// rows of any age, so that no choice of T helps them.
func (la *lossAnalysis) evidenceOfLags(oldestMissing lags) (
	evidence *recoverypoint.Evidence, incomplete []keyrange.Span) {
	evidence = &recoverypoint.Evidence{Newest: la.newestCommit(), Stores: la.ends.stores,
		Behind: la.ends.laggingReplicas, Undecided: la.txns.undecided}
	evidence.Ranges = slices.Grow(evidence.Ranges, len(la.keys.ranges))
	// If an entire site of DR Auto-Sync has survived, PD may know a time up to which it is
	// complete. That time is a lower bound (Floor) for the ends of the replicas.
	if la.ends.site != nil {
		evidence.Floor = la.ends.site.ConsistentTS
	}
	for i := range la.keys.ranges {
		x := &la.keys.ranges[i]
		if x.packed { // its regions need no decision
			continue
		}
		if !x.hasReplica() {
			incomplete = append(incomplete, x.span())
			continue
		}
		if la.lacksRowsOfAnyAge(x.replica) {
			incomplete = append(incomplete, x.span())
		}
		if r, mayLag := la.laggingRange(x, oldestMissing[x], evidence.Newest); mayLag {
			evidence.Ranges = append(evidence.Ranges, r)
		}
	}
	if evidence.Newest == 0 { // there are no transactions
		return evidence, nil
	}
	return evidence, incomplete
}

// lacksRowsOfAnyAge tells whether a kept replica has gaps on a store with records that are lost for
// good, or a log in which empty entries replace lost ones.
func (la *lossAnalysis) lacksRowsOfAnyAge(p *report.PeerReport) bool {
	lacksRecords := la.effects.storeLacksRecords[p.StoreID] && la.replicas.hasGaps(p)
	return lacksRecords || la.hasLogHoles(p)
}

// laggingRange describes where the replica of a range ends. It returns false if the replica is
// proven to lack nothing. oldestMissing is the time of the oldest write that the replica is known
// to lack; 0: none. newestCommit is that of the cluster.
func (la *lossAnalysis) laggingRange(x *assignedRange, oldestMissing, newestCommit mvcc.TS) (
	r recoverypoint.Range, mayLag bool) {
	completeUntil := la.provenCompleteUntil(x)
	if completeUntil == mvcc.MaxTS && oldestMissing == 0 {
		return recoverypoint.Range{}, false
	}
	end := la.keptReplicaEnd(x)
	knownToLackEntries := la.ends.lacksCommitted(x)
	// If the region was in use, the first missing write may have come right after the mark.
	end.Short = knownToLackEntries && !isLongBefore(end.Mark, newestCommit)
	end.Lacks = oldestMissing

	lagIsUndated := !end.Short && oldestMissing == 0
	if lagIsUndated && (knownToLackEntries || la.otherSiteMayBeAhead(x.replica)) {
		// Lacks says when the replica has stopped at the latest. Only the newest commit of the
		// cluster limits that time.
		end.Lacks = newestCommit
	}
	return recoverypoint.Range{Span: x.span(), Replica: end, Closed: completeUntil,
		Others: x.otherStores()}, true
}

// isLongBefore tells whether mark is more than ten minutes (Reach) before ts. Such a long silence
// does not count as a lag, because clients may just have stopped writing to the region.
func isLongBefore(mark, ts mvcc.TS) bool {
	oldestRecentTS := recoverypoint.Before(ts, recoverypoint.Reach)
	return mark < oldestRecentTS
}

// provenCompleteUntil returns the time up to which the other replicas prove a range complete;
// mvcc.MaxTS if it has all entries. They prove nothing if only an outdated replica is left.
func (la *lossAnalysis) provenCompleteUntil(x *assignedRange) mvcc.TS {
	if la.effects.isStale(x) {
		return 0
	}
	return la.ends.completeUntil(x)
}

// keptReplicaEnd describes the last write of the replica of a range, with CutOff and Locked.
func (la *lossAnalysis) keptReplicaEnd(x *assignedRange) recoverypoint.Replica {
	activity := la.replicas.activity(x)
	end := replicaEnd(x.replica, activity)
	// If an unapplied split gives these keys to a child region, their later writes are in the log
	// of the child. This replica lacks that log. If it was busy, such writes are likely.
	if activity.Busy && x.isSplitChild {
		end.CutOff, end.Quiet = true, false
	}
	end.Sporadic = la.ends.endsAmidSporadicWrites(x.replica, activity)
	end.Locked = la.txns.oldestLockOnlyCommit[x]
	newest := la.txns.newestLockOnly[x]
	end.LastStarted, end.LastLocked = newest.start, newest.commit
	return end
}

// otherSiteMayBeAhead tells whether one site of DR Auto-Sync is left, and the other one may have
// committed without p. The sites were not in sync then, and the log of p ends amid writes.
func (la *lossAnalysis) otherSiteMayBeAhead(p *report.PeerReport) bool {
	site := la.ends.site
	return site != nil && site.DRState != "sync" && !p.Quiet()
}

// otherStores returns the stores of the region's replicas, without the one that serves the range.
func (x *assignedRange) otherStores() (stores []uint64) {
	for _, p := range x.survivors.peers {
		if p != x.replica {
			stores = append(stores, p.StoreID)
		}
	}
	return stores
}
