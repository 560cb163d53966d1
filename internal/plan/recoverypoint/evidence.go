package recoverypoint

import (
	"cmp"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// After a loss of stores, a surviving replica may lag: it stopped receiving log entries while the
// cluster went on. Find looks for the newest time that all replicas have reached, so that a rewind
// to it leaves no partial transaction. This file defines the input of Find.

// Evidence is what the reports say about the last writes that each replica has received.
type Evidence struct {
	Stores map[uint64]Store
	// Ranges are sorted. They may leave out those that lack nothing.
	Ranges []Range
	// Behind are replicas that lack writes which another one has.
	Behind    []Replica
	Undecided []Undecided
	// Newest is the newest commit_ts in the replicas that the repair keeps.
	Newest mvcc.TS
	// Floor is a time up to which the replicas have all commits, as PD's data prove; 0: none.
	Floor mvcc.TS
}

// Store describes the last writes of a store.
type Store struct {
	Last mvcc.TS // the newest mark of its replicas
	// Streaming is true if the store was still written steadily shortly before Last. So the
	// workload has probably gone on without it.
	Streaming bool
}

// Replica describes the last writes of a replica, and the evidence that it lacks later ones.
//
// For example, for a replica whose mark is 12:00:00:
//
//	evidence                                 field             it stopped receiving
//	steady writes end at the mark            CutOff = true     perhaps at about 12:00:00
//	it lacks entries of an unknown time      Short = true      at 12:00:00, to be safe
//	it lacks a write of 12:00:07             Lacks = 12:00:07  between 12:00:00 and 12:00:07
type Replica struct {
	Store uint64
	// Mark is the newest timestamp in the replica's data and its committed log entries.
	Mark mvcc.TS
	// Pause is the longest time between two of its last timestamps; 0 if it has too few to tell.
	Pause time.Duration

	// CutOff is true if the replica was busy: its log ends amid steady writes. That proves no lag.
	CutOff bool
	// Short is true if its log is known to be too short: it lacks committed entries, which may be
	// as old as its mark.
	Short bool
	// Lacks is the time of the oldest write that the replica is known to lack; 0 if none is known.
	Lacks mvcc.TS
	// Locked is the oldest commit_ts after Mark of a transaction that still has locks in the
	// replica; 0: none. No record lists the keys of a large transaction, so the replica may have
	// received only some of its prewrites.
	Locked mvcc.TS
	// LastLocked is the newest such commit. It may be 0 if there is only one.
	LastLocked mvcc.TS
	// LastStarted is the start_ts of that transaction. The replica has got a lock since then.
	LastStarted mvcc.TS
	// Quiet is true if its log shows that it has heard from its leader after its last write.
	Quiet bool
	// EmptyLog is true if it has no log entries that could show that.
	EmptyLog bool
	// Unconfirmed is true if its log ends with an entry that it does not know to be committed. A
	// follower learns that with the next heartbeat, so it has not heard from its leader since.
	Unconfirmed bool
	// Sporadic is true if it was receiving writes seconds or minutes apart. Its leader compacts the
	// log between two of them, so Quiet does not show that they have ended.
	Sporadic bool
}

// oldestMissingTS returns the time of the oldest write that is known to be missing, or mvcc.MaxTS.
func (r Replica) oldestMissingTS() mvcc.TS { return cmp.Or(r.Lacks, mvcc.MaxTS) }

// lacksWrites tells whether the replica is known to lack writes.
func (r Replica) lacksWrites() bool { return r.Short || r.Lacks != 0 }

// endsInTransaction tells whether the log of a replica breaks off in the middle of a long
// transaction that has committed. The replica has only its locks, has not heard from its leader
// since, and the transaction went on for long after the replica's last sign of life.
//
// A client that dies leaves such locks, too, but the leader then soon compacts the log.
func (r Replica) endsInTransaction() bool {
	wentOn := max(r.Mark, r.LastStarted) < Before(max(r.Locked, r.LastLocked), suspicionReach)
	return r.Locked != 0 && !r.Quiet && wentOn
}

// wasLongIdleBefore tells whether a rarely written replica had been silent at ts for more
// than Reach (10 minutes). So long a silence is no sign of lag: the workload may have ended.
func (r Replica) wasLongIdleBefore(ts mvcc.TS) bool {
	rarelyWritten := r.Pause == 0 || r.Pause > Reach
	return rarelyWritten && r.Mark < Before(ts, Reach)
}

// Range is a part of the key space, with the replica that serves it after the repair.
type Range struct {
	keyrange.Span
	Replica
	// Others are the stores of the region's other replicas. The serving replica has all their
	// entries.
	Others []uint64
	// Closed is a time up to which the serving replica has all entries, as the other replicas
	// prove. It can be later than Mark. mvcc.MaxTS means that the replica lacks nothing.
	Closed mvcc.TS
}

// withProvenMark returns the serving replica, with the time up to which it has all entries as its
// mark.
func (r *Range) withProvenMark() Replica {
	out := r.Replica
	if r.Closed != mvcc.MaxTS {
		out.Mark = max(r.Mark, r.Closed)
	}
	return out
}

// Undecided is a transaction with locks and without a commit record.
type Undecided struct {
	Earliest mvcc.TS // its lowest possible commit_ts
	Primary  []byte  // encoded like the borders of a region
}
