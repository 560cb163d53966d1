package newer

import (
	"bytes"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// This file makes one version of the forms in which the replicas have it. It counts no replicas,
// because a snapshot can copy a fault to a majority. Only the vote of package compare, which also
// reads the raft logs, can overrule a replica. What that vote has not decided is disputed.

// ErrDisputed is the Row.Err of a version that may be wrong. Its value is that of one replica.
var ErrDisputed = errors.New("the replicas contradict each other")

// form is a version as one replica has it.
type form struct {
	*Version
	replica cluster.StoreReplica
	// isOutvoted: the vote has gone against the replica in this row.
	isOutvoted bool
}

// distrust is 0 for a form against which nothing is known. A higher number is worse.
func (f form) distrust() int {
	switch {
	case f.Err != nil:
		return 3
	case f.StartTS > f.CommitTS:
		return 2
	case f.isOutvoted:
		return 1
	}
	return 0
}

func (f form) equals(o form) bool {
	return f.Deleted == o.Deleted && f.StartTS == o.StartTS && bytes.Equal(f.Value, o.Value)
}

// join makes one version of those at which some streams stand. row is its encoded key, and replicas
// are those of that key, the best one first. It returns nil if none of them has the version, or if
// it was never committed.
func (o *Options) join(row []byte, replicas []cluster.StoreReplica,
	streams []*newerStream) *Version {
	const usualReplicas = 5                 // so that forms needs no allocation
	forms := make([]form, 0, usualReplicas) // the best replica first
	onBest := false
	for rank, r := range replicas {
		i := slices.IndexFunc(streams, func(s *newerStream) bool { return s.on == r.On })
		if i < 0 {
			continue
		}
		onBest = onBest || rank == 0
		if v := &streams[i].head; onBest || !v.unapplied || !overwritesLog(replicas[0], r) {
			forms = append(forms, form{v, r, keyrange.HasKey(o.Vote.Outvoted[r.On.StoreID], row)})
		}
	}
	if len(forms) == 0 {
		return nil
	}
	chosen := slices.MinFunc(forms, func(a, b form) int { return a.distrust() - b.distrust() })
	isContradicted := slices.ContainsFunc(forms,
		func(f form) bool { return f.distrust() == chosen.distrust() && !f.equals(chosen) })
	// An outvoted replica is believed only if all replicas are outvoted, and have the same.
	isUnbacked := chosen.isOutvoted && (len(forms) < len(replicas) || slices.ContainsFunc(forms,
		func(f form) bool { return !f.isOutvoted }))
	isLone := o.DisputesLone && len(forms) == 1 && !chosen.isPrevious() &&
		slices.ContainsFunc(replicas,
			func(r cluster.StoreReplica) bool { return hasSameEntries(r, chosen.replica) })
	if isContradicted || isUnbacked || isLone {
		chosen.dispute()
	}
	chosen.Replicas, chosen.OnBest = int64(len(forms)), onBest
	return chosen.Version
}

// disputeUnsure marks a deleted version that is impossible, or whose row the vote has left open.
// That does not depend on which replicas have sent it.
func (o *Options) disputeUnsure(row []byte, v *Version) {
	if !v.isPrevious() && (v.StartTS > v.CommitTS || keyrange.HasKey(o.Vote.Unsure, row)) {
		v.dispute()
	}
}

// isPrevious tells whether v is the version that the rewind restores. That has no RecordSize.
func (v *Version) isPrevious() bool { return v.RecordSize == 0 }

func (v *Version) dispute() {
	if v.Err == nil && v.CommitTS > provenAbsent {
		v.Err = ErrDisputed
	}
}

// overwritesLog tells whether the best replica p proves that an entry of another replica was
// never committed, by lacking its writes. A deposed leader keeps such entries of an older term.
func overwritesLog(p, o cluster.StoreReplica) bool {
	return p.Gaps == "" && p.Stopped == "" &&
		(p.Term > o.Term || p.Region.Epoch.Version > o.Region.Epoch.Version)
}

// hasSameEntries tells whether p is intact, and has applied all entries of another replica o.
func hasSameEntries(p, o cluster.StoreReplica) bool {
	return p != o && p.Region.ID == o.Region.ID && p.Term == o.Term && !o.HasUnknownRows() &&
		hasAllOf(p, []cluster.StoreReplica{o})
}
