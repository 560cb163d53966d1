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
func (res *Result) evidenceOfLags(oldestMissing lags) (
	evidence *recoverypoint.Evidence, incomplete []keyrange.Span) {
	evidence = &recoverypoint.Evidence{Newest: res.newestCommit(), Stores: res.stores,
		Behind: res.laggingReplicas, Undecided: res.undecided}
	evidence.Ranges = slices.Grow(evidence.Ranges, len(res.ranges))
	// If an entire site of DR Auto-Sync has survived, PD may know a time up to which it is
	// complete. That time is a lower bound (Floor) for the ends of the replicas.
	if res.site != nil {
		evidence.Floor = res.site.ConsistentTS
	}
	for i := range res.ranges {
		x := &res.ranges[i]
		if x.packed { // its regions need no decision
			continue
		}
		if !x.hasReplica() {
			incomplete = append(incomplete, x.span())
			continue
		}
		if res.lacksRowsOfAnyAge(x.replica) {
			incomplete = append(incomplete, x.span())
		}
		if r, mayLag := res.laggingRange(x, oldestMissing[x], evidence.Newest); mayLag {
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
func (res *Result) lacksRowsOfAnyAge(p *report.PeerReport) bool {
	lacksRecords := res.storeLacksRecords[p.StoreID] && res.hasGaps(p)
	return lacksRecords || res.hasLogHoles(p)
}

// laggingRange describes where the replica of a range ends. It returns false if the replica is
// proven to lack nothing. oldestMissing is the time of the oldest write that the replica is known
// to lack; 0: none. newestCommit is that of the cluster.
func (res *Result) laggingRange(x *assignedRange, oldestMissing, newestCommit mvcc.TS) (
	_ recoverypoint.Range, mayLag bool) {
	completeUntil := res.provenCompleteUntil(x)
	if completeUntil == mvcc.MaxTS && oldestMissing == 0 {
		return recoverypoint.Range{}, false
	}
	end := res.keptReplicaEnd(x)
	knownToLackEntries := res.lacksCommitted(x)
	// If the region was in use, the first missing write may have come right after the mark.
	end.Short = knownToLackEntries && !isLongBefore(end.Mark, newestCommit)
	end.Lacks = oldestMissing

	lagIsUndated := !end.Short && oldestMissing == 0
	if lagIsUndated && (knownToLackEntries || res.otherSiteMayBeAhead(x.replica)) {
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
func (res *Result) provenCompleteUntil(x *assignedRange) mvcc.TS {
	if res.isStale(x) {
		return 0
	}
	return res.completeUntil(x)
}

// keptReplicaEnd describes the last write of the replica of a range, with CutOff and Locked.
func (res *Result) keptReplicaEnd(x *assignedRange) recoverypoint.Replica {
	activity := res.activity(x)
	end := replicaEnd(x.replica, activity)
	// If an unapplied split gives these keys to a child region, their later writes are in the log
	// of the child. This replica lacks that log. If it was busy, such writes are likely.
	if activity.Busy && x.isSplitChild {
		end.CutOff, end.Quiet = true, false
	}
	end.Sporadic = res.endsAmidSporadicWrites(x.replica, activity)
	end.Locked = res.oldestLockOnlyCommit[x]
	newest := res.newestLockOnly[x]
	end.LastStarted, end.LastLocked = newest.start, newest.commit
	return end
}

// otherSiteMayBeAhead tells whether one site of DR Auto-Sync is left, and the other one may have
// committed without p. The sites were not in sync then, and the log of p ends amid writes.
func (res *Result) otherSiteMayBeAhead(p *report.PeerReport) bool {
	site := res.site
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
