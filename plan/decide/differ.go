package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The examination has compared the rows of the replicas before the planner runs. This file applies
// its result to the reports: a replica that the majority contradicts gets gaps, as if a file of it
// were damaged. So the later steps need only one rule for both.
//
// For example, stores 1 and 2 have a row that store 3 lacks at the same log index. The report of
// store 3 gets a gap at that row, so the planner prefers the other two replicas.

// voteNotes is what a vote between replicas adds to the plan, besides the gaps of the losers.
type voteNotes struct {
	problems []problem.Problem
	// undecidedKeys are the keys at which the operator, or chance, decides between replicas that
	// differ.
	undecidedKeys []loss.Finding
}

// withDifferences returns the input in which the replicas that the examination has found wrong have
// gaps. The planner replaces them like damaged ones, and still takes the entries of their logs. It
// does not change in.
func withDifferences(in plan.Input, opt plan.Options) (_ plan.Input, out voteNotes) {
	// Take only the results that still matter after a rewind to ToTS.
	exam := opt.Examination.Before(opt.ToTS)
	// If only some stores were rewound, the differences count only after the operator accepts that.
	if exam.Rewind != nil {
		out.problems = append(out.problems, exam.Rewind)
		if !slices.Contains(opt.Forced, exam.Rewind.Name()) {
			return in, out
		}
	}
	if exam.HasFindings() {
		in.Peers = slices.Clone(in.Peers)
	}
	// Two kinds of replica would go wrong when they catch up. The first has lost the SST that a
	// coming entry ingests. The second (Forks) has yet to receive an entry that differs between the
	// other logs, so its rows would depend on who becomes the leader.
	for _, p := range exam.Ingests {
		at := plan.RegionStore{Region: p.Region, Store: p.Store}
		if peer := editPeer(in.Peers, at); peer != nil {
			giveGaps(peer, fmt.Sprintf("it has lost the file that log entry %d ingests", p.Index))
		}
	}
	for _, f := range exam.Forks {
		if peer := editPeer(in.Peers, f.Receiver); peer != nil {
			giveGaps(peer, fmt.Sprintf("it lacks log entry %d, which differs between the others",
				f.Conflict.Index))
		}
	}
	// Settle each difference by the majority, or by --winner.
	//
	// refuted is a replica with an impossible index, such as applied index 9000 where all logs end
	// at 50. A comparison at that index means nothing, so skip it, unless --winner names this
	// replica. withWrongRecordsMarked deals with the replica.
	refuted := replicaWithImpossibleIndex(in, opt)
	var voted []plan.Difference
	for _, d := range exam.Differences {
		hasFalseIndex := refuted != nil && refuted.RegionID == d.Region &&
			refuted.Applied > refuted.Last && slices.Contains(d.Stores, refuted.StoreID)
		if hasFalseIndex && opt.Winners[d.Region] != refuted.StoreID {
			continue // the other replicas could not catch up with an index that does not exist
		}
		// Rivals have different raft logs, so their majority means nothing: see whyHistoriesDiffer.
		if !d.Rivals {
			winner := winnerOf(d, opt)
			out.settle(d, in.Peers, winner)
			if winner == 0 {
				voted = append(voted, d)
			}
		}
	}
	// If the rows were compared at a past time, GC may have caused gaps in all up-to-date replicas.
	// A replica that lags too far for a full comparison (InPart) would then win as the only one
	// without gaps. markLagging gives it gaps, too.
	if exam.At != 0 {
		markLagging(voted, exam.InPart, in.Peers)
	}
	return in, out
}

// winnerOf returns the store that --winner names for the rows of a difference; 0: none. A store
// that has yet to apply a split holds these rows in the parent region. d.On returns the replica
// that has the rows, so --winner may name that parent, too.
func winnerOf(d plan.Difference, opt plan.Options) uint64 {
	for _, store := range d.Stores {
		if opt.Winners[d.On(store).Region] == store {
			return store
		}
	}
	return opt.Winners[d.Region]
}

