package consistent

import (
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// This file defines the input of Find. A replica lags if it stopped receiving log entries while the
// cluster went on. It is busy if it was written all the time until its mark.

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

// Store describes the last writes of a store.
type Store struct {
	Last mvcc.TS // the newest mark of its replicas
	// Streaming is true if the store was still busy shortly before Last. So the workload has
	// probably gone on without it.
	Streaming bool
}

// Replica describes the last writes of a replica, and the evidence that it lacks later ones.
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
	// Short is true if the replica is known to lack committed entries, and the first of them may
	// come directly after its mark. The replica then counts as having stopped at its mark.
	Short bool
	// Lacks is the time of the oldest write that the replica is known to lack; 0 if none is known.
	// The replica has stopped at that time or earlier.
	Lacks mvcc.TS
	// Locked is set if the replica has locks of transactions that have committed after its mark. It
	// is their oldest commit_ts. No record lists the keys of a large transaction, so the replica
	// may have received only some of its prewrites.
	Locked mvcc.TS
}

// lacksWrites tells whether the replica is known to lack writes.
func (r Replica) lacksWrites() bool { return r.Short || r.Lacks != 0 }

// wasLongIdleBefore tells whether a rarely written replica had been silent for more than Reach.
func (r Replica) wasLongIdleBefore(ts mvcc.TS) bool {
	rarelyWritten := r.Pause == 0 || r.Pause > Reach
	return rarelyWritten && r.Mark < Before(ts, Reach)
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
