package plan

import (
	"cmp"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// Examination is what a comparison of the stores has found. No report of a single store shows it.
type Examination struct {
	Differences []Difference // by region id
	// Unfounded are the replicas whose applied index is beyond all raft logs, although they have no
	// record that the others lack.
	Unfounded []RegionStore
	// Ingests are the entries that replicas have yet to receive, and whose files they have lost.
	Ingests []*problem.IngestFile
	// Rewind is a rewind that only some stores have; nil: there is none.
	Rewind *problem.PartialRewind
}

// Before returns the part that still matters to a reader or a rewind at t; 0: now. A rewind that
// only some stores have has changed nothing up to its own T.
func (e Examination) Before(t mvcc.TS) Examination {
	if e.Rewind != nil && t != 0 && t <= e.Rewind.T {
		return Examination{Ingests: e.Ingests}
	}
	return e
}

// Difference is a region whose replicas differ at the same log index.
type Difference struct {
	problem.Replicas
	// Odd are the stores that contradict the majority. Damaged are those of which known damage
	// explains that.
	Odd, Damaged []uint64
	// NoMajority: intact replicas differ, and none is right by the majority.
	NoMajority bool
	// Rivals: the replicas do not have the same raft log, so that the majority means nothing.
	Rivals bool
	// Unsplit maps a store to the region whose replica has these rows there, until it splits.
	Unsplit map[uint64]uint64
}

// On returns the replica that has the rows of the region on a store.
func (d Difference) On(store uint64) RegionStore {
	return RegionStore{Region: cmp.Or(d.Unsplit[store], d.Region), Store: store}
}

// Problem returns the problem of a difference; nil if known damage explains it.
func (d Difference) Problem() problem.Problem {
	switch {
	case d.NoMajority || d.Rivals && len(d.Odd) > 0:
		return &problem.NoMajority{Replicas: d.Replicas, Rivals: d.Rivals}
	case len(d.Odd) > 0:
		return &problem.OddReplica{Replicas: d.Replicas, Odd: d.Odd}
	}
	return nil
}