// settle decides one difference between the replicas of a region. It gives gaps to the losers in
// peers, and notes the problem. winner is the store that --winner names; 0: none.
//
// Normally, the losers are the replicas that contradict the majority. If there is no majority, or
// the winner is outside of it, one replica counts as right, and all others lose.
func (vn *voteNotes) settle(d plan.Difference, peers []*plan.PeerReport, winner uint64) {
	// d.Faults has the replicas that differ from the majority. A winner from within the majority
	// changes nothing.
	_, winnerIsOdd := d.Faults[winner]
	if !d.NoMajority && !winnerIsOdd {
		winner = 0
	}
	right := rightReplica(d, peers, winner)
	faults, named := d.Faults, d.Replicas
	var losers []uint64
	// No majority decides: all replicas but right count as wrong. right keeps only its own gaps.
	if winner != 0 || d.NoMajority {
		if right == nil {
			return // applyOverrides reports a winner without a replica
		}
		vn.noteChoice(d, right, winner != 0)
		named.Region = right.RegionID // --winner needs a region that a store has
		faults = map[uint64]plan.ReplicaFault{}
		if lacks := d.Faults[right.StoreID].Lacks; len(lacks) > 0 {
			faults[right.StoreID] = plan.ReplicaFault{Lacks: lacks}
		}
		for _, store := range d.Stores {
			if store != right.StoreID {
				faults[store] = plan.ReplicaFault{Wrong: true}
				losers = append(losers, store)
			}
		}
		distrustSnapshots(peers, d.Region)
	}
	for store, fault := range faults {
		peer := editPeer(peers, d.On(store))
		if peer == nil {
			continue
		}
		markFault(peer, fault, slices.Contains(d.Damaged, store))
		// If the region records differ, a wrong range or epoch must not outrank the right one.
		if d.Record != "" && right != nil && peer.RegionID == d.Region &&
			right.RegionID == d.Region {
			peer.Region, peer.State, peer.MergeState = right.Region, right.State, right.MergeState
		}
	}
	switch {
	case winner != 0:
		vn.problems = append(vn.problems,
			&problem.OddReplica{Replicas: named, Odd: losers, Replaced: true, Winner: winner})
	case d.NoMajority:
		vn.problems = append(vn.problems,
			&problem.NoMajority{Replicas: named, Kept: right.StoreID})
	case len(d.Odd) > 0:
		vn.problems = append(vn.problems, &problem.OddReplica{Replicas: d.Replicas, Odd: d.Odd,
			Replaced: true, Alone: d.Alone()})
	}
}

// distrustSnapshots gives gaps to the replicas of a region that have yet to apply a snapshot. They
// were not compared, so they may have any of the disputed records afterwards.
func distrustSnapshots(peers []*plan.PeerReport, region uint64) {
	for _, p := range peers[firstPeer(peers, region):] {
		if p.RegionID != region {
			break
		}
		if p.Live() && p.State == raftstate.Applying {
			q := editPeer(peers, plan.RegionStore{Region: region, Store: p.StoreID})
			giveGaps(q, "its snapshot may differ from the kept replica")
		}
	}
}

