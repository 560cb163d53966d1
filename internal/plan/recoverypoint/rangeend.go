package recoverypoint

import (
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file finds the time up to which one range is complete. The mark of its replica proves such a
// time, but the mark of an idle replica is very old. So a replica without a sign of lag is believed
// to be complete until the end of its store. That is when the first replica on the store began to
// lag, or else the store's newest mark. For example:
//
//	08:59:59.5  Proven: the mark minus prewriteDelay
//	09:00:00    the mark of an idle replica
//	11:59:58.5  Believed: the end of the store minus maxUnseenLag and prewriteDelay
//	12:00:00    the end of its store
//
// The delays are needed because an entry can reach the log after its commit_ts: a prewrite by
// prewriteDelay (0.5 s), and a commit record by commitDelay (3 s).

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
	// Heard is until when the replica is believed to have received entries. If the writes to a
	// table had ceased by then, that table counts as idle, and not as lagging.
	Heard mvcc.TS
	// Silent is true if a lag is suspected, but too long before the end to move Believed. Either
	// the writes to the replica or to its store stop there, or the replica has a leftover lock.
	Silent bool
	// Suspected takes the place of Believed if that suspicion is right. Only Silent sets it.
	Suspected mvcc.TS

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
	if end.Heard, end.Silent = m.lastHeard(r, store); end.Silent {
		end.Suspected = end.Proven
		if !m.isOverdue(r) { // the suspicion is about its entire store
			end.Suspected = max(end.Proven, Before(store.ts, maxUnseenLag+prewriteDelay))
		}
	}

	switch sign, lags := m.ownSignOfLag(r); {
	case lags:
		end.Believed, end.believedDecided = end.Proven, end.Decided
		end.cause = Cause{sign, rng.Store, &rng.Span}
	case store.mayMissWrites:
		// The cluster may have gone on after the end of the store. The margins are assumptions of
		// docs/internals/consistency.md: a replica may be maxUnseenLag (1 s) behind its store
		// without a sign. For commit records, the longer commitDelay is the entire margin.
		commits := m.completeUntil(r, Before(store.ts, maxUnseenLag+prewriteDelay))
		records := m.completeUntil(r, Before(store.ts, commitDelay))
		end.Believed, end.believedDecided = max(end.Proven, commits), max(end.Decided, records)
		end.cause = store.cause
	default:
		end.Believed, end.believedDecided = mvcc.MaxTS, mvcc.MaxTS
	}

	commit, isHalf := m.recentLock(r), m.mayHaveHalfTransaction(r)
	if isHalf {
		commit = r.Locked
	}
	if commit != 0 {
		// The replica may have only some keys of that transaction.
		if limit := max(end.Proven, commit-1); limit < end.Believed {
			end.Believed, end.cause = limit, Cause{report.SignLocked, rng.Store, &rng.Span}
		}
	}
	if hasOlderLock := r.Locked != commit; (hasOlderLock || isHalf) && !end.Silent {
		end.Silent, end.Suspected = true, max(end.Proven, m.endIfLockIsLag(r))
	}
	return end
}

// endIfLockIsLag returns the time up to which a replica is complete, if it has missed the commit of
// its oldest lock. The mark alone would not do: that of an idle replica is very old, or unknown.
func (m *model) endIfLockIsLag(r Replica) mvcc.TS {
	r.Lacks = min(r.oldestMissingTS(), r.Locked)
	return Before(m.provenStop(r).earliest, maxUnseenLag+prewriteDelay)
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
func (m *model) completeUntil(r Replica, estimate mvcc.TS) mvcc.TS {
	return min(max(estimate, m.Floor), r.oldestMissingTS()-1)
}

// lastHeard returns End.Heard and End.Silent for a replica.
func (m *model) lastHeard(r Replica, store storeEnd) (heard mvcc.TS, silent bool) {
	if r.Short { // it lacks committed entries, perhaps directly after its mark
		return r.Mark, false
	}
	if m.isOverdue(r) {
		// It was busy, and its next write never came. Near the end of its store, that is a sign of
		// lag. Long before, its workload may have ended.
		return r.Mark, !m.isNearStoreEnd(r)
	}
	// The long silence of a store matters only for replicas that were written in the last minute
	// (Window) before that silence.
	writtenAtEnd := r.Mark != 0 && r.Mark >= Before(store.ts, Window)
	return store.ts, store.silent && writtenAtEnd
}

// ownSignOfLag returns the sign, if any, that a replica stopped receiving entries at its mark.
func (m *model) ownSignOfLag(r Replica) (sign report.LagSign, lags bool) {
	switch {
	case r.Short: // it lacks committed entries
		return report.SignLacks, true
	case m.fellSilentRecently(r): // overdue, and near the end of its store
		return report.SignFallsQuiet, true
	}
	return "", false
}
