package consistent

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// This file finds the time up to which one range is complete. The mark of its replica proves such a
// time. If the replica shows no lag, it is believed to be complete for longer: until its store
// ends.

// End says up to which time a range is complete. There are two meanings of complete, and each has a
// proven and a believed time:
//
//	                                       proven    believed
//	has each commit, at least as a lock    Proven    Believed
//	has each commit record                 Decided   believedDecided
type End struct {
	// Proven needs no assumption. Believed holds if no replica lags without a sign; it is
	// mvcc.MaxTS if nothing shows an end.
	Proven, Believed mvcc.TS
	Decided          mvcc.TS // at most Proven
	// Heard is until when the replica is believed to have received entries. A table that was
	// silent then was idle.
	Heard mvcc.TS
	// Silent is true if the replica, or its store, fell silent more than Reach before the others.
	// That may be a lag, or a workload that has ended. Believed does not take it for a lag.
	Silent bool

	believedDecided mvcc.TS
	// cause is the sign that has set Believed.
	cause Cause
}

// rangeEnd returns the proven and the believed end of a range.
func (m *model) rangeEnd(rng *Range) End {
	r, store := rng.withProvenMark(), m.latestStoreEnd(rng)
	end := End{
		Proven:  m.completeUntil(r, Before(r.Mark, prewriteDelay)),
		Decided: m.completeUntil(r, Before(r.Mark, commitDelay)),
	}
	end.Heard, end.Silent = m.lastHeard(r, store)

	switch sign, lags := m.ownSignOfLag(r); {
	case lags:
		end.Believed, end.believedDecided = end.Proven, end.Decided
		end.cause = Cause{sign, rng.Store, &rng.Span}
	case store.mayMissWrites:
		// The cluster may have gone on after the end of the store.
		commits := m.completeUntil(r, Before(store.ts, maxUnseenLag+prewriteDelay))
		records := m.completeUntil(r, Before(store.ts, commitDelay))
		end.Believed, end.believedDecided = max(end.Proven, commits), max(end.Decided, records)
		end.cause = store.cause
	default:
		end.Believed, end.believedDecided = mvcc.MaxTS, mvcc.MaxTS
	}

	if r.Locked != 0 {
		// The replica may have only some keys of a transaction that has committed at r.Locked.
		if limit := max(end.Proven, r.Locked-1); limit < end.Believed {
			end.Believed, end.cause = limit, Cause{plan.SignLocked, rng.Store, &rng.Span}
		}
	}
	return end
}

// latestStoreEnd returns the end of the store that counts for a range. The serving replica has all
// entries of the region's other replicas. So of all their stores, the one that ends last counts.
// That does not hold for a replica that is known to lack writes.
func (m *model) latestStoreEnd(rng *Range) storeEnd {
	latest := m.storeEnds[rng.Store]
	if rng.lacksWrites() {
		return latest
	}
	for _, id := range rng.Others {
		if other := m.storeEnds[id]; other.ts > latest.ts {
			latest = other
		}
	}
	return latest
}

// completeUntil corrects an estimate of the time up to which a replica has all commits. The time
// that PD proves (Floor) raises the estimate. The result is before any write that the replica
// lacks.
//
// An entry can follow its commit_ts by some delay. So callers subtract that delay from the time up
// to which the replica has all entries.
func (m *model) completeUntil(r Replica, estimate mvcc.TS) mvcc.TS {
	oldestMissingWrite := cmp.Or(r.Lacks, mvcc.MaxTS)
	return min(max(estimate, m.Floor), oldestMissingWrite-1)
}

// lastHeard returns End.Heard and End.Silent for a replica.
func (m *model) lastHeard(r Replica, store storeEnd) (heard mvcc.TS, silent bool) {
	if r.Short { // it lacks committed entries, perhaps directly after its mark
		return r.Mark, false
	}
	if m.isOverdue(r) {
		// If it fell silent long before the end of its store, its work may have ended.
		return r.Mark, !m.isNearStoreEnd(r)
	}
	// The long silence of a store matters only for replicas that were written in the last minute
	// (Window) before that silence.
	writtenAtEnd := r.Mark != 0 && r.Mark >= Before(store.ts, Window)
	return store.ts, store.silent && writtenAtEnd
}

// ownSignOfLag returns the sign, if any, that a replica stopped receiving entries at its mark.
func (m *model) ownSignOfLag(r Replica) (sign plan.LagSign, lags bool) {
	switch {
	case r.Short:
		return plan.SignLacks, true
	case m.fellSilentRecently(r):
		return plan.SignFallsQuiet, true
	}
	return "", false
}
