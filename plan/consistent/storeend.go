package consistent

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// A replica lags if it stopped receiving entries while the cluster went on. An idle replica cannot
// show that. So all replicas of a store are believed to end where the first of them shows a lag.
// This file finds that time for each store.
//
// A lag is proven if the replica is known to lack a write. It is suspected if a busy replica just
// fell silent. A silence of more than Reach (10 minutes) is not suspect: the work may have ended.

// stopWindow is the period in which a replica stopped receiving entries.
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
	// silent is true if the store shows no lag, and its newest mark is more than Reach before the
	// newest commit. Its work may just have ended.
	silent bool
	cause  Cause // the sign that has set ts
}

// model is the evidence, with the conclusions that newModel draws for each store.
type model struct {
	*Evidence
	// A busy replica may be silent for pauseFactor times its longest pause.
	pauseFactor time.Duration
	// storeEnds has the end of each store, by store id.
	storeEnds map[uint64]storeEnd
}

// newModel finds the end of each store.
func newModel(e *Evidence) *model {
	m := &model{Evidence: e, storeEnds: map[uint64]storeEnd{},
		pauseFactor: pauseFactorFor(countBusy(e.Ranges))}
	proven := m.provenLags()
	for id := range e.Stores {
		m.storeEnds[id] = m.endByProvenLags(id, proven[id])
	}
	// A silence counts only shortly before the end of its store, so this needs the ends from above.
	for id, lags := range m.withSuspectedLags(proven) {
		m.storeEnds[id] = m.revisedEnd(id, lags)
	}
	return m
}

// provenLags returns the lags of the replicas that are known to lack a write, by store.
func (m *model) provenLags() map[uint64][]stopWindow {
	lags := map[uint64][]stopWindow{}
	note := func(r Replica, keys *plan.Span) {
		// The lock of a committed transaction counts as a missing write, too.
		if r.Locked != 0 && !m.isCommitUnderWay(r) {
			r.Lacks = min(cmp.Or(r.Lacks, r.Locked), r.Locked)
		}
		if r.lacksWrites() {
			l := m.provenStop(r)
			l.cause = Cause{plan.SignLacks, r.Store, keys}
			lags[r.Store] = append(lags[r.Store], l)
		}
	}
	for i := range m.Ranges {
		note(m.Ranges[i].withProvenMark(), &m.Ranges[i].Span)
	}
	for _, r := range m.Behind {
		note(r, nil)
	}
	return lags
}

// endByProvenLags returns the end of a store, without regard to replicas that only fell silent.
func (m *model) endByProvenLags(store uint64, proven []stopWindow) storeEnd {
	s, end := m.Stores[store], m.firstStop(store, proven)
	switch {
	case len(proven) > 0:
		end.mayMissWrites = true
	case s.Last < Before(m.Newest, Reach):
		end.silent = true // without a proof, so long a silence is no lag: the work may have ended
	default:
		endsAmidWrites, endsEarly := s.Streaming, s.Last < Before(m.Newest, maxUnseenLag)
		end.mayMissWrites = endsAmidWrites || endsEarly
	}
	return end
}

// withSuspectedLags returns the proven lags, and those of the busy replicas that fell silent.
func (m *model) withSuspectedLags(proven map[uint64][]stopWindow) map[uint64][]stopWindow {
	lags := maps.Clone(proven)
	for i := range m.Ranges {
		if r := m.Ranges[i].withProvenMark(); m.fellSilentRecently(r) {
			cause := Cause{plan.SignFallsQuiet, r.Store, &m.Ranges[i].Span}
			lags[r.Store] = append(lags[r.Store], stopWindow{r.Mark, m.nextWriteDue(r), cause})
		}
	}
	return lags
}

// revisedEnd returns the end of a store that has lags. It is never later than the known end.
func (m *model) revisedEnd(store uint64, lags []stopWindow) storeEnd {
	end := m.storeEnds[store]
	if first := m.firstStop(store, lags); first.ts < end.ts {
		end = first
	}
	return storeEnd{ts: end.ts, cause: end.cause, mayMissWrites: true}
}

// isCommitUnderWay tells whether the locks of a replica are those of a commit in the last moments
// of its store. These are no sign of a lag.
func (m *model) isCommitUnderWay(r Replica) bool {
	last := m.Stores[r.Store].Last
	return Decided(last) < r.Locked && r.Locked <= last
}

// provenStop returns the lag of a replica that is known to lack writes. As a rule, it has stopped
// between its mark and its oldest missing write.
func (m *model) provenStop(r Replica) stopWindow {
	missingWrite := cmp.Or(r.Lacks, mvcc.MaxTS)
	fromMarkTo := func(latest mvcc.TS) stopWindow {
		return stopWindow{earliest: min(r.Mark, latest), latest: latest}
	}
	switch {
	case r.Short: // its missing entries may come directly after its mark
		return fromMarkTo(min(missingWrite, r.Mark))
	case r.CutOff: // it was busy, and may have missed an earlier write
		return fromMarkTo(min(missingWrite, m.nextWriteDue(r)))
	case r.wasLongIdleBefore(missingWrite) && m.Floor == 0:
		// Going back to its old mark would cost many commits, and PD proves no time (Floor) that
		// bounds this cost. So assume that it stopped just at the missing write.
		return stopWindow{earliest: missingWrite, latest: missingWrite}
	}
	return fromMarkTo(missingWrite)
}

// firstStop returns when the first lag on a store began. The end of the store counts as a lag, too.
//
// Each lag is a period in which a replica has stopped. firstStop takes the period that ends first,
// and all that end at most sameCauseWindow later. It assumes that one event has stopped all these
// replicas. The result is the latest start of these periods, but not after the first end. For
// example, the periods from second 10 to 50 and from 48 to 52 give 48.
func (m *model) firstStop(store uint64, lags []stopWindow) (end storeEnd) {
	last := m.Stores[store].Last
	lags = append(slices.Clip(lags),
		stopWindow{last, last, Cause{Sign: plan.SignStoreEnds, Store: store}})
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
