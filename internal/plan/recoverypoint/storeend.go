package recoverypoint

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A replica lags if it stopped receiving entries while the cluster went on. An idle replica cannot
// show that. So all replicas of a store are believed to end where the first of them shows a lag.
// This file finds that time for each store.
//
// Two kinds of evidence move the end by minutes. A lag is proven if the replica is known to lack a
// write. And it is likely if many busy replicas stop together: see together.go.
//
// A lag is only suspected if a busy replica falls silent, if it has a leftover lock, or if a store
// without load ends early. All that happens daily in a healthy cluster. So a suspicion counts only
// in the last seconds (suspicionReach) before the evidence, or before the end of the cluster.
//
// For example, on one store:
//
//	11:50:00  the busy replica A falls silent           4. too early: the plan only offers this T
//	11:58:57  the busy replica B falls silent           3. only after 2, this moves the end here
//	11:59:00  replica C ends, and lacks the next write  2. a proven lag moves the end here
//	12:00:00  the newest mark of any replica            1. without a lag, the store ends here

// stopWindow says when a lag began: the replica stopped at an unknown moment between two times.
type stopWindow struct {
	earliest, latest mvcc.TS
	// cause names the sign and the replica for the operator.
	cause Cause
}

// storeEnd is until when a store is believed to have received the entries of all its replicas.
type storeEnd struct {
	// ts is when the first lag on the store began, or else the store's newest mark.
	ts mvcc.TS
	// mayMissWrites is true if the cluster may have gone on after ts. Only then does ts limit the
	// believed ends of the store's ranges.
	mayMissWrites bool
	// silent is true if the store shows no lag, and its newest mark is before its horizon. Its work
	// may just have ended.
	silent bool
	cause  Cause // the sign that has set ts
}

// model is the evidence, with the conclusions that newModel draws for each store.
type model struct {
	*Evidence
	// A busy replica may be silent for pauseFactor times its longest pause.
	pauseFactor int
	// storeEnds has the end of each store, by store id.
	storeEnds map[uint64]storeEnd
	// horizons has the time before which a suspicion does not count as a lag, by store id.
	horizons map[uint64]mvcc.TS
}

// newModel finds the end of each store.
func newModel(e *Evidence) *model {
	m := &model{Evidence: e, storeEnds: map[uint64]storeEnd{}, horizons: map[uint64]mvcc.TS{},
		pauseFactor: pauseFactorFor(countBusy(e.Ranges))}
	lags, brokenOff := m.provenLags(), m.brokenOffByStore()
	for id, s := range e.Stores {
		if stop, ok := m.commonStop(id, m.firstStop(id, lags[id]).ts, brokenOff[id]); ok {
			lags[id] = append(lags[id], stop)
		}
		end, trustedUntil := m.firstStop(id, lags[id]), max(s.Last, e.Newest)
		hasEvidence := len(lags[id]) > 0 || m.stopsUnderLoad(s, brokenOff[id])
		if hasEvidence {
			trustedUntil = end.ts
		}
		m.horizons[id] = Before(trustedUntil, suspicionReach)
		end.silent = end.ts < m.horizons[id]
		endsEarly := s.Last < Before(e.Newest, maxUnseenLag)
		end.mayMissWrites = !end.silent && (hasEvidence || s.Streaming || endsEarly)
		m.storeEnds[id] = end
	}
	// Suspected lags need a second pass: the horizons depend on the ends above.
	for id, suspected := range m.suspectedLags() {
		m.storeEnds[id] = m.revisedEnd(id, append(lags[id], suspected...))
	}
	return m
}

// provenLags returns the lags of the replicas that are known to lack a write, by store.
func (m *model) provenLags() map[uint64][]stopWindow {
	lags := map[uint64][]stopWindow{}
	note := func(r Replica, keys *keyrange.Span) {
		if r.lacksWrites() {
			l := m.provenStop(r)
			l.cause = Cause{report.SignLacks, r.Store, keys}
			lags[r.Store] = append(lags[r.Store], l)
		}
	}
	for i := range m.Ranges {
		note(m.Ranges[i].withProvenMark(), &m.Ranges[i].Span)
	}
	for _, r := range m.Behind { // these lack writes that another replica has
		note(r, nil)
	}
	return lags
}

// signBesideLock names the lag of a replica that may have a leftover lock. A known lack says more.
func (r Replica) signBesideLock() report.LagSign {
	if r.lacksWrites() {
		return report.SignLacks
	}
	return report.SignLocked
}

