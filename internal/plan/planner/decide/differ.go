package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The examination has compared the rows of the replicas before the planner runs. This file applies
// its result to the reports: a replica that the majority contradicts gets gaps, as if a file of it
// were damaged. So the later steps need only one rule for both.
//
// For example, stores 1 and 2 have a row that store 3 lacks at the same log index. The report of
// store 3 gets a gap at that row, so the planner prefers the other two replicas.
//
// In a plan.Difference, Faults has each store that differs from the majority. Such a store is also
// in Damaged if damage or GC explains its fault, and otherwise in Odd.

// voteNotes is what a vote between replicas adds to the plan, besides the gaps of the losers.
type voteNotes struct {
	problems []problem.Problem
	// undecidedKeys are the keys at which the operator, chance, or an unconfirmed vote decides
	// between replicas that differ.
	undecidedKeys []lossranges.Finding
}

// withDifferences returns a copy of the reports in which the replicas that the examination has
// found wrong have gaps. The planner replaces them like damaged ones, and still takes the entries
// of their logs.
func withDifferences(reports report.Input, opt plan.Options) (report.Input, voteNotes) {
	var notes voteNotes
	// Take only the results that still matter after the planned rewind.
	exam := opt.Examination.Before(opt.ToTS)
	// If an earlier rewind has reached only some stores, the differences count only after the
	// operator accepts that problem.
	if partialRewind := exam.Rewind; partialRewind != nil {
		notes.problems = append(notes.problems, partialRewind)
		if !slices.Contains(opt.Forced, partialRewind.Name()) {
			return reports, notes
		}
	}
	if exam.HasFindings() {
		reports.Peers = slices.Clone(reports.Peers)
	}
	markUnableToCatchUp(reports.Peers, exam)
	withoutWinner := notes.settleDifferences(exam.Differences, reports, opt)
	if comparedInPast := exam.At != 0; comparedInPast {
		// Suppose that GC has since deleted old versions on stores 1 and 2, so both now have gaps.
		// Store 3 lags too far for a full comparison (InPart), and would win as the only one
		// without gaps. So it gets gaps, too. With --winner, the operator has already chosen.
		markLagging(withoutWinner, exam.InPart, reports.Peers)
	}
	return reports, notes
}

// markUnableToCatchUp gives gaps to the replicas that would go wrong at a log entry which they have
// yet to receive.
func markUnableToCatchUp(peers []*report.PeerReport, exam plan.Examination) {
	for _, lost := range exam.Ingests {
		if p := editPeer(peers,
			report.RegionStore{Region: lost.Region, Store: lost.Store}); p != nil {
			makeEntireRangeGap(p,
				fmt.Sprintf("it has lost the file that log entry %d ingests", lost.Index))
		}
	}
	for _, fork := range exam.Forks {
		// The rows of this replica would depend on who becomes the leader.
		if p := editPeer(peers, fork.Receiver); p != nil {
			makeEntireRangeGap(p, fmt.Sprintf("it is missing log entry %d, "+
				"which differs between the others", fork.Conflict.Index))
		}
	}
}

// settleDifferences decides each difference, and gives gaps to the losers in reports.Peers. It
// returns the settled differences for which --winner names no store.
func (vn *voteNotes) settleDifferences(differences []plan.Difference, reports report.Input,
	opt plan.Options) (withoutWinner []plan.Difference) {
	refuted := replicaWithImpossibleIndex(reports, opt)
	for _, d := range differences {
		if !isComparisonValid(d, refuted, opt) {
			continue
		}
		winner := winnerOf(d, opt)
		if d.NoMajority || winnerOverrulesMajority(d, winner) {
			vn.settleByChoice(d, reports.Peers, winner)
		} else {
			vn.settleByMajority(d, reports.Peers)
		}
		if winner == 0 {
			withoutWinner = append(withoutWinner, d)
		}
	}
	return withoutWinner
}

