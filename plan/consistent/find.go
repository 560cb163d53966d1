// Package consistent is the model of where each replica ends. The consistent T, the verdict on
// transactions and the loss statement all read it. docs/consistency.md has the proofs and the
// assumptions.
package consistent

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// After a loss of stores, each surviving replica ends at its own moment. Find looks for the newest
// time that all of them have reached. It uses these terms:
//
// The mark of a replica is the newest timestamp in its data and its committed log entries. A
// replica is busy if it was written all the time until its mark. A lag is a sign that a replica has
// stopped to receive entries while the cluster went on.
//
// Each range has two ends: times up to which it has all commits. The proven end follows from the
// mark, and is very old for an idle region. The believed end assumes that a replica without a lag
// has kept up with its store.
//
// For example, a store was written until 12:00, and one of its replicas has the mark 09:00. That
// range is proven complete only until about 09:00. It is believed to have been idle since. Now
// suppose that a busy replica of the store fell silent at 11:58. Then the idle one may have missed
// entries, too, and its believed end is shortly before 11:58.
//
// Find works in three steps. newModel finds the end of each store from the lags of its replicas.
// rangeEnd derives the two ends of each range. The earliest believed end then gives T.

const (
	// prewriteDelay is how long the prewrite of an async commit or a one-phase commit may be under
	// way. Its commit_ts can be that much older than the entries before it in the log.
	prewriteDelay = 500 * time.Millisecond
	// commitDelay is how long after its commit_ts a transaction may still lack a commit record.
	commitDelay = 3 * time.Second
	// maxUnseenLag is how far a replica may be behind its store without a sign of it.
	maxUnseenLag = time.Second
	// sameCauseWindow is how far apart two signs of a lag may be, and still have one cause.
	sameCauseWindow = 5 * time.Second
	// Reach is how long a silence can be and still count as a lag, without a proof. A longer one
	// may be a workload that has ended.
	Reach = 10 * time.Minute
)

// Before returns the timestamp that is d before ts; 0 if there is none.
func Before(ts mvcc.TS, d time.Duration) mvcc.TS {
	if ts == mvcc.MaxTS {
		return ts
	}
	return ts - min(ts, tsDistance(d))
}

// tsDistance converts a duration to a difference of timestamps.
func tsDistance(d time.Duration) mvcc.TS {
	const endOfMillisecond = false
	return mvcc.FromTime(time.UnixMilli(d.Milliseconds()), endOfMillisecond)
}

// Decided returns the time up to which a replica has all commit records, if it has all entries up
// to end.
func Decided(end mvcc.TS) mvcc.TS { return Before(end, commitDelay) }

// Store is how a store ends.
type Store struct {
	Last mvcc.TS // the newest mark of its replicas
	// Streaming is true if the store was still busy shortly before Last. So the workload has
	// probably gone on without it.
	Streaming bool
}

// Replica is how a replica ends.
type Replica struct {
	Store uint64
	// Mark is the newest timestamp of the replica. Pause is the longest time between two of its
	// last timestamps. Both come from plan.Activity.
	Mark  mvcc.TS
	Pause time.Duration
	// The next four fields are the evidence of a lag.
	//
	// CutOff is a suspicion: the replica was busy, and its log ends amid writes.
	CutOff bool
	// Short is true if the replica is known to lack committed entries, and these may follow its
	// mark at once. The replica then counts as having stopped at its mark.
	Short bool
	// Lacks is the time of the oldest write that the replica is known to lack; 0 if none is known.
	// The replica has stopped at that time or earlier.
	Lacks mvcc.TS
	// Locked is set if the replica has locks of transactions that have committed after its mark. It
	// is their oldest commit_ts. No record lists the keys of a large transaction, so the replica
	// may have received only some of its prewrites.
	Locked mvcc.TS
}

// Range is a part of the key space, with the replica that serves it after the repair.
type Range struct {
	plan.Span
	Replica
	// Others are the stores of the region's other replicas. The serving replica has all their
	// entries.
	Others []uint64
	// Closed is a time up to which the serving replica has all entries, as the other replicas
	// prove. It can be later than Mark. mvcc.MaxTS means that the replica lacks nothing.
	Closed mvcc.TS
}

// Undecided is a transaction with locks and without a commit record.
type Undecided struct {
	Earliest mvcc.TS // its lowest possible commit_ts
	Primary  []byte  // encoded like the borders of a region
}

// Evidence is what the reports say about the ends of all replicas.
type Evidence struct {
	Stores map[uint64]Store
	// Ranges are sorted. They may leave out those that lack nothing.
	Ranges []Range
	// Behind are replicas that lack writes which another one has.
	Behind    []Replica
	Undecided []Undecided
	// Newest is the newest commit_ts of the result.
	Newest mvcc.TS
	// Floor is a time that PD proves to be complete; 0: none.
	Floor mvcc.TS
}