// mayHaveHalfTransaction tells whether a replica probably has only some keys of a long transaction.
// T then goes before the commit, which deletes them. The locks do not tell when they have arrived,
// so they are no reason to go back to the start of the transaction.
func (m *model) mayHaveHalfTransaction(r Replica) bool {
	return r.endsInTransaction() && !m.isCommitUnderWay(r) &&
		r.Locked >= Before(m.horizons[r.Store], Reach)
}

// recentLock returns a commit after the horizon of which a replica has only locks; 0: none.
func (m *model) recentLock(r Replica) mvcc.TS {
	for _, commit := range []mvcc.TS{r.Locked, r.LastLocked} {
		if commit >= m.horizons[r.Store] {
			return commit
		}
	}
	return 0
}

// isCommitUnderWay tells whether the locks of a replica are those of a commit in the last moments
// of its store. These are no sign of a lag.
func (m *model) isCommitUnderWay(r Replica) bool {
	last := m.Stores[r.Store].Last
	return Before(last, commitDelay) < r.Locked && r.Locked <= last
}

// suspectedLags returns the suspected lags after the horizons, by store.
func (m *model) suspectedLags() map[uint64][]stopWindow {
	lags := map[uint64][]stopWindow{}
	for i := range m.Ranges {
		r, keys := m.Ranges[i].withProvenMark(), &m.Ranges[i].Span
		if m.storeEnds[r.Store].silent {
			continue // its end is itself a suspicion, and too early to count
		}
		suspect := func(sign report.LagSign, latest mvcc.TS) {
			earliest := max(r.Mark, m.horizons[r.Store])
			lags[r.Store] = append(lags[r.Store],
				stopWindow{earliest, latest, Cause{sign, r.Store, keys}})
		}
		if m.fellSilentRecently(r) {
			suspect(report.SignFallsQuiet, m.nextWriteDue(r))
		}
		if commit := m.recentLock(r); commit != 0 && !m.isCommitUnderWay(r) {
			suspect(r.signBesideLock(), commit)
		}
	}
	return lags
}

// revisedEnd returns the end of a store after the second pass. That can only move the end back.
func (m *model) revisedEnd(store uint64, lags []stopWindow) storeEnd {
	end := m.storeEnds[store]
	if first := m.firstStop(store, lags); first.ts < end.ts {
		end = first
	}
	return storeEnd{ts: end.ts, cause: end.cause, mayMissWrites: true}
}

// provenStop returns the stopWindow of a replica that is known to lack writes. As a rule, it has
// stopped between its mark and its oldest missing write.
func (m *model) provenStop(r Replica) stopWindow {
	missingWrite := r.oldestMissingTS()
	fromMarkTo := func(latest mvcc.TS) stopWindow {
		return stopWindow{earliest: min(r.Mark, latest), latest: latest}
	}
	switch {
	case r.Short: // it lacks committed entries that may be as old as its mark
		return fromMarkTo(min(missingWrite, r.Mark))
	case r.CutOff: // it may already have missed its next regular write
		return fromMarkTo(min(missingWrite, m.nextWriteDue(r)))
	case r.wasLongIdleBefore(missingWrite) && m.Floor == 0:
		// A T at its old mark would delete many commits, so assume that it stopped just at the
		// missing write. This is not needed if PD proves that all commits up to m.Floor have
		// arrived: T need not go back further than that.
		return stopWindow{earliest: missingWrite, latest: missingWrite}
	}
	return fromMarkTo(missingWrite)
}

// firstStop returns when the first lag on a store began. It is at most the store's newest mark.
//
// Each lag is a period in which a replica has stopped. firstStop takes the period that ends first,
// and all that end at most sameCauseWindow later. It assumes that one event has stopped all these
// replicas. The result is the latest start of these periods, but not after the first end. For
// example, the periods from second 10 to 50 and from 48 to 52 give 48.
func (m *model) firstStop(store uint64, lags []stopWindow) (end storeEnd) {
	last := m.Stores[store].Last
	lags = append(slices.Clip(lags),
		stopWindow{last, last, Cause{Sign: report.SignStoreEnds, Store: store}})
	first := slices.MinFunc(lags, func(a, b stopWindow) int {
		return cmp.Compare(a.latest, b.latest)
	})
	end.cause = first.cause
	for _, l := range lags {
		if Before(l.latest, sameCauseWindow) <= first.latest {
			end.ts = max(end.ts, min(l.earliest, first.latest))
		}
	}
	return end
}
