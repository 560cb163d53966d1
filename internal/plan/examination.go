package plan

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Examination is the result of a comparison of all stores: where their replicas contradict each
// other. No report of a single store shows that. The planner gets it in Options.
type Examination struct {
	// At is the time at which the rows were compared; 0: now, or not at all.
	At          mvcc.TS
	Differences []Difference // by region id
	// Unfounded are the replicas whose applied index is beyond all raft logs, although they have no
	// record that the others lack.
	Unfounded []report.RegionStore
	// InPart are the replicas that could not be brought to the index of the others. Nothing shows
	// whether they lack rows.
	InPart []report.RegionStore
	// Ingests are the entries that replicas have yet to receive, and whose files they have lost.
	Ingests []*problem.IngestFile
	// Forks are the replicas that may get a wrong entry from their leader.
	Forks []Fork
	// Rewind is a rewind that only some stores have; nil: there is none.
	Rewind *problem.PartialRewind
}

// EqualReplicas are replicas of one region that had the same rows at one index of its raft log.
type EqualReplicas struct {
	Index   uint64
	Version uint64 // of the region's epoch at Index, which identifies its range
	Stores  []uint64
}

// HasFindings tells whether the comparison has found anything that a repair changes.
func (e Examination) HasFindings() bool {
	return len(e.Differences)+len(e.Unfounded)+len(e.Ingests)+len(e.Forks) > 0
}

// With returns the findings of both examinations. A region can then have several differences.
//
// later is a second look at a few regions, without the replicas that a plan deletes. So InPart and
// Rewind stay those of e: later lists each deleted replica as InPart, and has seen too few regions
// to judge a rewind.
func (e Examination) With(later Examination) Examination {
	e.Differences = slices.Concat(e.Differences, later.Differences)
	slices.SortStableFunc(e.Differences,
		func(a, b Difference) int { return cmp.Compare(a.Region, b.Region) })
	e.Unfounded = slices.Concat(e.Unfounded, later.Unfounded)
	e.Ingests = slices.Concat(e.Ingests, later.Ingests)
	e.Forks = slices.Concat(e.Forks, later.Forks)
	return e
}

// Before returns the findings that matter to a reader or a rewind at the time t; 0 means now.
//
// Normally, these are all findings. But an earlier rewind may have reached only some stores, which
// then differ after its T. If t is at or before that T, the differences do not matter. Only the
// lost files of ingests remain.
func (e Examination) Before(t mvcc.TS) Examination {
	if e.Rewind != nil && t != 0 && t <= e.Rewind.T {
		return Examination{At: e.At, Ingests: e.Ingests}
	}
	return e
}

// Outvoted returns the keys at which each store has records that have lost a vote, by store id.
func (e Examination) Outvoted() map[uint64][]keyrange.Span {
	keys := map[uint64][]keyrange.Span{}
	for _, d := range e.Differences {
		for store, fault := range d.Faults {
			if fault.Wrong && !d.NoMajority && !d.Rivals {
				keys[store] = append(keys[store], d.Disputed...)
			}
		}
	}
	for store, spans := range keys {
		keys[store] = keyrange.Union(spans)
	}
	return keys
}

// Fork is a committed log entry that differs between the logs of two replicas, although their rows
// are equal. A third replica has yet to receive the entry. Its rows would depend on which of the
// two becomes the leader.
type Fork struct {
	Receiver report.RegionStore // the replica that lacks the entry
	Conflict *problem.LogConflict
}

// Difference is a region whose replicas differ at the same log index.
type Difference struct {
	problem.Replicas
	// Odd are the stores whose replicas contradict the raft logs, or else the majority. Damaged are
	// the stores whose difference has a known cause: damage, or GC after the time of the
	// comparison.
	Odd, Damaged []uint64
	// Faults says how each of these replicas differs, by store id.
	Faults map[uint64]ReplicaFault
	// Disputed covers the keys that differ, if they were read.
	Disputed []keyrange.Span
	// Unconfirmed are the possible losses among these keys: a replica with another value has lost
	// the vote, and the raft logs do not confirm the winner.
	Unconfirmed []LossRange
	// NoMajority: intact replicas differ, and none is right by the majority.
	NoMajority bool
	// Rivals: the replicas do not have the same raft log, so that the majority means nothing.
	Rivals bool
	// Unsplit has the stores that have yet to apply the split that creates this region. It maps
	// each of them to the parent region, which still has the rows there.
	Unsplit map[uint64]uint64
}

// ReplicaFault says how a replica contradicts the majority.
type ReplicaFault struct {
	// Wrong: it has a record that the majority contradicts. Otherwise it only lacks records.
	Wrong bool
	// Lacks covers the rows of which it lacks records, outside of its known damage.
	Lacks []keyrange.Span
	// Alone counts the keys with a committed version that no right replica has.
	Alone int64
}

// Alone returns how many keys have a committed version that the right replicas lack. Deleting the
// other replicas loses these versions. Several replicas may have the same keys, so Alone takes the
// highest count, and not the sum.
func (d Difference) Alone() (keys int64) {
	for _, f := range d.Faults {
		keys = max(keys, f.Alone)
	}
	return keys
}

// On returns the replica that has the rows of the region on a store.
func (d Difference) On(store uint64) report.RegionStore {
	return report.RegionStore{Region: cmp.Or(d.Unsplit[store], d.Region), Store: store}
}

// Problem returns the problem of a difference; nil if known damage explains it.
func (d Difference) Problem() problem.Problem {
	switch {
	case d.NoMajority, d.Rivals && len(d.Odd) > 0:
		return &problem.NoMajority{Replicas: d.Replicas, Rivals: d.Rivals}
	case len(d.Odd) > 0:
		return &problem.OddReplica{Replicas: d.Replicas, Odd: d.Odd, Alone: d.Alone()}
	}
	return nil
}