// End is where a range ends. Its times are those up to which it has all commits.
type End struct {
	// Proven needs no assumption. Believed holds if no replica lags without a sign; it is
	// mvcc.MaxTS if nothing shows an end.
	Proven, Believed mvcc.TS
	// Decided is the time up to which the range is proven to have the commit records, too. It can
	// be earlier than Proven, for which the lock of a commit is enough.
	Decided mvcc.TS
	// Heard is until when the replica is believed to have received entries. A table that was
	// silent then was idle.
	Heard mvcc.TS
	// Silent is true if the replica, or its store, fell silent more than Reach before the others.
	// That may be a lag, or a workload that has ended. Believed does not take it for a lag.
	Silent bool

	// believedDecided is like Decided, but makes the same assumption as Believed.
	believedDecided mvcc.TS
	// cause is the sign that has set Believed.
	cause Cause
}

// Cause is the sign from which an end is believed.
type Cause struct {
	Sign  plan.LagSign
	Store uint64
	Keys  *plan.Span // of the replica that shows it; nil: unknown, or the entire store
}

// Time is the result of Find.
type Time struct {
	// TS is the newest time before all believed ends; 0 if no commit is later.
	TS mvcc.TS
	// Proven is the newest time before all proven ends. It is at most Evidence.Newest.
	Proven mvcc.TS
	// Cause is that of TS.
	Cause Cause

	// ranges are Evidence.Ranges, and ends has the end of each. Find sets both, for At.
	ranges []Range
	ends   []End
}

// At returns the end of the range with an encoded key; nil if Evidence.Ranges leave it out.
func (t *Time) At(key []byte) *End {
	i := sort.Search(len(t.ranges), func(i int) bool {
		return plan.StartBeforeEnd(key, t.ranges[i].End)
	})
	if i == len(t.ranges) || string(t.ranges[i].Start) > string(key) {
		return nil
	}
	return &t.ends[i]
}

// Find returns where each range ends.
//
// A replica is a prefix of its region's log, so it is proven complete up to its mark. But of
// thousands of regions, some always have an old mark. So a replica is believed to end with its
// store, and a store ends where the first of its replicas shows a lag.
func Find(e *Evidence) *Time {
	t := &Time{Proven: e.Newest, ranges: e.Ranges, ends: make([]End, len(e.Ranges))}
	m := newModel(e)
	ts := mvcc.MaxTS
	for i := range e.Ranges {
		t.ends[i] = m.rangeEnd(&e.Ranges[i])
		if t.ends[i].Believed < ts {
			ts, t.Cause = t.ends[i].Believed, t.ends[i].cause
		}
		t.Proven = min(t.Proven, t.ends[i].Proven)
	}
	// The commit record of an undecided transaction may be in the entries that the range of its
	// primary key lacks. A time is safe if the transaction cannot have committed by then, or if
	// that range has all commit records until then. So the later of these two times is the limit.
	for _, u := range e.Undecided {
		if end := t.At(u.Primary); end != nil {
			if decided := max(u.Earliest-1, end.believedDecided); decided < ts {
				primary := plan.Span{Start: u.Primary, End: append(slices.Clip(u.Primary), 0)}
				ts, t.Cause = decided, Cause{Sign: plan.SignUndecided, Keys: &primary}
			}
			t.Proven = min(t.Proven, max(u.Earliest-1, end.Decided))
		}
	}
	if ts < e.Newest {
		t.TS = max(ts, 1) // 0 would mean that no commit is later
	}
	return t
}

// lag is a sign that a replica has stopped to receive entries between two times.
type lag struct {
	// The replica has received entries until after, and has stopped at by or earlier.
	after, by mvcc.TS
	// cause names the sign and the replica for the operator.
	cause Cause
}

// storeEnd is until when a store is believed to have received the entries of all its replicas.
type storeEnd struct {
	// at is when the first lag on the store began, or else the store's newest mark.
	at mvcc.TS
	// limitsT is true if the cluster may have gone on after at. Only then does at limit the
	// believed ends of the store's ranges.
	limitsT bool
	// silent is true if the store shows no lag, and its newest mark is more than Reach before the
	// newest commit. Its work may just have ended.
	silent bool
	cause  Cause // of at
}

// model is the evidence, with the conclusions that newModel draws for each store.
type model struct {
	*Evidence
	// pauses is a factor, not a time: a busy replica may be silent for this many of its longest
	// pauses.
	pauses time.Duration
	// ends has the end of each store, by store id.
	ends map[uint64]storeEnd
}

