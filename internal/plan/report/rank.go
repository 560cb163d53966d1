package report

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Rank holds all that decides which replica is the best. The planner and the commands that
// read rows use this one ranking. A caller leaves out the facts that it does not know.
type Rank struct {
	StoreID uint64
	// Region is the descriptor of the replica. For RankSpans, it must be the one at Index.
	Region *raftstate.Region
	// LastResort: the replica counts only for keys that no other replica has.
	LastResort bool
	// Abandoned: an earlier repair has counted the store as failed.
	Abandoned bool
	// Gaps: records that the replica has applied are missing.
	Gaps bool
	// Outvoted: the replica has a record that the majority contradicts.
	Outvoted bool
	// Forked is true if the logs of the two compared replicas have forked, and clients have last
	// written to the other replica. So it is valid for one call of Compare only.
	Forked bool
	// Contradicted: the replica's log contradicts committed entries of another replica.
	Contradicted bool
	// Term and Index name the last log entry whose writes the replica has or can apply.
	Term, Index uint64
	// Snapshot: the replica has yet to apply a snapshot.
	Snapshot bool
	Applied  uint64
	// Unsplit: Region is a part that an unapplied split cuts off. It has the id of its parent.
	Unsplit bool
}

// Compare orders two replicas of one region. The result is positive if a is better.
//
// As in a raft election, the term of the last entry decides, then its index. But a replica with
// gaps is worse than an intact one, however long its log is: nobody knows which rows it lacks.
// Replicas on different stores are never equal, so the order of the stores cannot matter.
func (a Rank) Compare(b Rank) int {
	peerA, _ := a.Region.PeerOn(a.StoreID)
	peerB, _ := b.Region.PeerOn(b.StoreID)
	return cmp.Or(
		preferFalse(a.LastResort, b.LastResort),
		preferFalse(a.Abandoned, b.Abandoned),
		preferFalse(a.hasRelevantGaps(b), b.hasRelevantGaps(a)),
		preferFalse(a.Outvoted, b.Outvoted),
		preferFalse(a.Forked, b.Forked),
		preferFalse(a.Contradicted, b.Contradicted),
		cmp.Compare(a.Term, b.Term),
		cmp.Compare(a.Index, b.Index),
		preferFalse(a.Snapshot, b.Snapshot),
		cmp.Compare(a.Applied, b.Applied),
		preferFalse(peerA.Role == raftstate.Learner, peerB.Role == raftstate.Learner),
		cmp.Compare(peerB.ID, peerA.ID),
		cmp.Compare(b.StoreID, a.StoreID))
}

// hasRelevantGaps tells whether a has gaps that count in a comparison with the other replica. They
// do not count if the other one is out of date.
func (a Rank) hasRelevantGaps(other Rank) bool {
	return a.Gaps && !Outlived(other.Region, a.Region)
}

// preferFalse compares one flaw of two replicas. The result is positive if only b has it.
func preferFalse(a, b bool) int { return replicastate.Btoi(b) - replicastate.Btoi(a) }

// Outlived tells whether the first replica has missed an earlier repair that the second has gone
// through. The first is then out of date, even if it is intact. The descriptors show it, because a
// repair raises conf_ver by at least EpochMargin.
func Outlived(stale, repaired *raftstate.Region) bool {
	return stale.Epoch.ConfVer+raftstate.EpochMargin <= repaired.Epoch.ConfVer
}