// isComparisonValid tells whether the rows can show which replica is right. If not, later steps
// decide by the raft records: whyHistoriesDiffer and withWrongRecordsMarked.
func isComparisonValid(d plan.Difference, refuted *report.PeerReport, opt plan.Options) bool {
	if d.Rivals {
		return false // the raft logs differ, so a majority means nothing
	}
	if comparedAtImpossibleIndex(d, refuted) {
		// If --winner names the refuted replica, the operator vouches for it.
		return opt.Winners[d.Region] == refuted.StoreID
	}
	return true
}

// winnerOverrulesMajority tells whether --winner names a store that differs from the majority. A
// winner from within the majority changes nothing.
func winnerOverrulesMajority(d plan.Difference, winner uint64) bool {
	_, differs := d.Faults[winner]
	return winner != 0 && differs
}

// comparedAtImpossibleIndex tells whether d involves the refuted replica, which may be nil. That
// replica claims, say, the applied index 9000 where all logs end at 50. The others could not catch
// up with an index that does not exist, so the comparison means nothing.
func comparedAtImpossibleIndex(d plan.Difference, refuted *report.PeerReport) bool {
	return refuted != nil && refuted.RegionID == d.Region && refuted.Applied > refuted.Last &&
		slices.Contains(d.Stores, refuted.StoreID)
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

// settleByMajority gives gaps to the replicas that have lost the vote. Those without a known cause
// for it (d.Odd) are a problem. A winning value that no raft log confirms is a possible loss.
func (vn *voteNotes) settleByMajority(d plan.Difference, peers []*report.PeerReport) {
	const noWinner = 0
	markFaults(d, peers, d.Faults, trustedReplica(d, peers, noWinner))
	for _, r := range d.Unconfirmed {
		vn.undecidedKeys = append(vn.undecidedKeys, lossranges.Finding{Span: r.Span,
			MissingWrites: r.MissingWrites})
	}
	if len(d.Odd) > 0 {
		keysOnlyOnLosers := d.Alone() // how many keys have a version that the majority lacks
		vn.problems = append(vn.problems, &problem.OddReplica{Replicas: d.Replicas, Odd: d.Odd,
			Replaced: true, Alone: keysOnlyOnLosers})
	}
}

// settleByChoice trusts one replica, and gives gaps to all others. winner is the store that
// --winner names. If it is 0, the planner chooses.
func (vn *voteNotes) settleByChoice(d plan.Difference, peers []*report.PeerReport, winner uint64) {
	chosen := trustedReplica(d, peers, winner)
	if chosen == nil {
		return // applyOverrides reports a winner without a replica
	}
	vn.noteChoice(d, chosen, winner != 0)
	distrustSnapshots(peers, d.Region)
	markFaults(d, peers, faultsAfterChoice(d, chosen.StoreID), chosen)
	vn.problems = append(vn.problems, problemOfChoice(d, chosen, winner))
}

// distrustSnapshots gives gaps to the replicas of a region that have yet to apply a snapshot. They
// were not compared, so they may have any of the disputed records afterwards.
func distrustSnapshots(peers []*report.PeerReport, region uint64) {
	for _, p := range peersOfRegion(peers, region) {
		if p.Live() && p.State == raftstate.Applying {
			q := editPeer(peers, report.RegionStore{Region: region, Store: p.StoreID})
			makeEntireRangeGap(q, "its snapshot may differ from the kept replica")
		}
	}
}

// faultsAfterChoice returns the fault of each store's replica, if only the chosen one is right.
func faultsAfterChoice(d plan.Difference, chosenStore uint64) map[uint64]plan.ReplicaFault {
	faults := map[uint64]plan.ReplicaFault{}
	for _, store := range losersTo(d, chosenStore) {
		faults[store] = plan.ReplicaFault{Wrong: true}
	}
	// The records of the chosen replica count as right, but its missing rows are still missing.
	if lacks := d.Faults[chosenStore].Lacks; len(lacks) > 0 {
		faults[chosenStore] = plan.ReplicaFault{Lacks: lacks}
	}
	return faults
}

func problemOfChoice(d plan.Difference, chosen *report.PeerReport, winner uint64) problem.Problem {
	replicas := d.Replicas
	replicas.Region = chosen.RegionID // --winner needs a region that a store has
	if winner == 0 {
		return &problem.NoMajority{Replicas: replicas, Kept: chosen.StoreID}
	}
	return &problem.OddReplica{Replicas: replicas, Odd: losersTo(d, chosen.StoreID),
		Replaced: true, Winner: winner}
}

func losersTo(d plan.Difference, chosenStore uint64) []uint64 {
	return filter(d.Stores, func(store uint64) bool { return store != chosenStore })
}

// markFaults gives gaps to the replica of each store in faults. If the region records differ, these
// replicas also get the record of the trusted replica, if there is one. A wrong range or epoch must
// not outrank the right one.
func markFaults(d plan.Difference, peers []*report.PeerReport, faults map[uint64]plan.ReplicaFault,
	trusted *report.PeerReport) {
	recordsDiffer := d.Record != ""
	hasTrustedRecord := trusted != nil && trusted.RegionID == d.Region
	for store, fault := range faults {
		p := editPeer(peers, d.On(store))
		if p == nil {
			continue
		}
		markFault(p, fault, slices.Contains(d.Damaged, store))
		if recordsDiffer && hasTrustedRecord && p.RegionID == d.Region {
			p.Region, p.State, p.MergeState = trusted.Region, trusted.State, trusted.MergeState
		}
	}
}

// trustedReplica returns the replica of the winner, or else the best one that the majority does not
// contradict. Without a majority, any may be right. It returns nil if there is no such replica.
func trustedReplica(d plan.Difference, peers []*report.PeerReport,
	winner uint64) *report.PeerReport {
	var candidates []*report.PeerReport
	for _, store := range d.Stores {
		p := livePeer(peers, d.On(store))
		_, differs := d.Faults[store]
		mayBeRight := winner == 0 && (d.NoMajority || !differs)
		if p != nil && (store == winner || mayBeRight) {
			candidates = append(candidates, p)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	// The other replicas get the region record of this one, so its range must be possible.
	hasKeys := func(p *report.PeerReport) int {
		return replicastate.Btoi(keyrange.StartBeforeEnd(p.Region.StartKey, p.Region.EndKey))
	}
	// Prefer, in this order: a possible range, the region itself over a parent that has yet to
	// split, usable data, no wrong record, no gaps, and the newer log.
	return slices.MaxFunc(candidates, func(a, b *report.PeerReport) int {
		return cmp.Or(hasKeys(a)-hasKeys(b),
			replicastate.Btoi(a.RegionID == d.Region)-replicastate.Btoi(b.RegionID == d.Region),
			replicastate.Btoi(a.Usable)-replicastate.Btoi(b.Usable),
			replicastate.Btoi(d.Faults[b.StoreID].Wrong)-replicastate.Btoi(
				d.Faults[a.StoreID].Wrong),
			replicastate.Btoi(a.Gaps == "")-replicastate.Btoi(b.Gaps == ""), compareEnd(a, b))
	})
}

// noteChoice notes that no majority stands behind the rows of the kept replica.
func (vn *voteNotes) noteChoice(d plan.Difference, kept *report.PeerReport, byWinner bool) {
	keys := d.Disputed
	// If the differing keys are unknown, or the region records differ, the entire range is in
	// doubt.
	if len(keys) == 0 || d.Record != "" {
		keys = []keyrange.Span{spanOf(kept.Region)}
	}
	for _, s := range keys {
		vn.undecidedKeys = append(vn.undecidedKeys, undecidedKeys(s, byWinner))
	}
}

// undecidedKeys returns the finding about keys at which replicas differ, and no majority has
// decided.
func undecidedKeys(keys keyrange.Span, byWinner bool) lossranges.Finding {
	m := plan.MissingWrites{Fate: plan.FatePossible, Cause: replicastate.LossDisputed}
	if byWinner {
		m.Cause = replicastate.LossChosen
	}
	return lossranges.Finding{Span: keys, MissingWrites: m}
}