// newModel finds the end of each store, in two passes. The first uses the proven lags: replicas
// that are known to lack a write. The second adds the busy replicas that fell silent shortly before
// the end that the first pass has found.
func newModel(e *Evidence) *model {
	m := &model{Evidence: e, ends: map[uint64]storeEnd{}}
	// The more replicas were busy, the longer one of them can be silent by chance.
	busyReplicas := 0
	for i := range e.Ranges {
		busyReplicas += plan.Btoi(e.Ranges[i].CutOff)
	}
	m.pauses = overduePauses(busyReplicas)
	// The first pass. The lock of a committed transaction counts as a missing write, too.
	proven := map[uint64][]lag{}
	noteProvenLag := func(r Replica, keys *plan.Span) {
		if r.Locked != 0 && !m.isCommitUnderWay(r) {
			r.Lacks = min(cmp.Or(r.Lacks, r.Locked), r.Locked)
		}
		if r.Short || r.Lacks != 0 {
			l := m.provenLag(r)
			l.cause = Cause{plan.SignLacks, r.Store, keys}
			proven[r.Store] = append(proven[r.Store], l)
		}
	}
	for i := range e.Ranges {
		noteProvenLag(e.Ranges[i].replica(), &e.Ranges[i].Span)
	}
	for _, r := range e.Behind {
		noteProvenLag(r, nil)
	}
	for id, s := range e.Stores {
		end := m.firstLag(id, proven[id])
		// A store limits T if it has a proven lag, ends amid writes, or ends clearly before the
		// newest commit. Without a proof, a silence longer than Reach does not count: its work may
		// have ended.
		switch {
		case len(proven[id]) > 0:
			end.limitsT = true
		case s.Last < Before(e.Newest, Reach):
			end.silent = true
		default:
			end.limitsT = s.Streaming || s.Last < Before(e.Newest, maxUnseenLag)
		}
		m.ends[id] = end
	}
	// The second pass. It can move the end of a store only to an earlier time.
	lags := proven
	for i := range e.Ranges {
		if r := e.Ranges[i].replica(); m.isOverdue(r) && m.isNearStoreEnd(r) {
			lags[r.Store] = append(lags[r.Store],
				lag{r.Mark, m.nextWriteDue(r),
					Cause{plan.SignFallsQuiet, r.Store, &e.Ranges[i].Span}})
		}
	}
	for id, list := range lags {
		end := m.firstLag(id, list)
		if before := m.ends[id]; before.at <= end.at {
			end.at, end.cause = before.at, before.cause
		}
		end.limitsT = true
		m.ends[id] = end
	}
	return m
}

// replica returns the kept replica, with the time up to which it has all entries as its mark.
func (r *Range) replica() Replica {
	out := r.Replica
	if r.Closed != mvcc.MaxTS {
		out.Mark = max(r.Mark, r.Closed)
	}
	return out
}

// overduePauses returns a factor k. A busy replica counts as lagging if it is silent for more than
// k times its longest recent pause. n is the number of busy replicas.
//
// With random writes, a pause exceeds k times the longest of 16 earlier ones with a chance of 1 in
// (16+k choose k). k is the smallest factor at which n replicas give a false alarm in at most one
// of 20 clusters. For example, n = 100 gives k = 4.
//
// For only a few replicas, k is 0: it costs little to go back to their oldest mark.
func overduePauses(n int) (k time.Duration) {
	const few = 8
	if n <= few {
		return 0
	}
	// A busy replica has busyStamps recent timestamps, two for each transaction. The loop computes
	// odds = (earlierPauses+k choose k).
	const earlierPauses, clusters = busyStamps / 2, 20
	for odds := 1; odds < clusters*n; {
		k++
		odds = odds * (earlierPauses + int(k)) / int(k)
	}
	return k
}

// nextWriteDue returns the time by which a busy replica would have got its next write.
func (m *model) nextWriteDue(r Replica) mvcc.TS { return r.Mark + tsDistance(m.pauses*r.Pause) }

// isOverdue tells whether a busy replica has fallen silent while its store went on.
func (m *model) isOverdue(r Replica) bool {
	return r.CutOff && m.nextWriteDue(r) < m.Stores[r.Store].Last
}

// isCommitUnderWay tells whether the locks of a replica are those of a commit in the last moments
// of its store. These are no sign of a lag.
func (m *model) isCommitUnderWay(r Replica) bool {
	last := m.Stores[r.Store].Last
	return Decided(last) < r.Locked && r.Locked <= last
}

// isNearStoreEnd tells whether a replica fell silent at most Reach before the end of its store. It
// is false if the store itself has long been silent.
func (m *model) isNearStoreEnd(r Replica) bool {
	end := m.ends[r.Store]
	return !end.silent && r.Mark >= Before(end.at, Reach)
}