// rightReplica returns the replica of the winner, or else the best one that the majority does not
// contradict. Without a majority, any may be right. It returns nil if there is no such replica.
func rightReplica(d plan.Difference, peers []*plan.PeerReport, winner uint64) *plan.PeerReport {
	var candidates []*plan.PeerReport
	for _, store := range d.Stores {
		i := livePeer(peers, d.On(store))
		_, odd := d.Faults[store]
		mayBeRight := winner == 0 && (d.NoMajority || !odd)
		if i >= 0 && (store == winner || mayBeRight) {
			candidates = append(candidates, peers[i])
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	// The other replicas get the region record of this one, so its range must be possible.
	hasKeys := func(p *plan.PeerReport) int {
		return plan.Btoi(plan.StartBeforeEnd(p.Region.StartKey, p.Region.EndKey))
	}
	// Prefer, in this order: a possible range, the region itself over a parent that has yet to
	// split, usable data, no wrong record, no gaps, and the newer log.
	return slices.MaxFunc(candidates, func(a, b *plan.PeerReport) int {
		return cmp.Or(hasKeys(a)-hasKeys(b),
			plan.Btoi(a.RegionID == d.Region)-plan.Btoi(b.RegionID == d.Region),
			plan.Btoi(a.Usable)-plan.Btoi(b.Usable),
			plan.Btoi(d.Faults[b.StoreID].Wrong)-plan.Btoi(d.Faults[a.StoreID].Wrong),
			plan.Btoi(a.Gaps == "")-plan.Btoi(b.Gaps == ""), compareEnd(a, b))
	})
}

// noteChoice notes that no majority stands behind the rows of the kept replica.
func (vn *voteNotes) noteChoice(d plan.Difference, kept *plan.PeerReport, byWinner bool) {
	keys := d.Disputed
	// If the differing keys are unknown, or the region records differ, the entire range is in
	// doubt.
	if len(keys) == 0 || d.Record != "" {
		keys = []plan.Span{spanOf(kept.Region)}
	}
	for _, s := range keys {
		vn.undecidedKeys = append(vn.undecidedKeys, undecidedKeys(s, byWinner))
	}
}

// undecidedKeys returns the finding about keys at which replicas differ, and no majority has
// decided.
func undecidedKeys(keys plan.Span, byWinner bool) loss.Finding {
	m := plan.Missing{Fate: plan.FatePossible, Cause: plan.LossDisputed}
	if byWinner {
		m.Cause = plan.LossChosen
	}
	return loss.Finding{Span: keys, Missing: m}
}

// differsFromOthers is the reason of the gaps that a comparison has found.
const differsFromOthers = "it differs from other replicas"

// markFault gives the replica q the gaps that a comparison has found. fault.Wrong means that q has
// a record that the majority contradicts. fault.Lacks covers rows that q only lacks. explained is
// true if known damage or GC accounts for the difference.
//
// The entire range becomes a gap if a wrong record has no explanation. It also does if q had no
// gaps so far, and Lacks does not describe the fault completely. Otherwise only Lacks is added.
func markFault(q *plan.PeerReport, fault plan.ReplicaFault, explained bool) {
	q.Differs, q.OnlyLog = true, false
	q.Outvoted = q.Outvoted || fault.Wrong
	lacksTellsAll := !fault.Wrong && len(fault.Lacks) > 0
	switch {
	case fault.Wrong && !explained, q.Gaps == "" && !lacksTellsAll:
		giveGaps(q, differsFromOthers)
	case len(fault.Lacks) > 0:
		addGaps(q, fault.Lacks)
	}
}

// giveGaps makes the entire range of q a gap, for the reason why. It clears the fields that would
// narrow the gap to some keys. Differs keeps a later checksum from proving q intact.
func giveGaps(q *plan.PeerReport, why string) {
	q.Differs, q.Gaps = true, why
	q.GapKeys, q.Damage, q.Restored = nil, nil, false
}

// addGaps adds some spans to the gaps of q. They go into GapKeys, the keys at which q cannot be
// trusted, and into Damage, from which the loss statement is made.
func addGaps(q *plan.PeerReport, rows []plan.Span) {
	// A reason in Gaps without GapKeys means the entire range. GapKeys must then stay empty.
	anywhere := q.Gaps != "" && len(q.GapKeys) == 0
	q.Damage, q.GapKeys = slices.Clone(q.Damages()), slices.Clone(q.GapKeys)
	q.Gaps, q.Restored = cmp.Or(q.Gaps, differsFromOthers), false
	for _, s := range rows {
		gap := plan.Gap{Span: s}
		q.Damage = append(q.Damage, plan.Damage{Gap: gap, Cause: plan.LossGaps})
		if !anywhere {
			q.GapKeys = append(q.GapKeys, gap)
		}
	}
}

// editPeer replaces a live replica in peers by a copy, and returns that; nil if there is none.
func editPeer(peers []*plan.PeerReport, at plan.RegionStore) *plan.PeerReport {
	i := livePeer(peers, at)
	if i < 0 {
		return nil
	}
	peers[i] = copyPeer(peers[i])
	return peers[i]
}

// copyPeer returns a copy of p with its own PeerRecords, so that the caller can set their fields.
func copyPeer(p *plan.PeerReport) *plan.PeerReport {
	q := *p
	q.PeerRecords = new(*p.PeerRecords)
	return &q
}

// firstPeer returns the index at which the peers of a region begin. peers are sorted by region.
func firstPeer(peers []*plan.PeerReport, region uint64) int {
	i, _ := slices.BinarySearchFunc(peers, region,
		func(p *plan.PeerReport, id uint64) int { return cmp.Compare(p.RegionID, id) })
	return i
}

// livePeer returns the index of a replica in peers; -1: none.
func livePeer(peers []*plan.PeerReport, at plan.RegionStore) int {
	for i := firstPeer(peers, at.Region); i < len(peers) && peers[i].RegionID == at.Region; i++ {
		if peers[i].StoreID == at.Store && peers[i].Live() {
			return i
		}
	}
	return -1
}
