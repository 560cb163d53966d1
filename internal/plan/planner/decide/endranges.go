package decide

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

// EvidenceOfLags returns the input of recoverypoint.Find. incomplete are the spans that may lack
// rows of any age, so that no choice of T helps them.
func (res *Result) EvidenceOfLags(oldestMissing Lags) (
	evidence *recoverypoint.Evidence, incomplete []keyrange.Span) {
	evidence = &recoverypoint.Evidence{Newest: res.NewestCommit(), Stores: res.Stores,
		Behind: res.laggingReplicas, Undecided: res.undecided}
	evidence.Ranges = slices.Grow(evidence.Ranges, len(res.Ranges))
	// If an entire site of DR Auto-Sync has survived, PD may know a time up to which it is
	// complete. That time is a lower bound (Floor) for the ends of the replicas.
	if res.Site != nil {
		evidence.Floor = res.Site.ConsistentTS
	}
	for i := range res.Ranges {
		x := &res.Ranges[i]
		if x.Packed { // its regions need no decision
			continue
		}
		if !x.HasReplica() {
			incomplete = append(incomplete, x.Span())
			continue
		}
		if res.lacksRowsOfAnyAge(x.Replica) {
			incomplete = append(incomplete, x.Span())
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
	lacksRecords := res.StoreLacksRecords[p.StoreID] && res.HasGaps(p)
	return lacksRecords || res.HasLogHoles(p)
}

// laggingRange describes where the replica of a range ends. It returns false if the replica is
// proven to lack nothing. oldestMissing is the time of the oldest write that the replica is known
// to lack; 0: none. NewestCommit is that of the cluster.
func (res *Result) laggingRange(x *AssignedRange, oldestMissing, newestCommit mvcc.TS) (
	_ recoverypoint.Range, mayLag bool) {
	completeUntil := res.ProvenCompleteUntil(x)
	if completeUntil == mvcc.MaxTS && oldestMissing == 0 {
		return recoverypoint.Range{}, false
	}
	end := res.keptReplicaEnd(x)
	knownToLackEntries := res.lacksCommitted(x)
	// If the region was in use, the first missing write may have come right after the mark.
	end.Short = knownToLackEntries && !isLongBefore(end.Mark, newestCommit)
	end.Lacks = oldestMissing

	lagIsUndated := !end.Short && oldestMissing == 0
	if lagIsUndated && (knownToLackEntries || res.otherSiteMayBeAhead(x.Replica)) {
		// Lacks says when the replica has stopped at the latest. Only the newest commit of the
		// cluster limits that time.
		end.Lacks = newestCommit
	}
	r := recoverypoint.Range{Span: x.Span(), Replica: end, Closed: completeUntil}
	for _, p := range x.Survivors.Peers {
		if p != x.Replica {
			r.Others = append(r.Others, p.StoreID)
		}
	}
	return r, true
}

// isLongBefore tells whether mark is more than ten minutes (Reach) before ts. Such a long silence
// does not count as a lag, because clients may just have stopped writing to the region.
func isLongBefore(mark, ts mvcc.TS) bool {
	oldestRecentTS := recoverypoint.Before(ts, recoverypoint.Reach)
	return mark < oldestRecentTS
}

// ProvenCompleteUntil returns the time up to which the other replicas prove a range complete;
// mvcc.MaxTS if it has all entries. They prove nothing if only an outdated replica is left.
func (res *Result) ProvenCompleteUntil(x *AssignedRange) mvcc.TS {
	if res.isStale(x) {
		return 0
	}
	return res.CompleteUntil(x)
}

// keptReplicaEnd describes the last write of the replica of a range, with CutOff and Locked.
func (res *Result) keptReplicaEnd(x *AssignedRange) recoverypoint.Replica {
	activity := res.Activity(x)
	end := replicaEnd(x.Replica, activity)
	// If an unapplied split gives these keys to a child region, their later writes are in the log
	// of the child. This replica lacks that log. If it was busy, such writes are likely.
	if activity.Busy && x.isSplitChild {
		end.CutOff, end.Quiet = true, false
	}
	end.Sporadic = res.endsAmidSporadicWrites(x.Replica, activity)
	end.Locked = res.oldestLockOnlyCommit[x]
	newest := res.newestLockOnly[x]
	end.LastStarted, end.LastLocked = newest.start, newest.commit
	return end
}

// otherSiteMayBeAhead tells whether one site of DR Auto-Sync is left, and the other one may have
// committed without p. The sites were not in sync then, and the log of p ends amid writes.
func (res *Result) otherSiteMayBeAhead(p *report.PeerReport) bool {
	site := res.Site
	return site != nil && site.DRState != "sync" && !p.Quiet()
}