// provenLag takes a replica that is known to lack writes, and returns the period in which it has
// stopped. As a rule, that period goes from its mark to its oldest missing write. It ends earlier
// if the replica is Short, or was busy and would have got a write sooner.
//
// One case is different: the replica was idle for longer than Reach before the missing write. Its
// old mark would cost many commits. Unless PD's Floor bounds that cost, the replica is taken to
// have stopped just at the missing write.
func (m *model) provenLag(r Replica) lag {
	by := cmp.Or(r.Lacks, mvcc.MaxTS)
	rarelyWritten := r.Pause == 0 || r.Pause > Reach
	switch {
	case r.Short:
		by = min(by, r.Mark)
	case r.CutOff:
		by = min(by, m.nextWriteDue(r))
	case r.Mark < Before(by, Reach) && m.Floor == 0 && rarelyWritten:
		return lag{after: by, by: by} // the first write after a long silence
	}
	return lag{after: min(r.Mark, by), by: by}
}

// firstLag returns when the first lag on a store began. The end of the store counts as a lag, too.
//
// Each lag is a period in which a replica has stopped. firstLag takes the period that ends first,
// and all that end at most sameCauseWindow later. It assumes that one event has stopped all these
// replicas. The result is the latest start of these periods, but not after the first end. For
// example, the periods from second 10 to 50 and from 48 to 52 give 48.
func (m *model) firstLag(store uint64, lags []lag) (end storeEnd) {
	last := m.Stores[store].Last
	lags = append(slices.Clip(lags), lag{last, last, Cause{Sign: plan.SignStoreEnds, Store: store}})
	first := slices.MinFunc(lags, func(a, b lag) int { return cmp.Compare(a.by, b.by) })
	end.cause = first.cause
	for _, l := range lags {
		if Before(l.by, sameCauseWindow) <= first.by {
			end.at = max(end.at, min(l.after, first.by))
		}
	}
	return end
}

// rangeEnd returns the proven and the believed end of a range. If its replica shows a recent lag of
// its own, the two are equal. Otherwise the range is believed to end with its store, or with a
// later store that has another replica of the region.
func (m *model) rangeEnd(rng *Range) End {
	r, store := rng.replica(), m.ends[rng.Store]
	// This replica has all entries of the region's other replicas. So of all their stores, the one
	// that ends last counts. That does not hold for a replica that is known to lack writes.
	for _, id := range rng.Others {
		if other := m.ends[id]; !r.Short && r.Lacks == 0 && other.at > store.at {
			store = other
		}
	}
	// The long silence of a store matters only for replicas that were written in the last minute
	// (Window) before that silence.
	writtenAtEnd := r.Mark != 0 && r.Mark >= Before(store.at, Window)
	end := End{Heard: store.at, Silent: store.silent && writtenAtEnd}
	// A replica that shows its own lag has received entries only until its mark. If it has just
	// fallen silent, long before the end of its store, its work may have ended (Silent).
	ownLag := r.Short || m.isOverdue(r)
	if ownLag {
		end.Heard, end.Silent = r.Mark, !r.Short && !m.isNearStoreEnd(r)
	}
	// completeUntil takes the time up to which the replica has all log entries, and returns the
	// time up to which it has all commits. That is earlier by d, because an entry can follow its
	// commit_ts by d. PD's Floor raises the result, but never to a write that the replica lacks.
	completeUntil := func(entries mvcc.TS, d time.Duration) mvcc.TS {
		return min(max(Before(entries, d), m.Floor), cmp.Or(r.Lacks, mvcc.MaxTS)-1)
	}
	end.Proven, end.Decided = completeUntil(r.Mark, prewriteDelay),
		completeUntil(r.Mark, commitDelay)
	switch {
	case ownLag && !end.Silent:
		end.Believed, end.believedDecided = end.Proven, end.Decided
		end.cause = Cause{plan.SignFallsQuiet, rng.Store, &rng.Span}
		if r.Short {
			end.cause.Sign = plan.SignLacks
		}
	case store.limitsT:
		// The cluster may have gone on after the end of the store.
		end.Believed = max(end.Proven, completeUntil(store.at, maxUnseenLag+prewriteDelay))
		end.believedDecided = max(end.Decided, completeUntil(store.at, commitDelay))
		end.cause = store.cause
	default:
		end.Believed, end.believedDecided = mvcc.MaxTS, mvcc.MaxTS
	}
	// The replica may have only some keys of a transaction that has committed at r.Locked.
	if locked := max(end.Proven, r.Locked-1); r.Locked != 0 && locked < end.Believed {
		end.Believed, end.cause = locked, Cause{plan.SignLocked, rng.Store, &rng.Span}
	}
	return end
}
