package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file handles a region in which no replica is known to be intact. Its suspects (replicas with
// gaps) can still prove each other intact. They need equal sums (checksums of their rows), and no
// record may lie in the gaps of all of them.
//
// For example, one has a gap from a to c, and another from m to p. Each then confirms the rows in
// the gap of the other.

// proveByEachOther compares the suspects among the replicas of one region, at their highest applied
// index. It adds the intact ones to pr.proven. If all replicas are equally damaged, it may note
// the region in pr.sharedDamage instead, so that the plan does not delete them for their gaps.
func (pr *prover) proveByEachOther(peers []*report.PeerReport) {
	suspects := filter(peers, pr.isSuspect)
	if len(suspects) < 2 {
		return
	}
	furthest := slices.MaxFunc(suspects, func(a, b *report.PeerReport) int {
		return cmp.Compare(a.Applied, b.Applied)
	})
	suspects = slices.DeleteFunc(suspects,
		func(p *report.PeerReport) bool { return !pr.isComparable(p, furthest) })
	if len(suspects) < 2 {
		return
	}
	var noMerges []report.MergeSource
	q := pr.question(suspects, furthest.RegionID, furthest.Applied, noMerges)
	for _, equals := range pr.compare(q, suspects...) {
		// A replica may have restored its lost records from its raft log. Trust that only if all
		// sums agree.
		damageOf := allGaps
		if len(equals) == len(suspects) {
			damageOf = (*report.PeerReport).Damages // only what is lost for good
		}
		shared := sharedDamage(equals, damageOf)
		switch {
		case len(equals) > 1 && len(shared) == 0:
			for _, p := range equals {
				pr.proven[p] = true
			}
		case len(equals) == len(peers) && pr.mayKeepAll(equals, furthest.Region):
			// All replicas are equal, and may lack the same records. A snapshot would bring
			// nothing.
			pr.sharedDamage[furthest.RegionID] = shared
		}
	}
}

// isComparable tells whether p can reach the applied index of furthest without a merge, and has no
// gaps outside of the range there.
func (pr *prover) isComparable(p, furthest *report.PeerReport) bool {
	keys := []keyrange.Span{spanOf(furthest.Region)}
	// A route is the way of a replica through its unapplied entries to that index; nil if there is
	// none. routes takes a suspect and a replica that confirms it. Here, each plays both roles.
	own, _ := pr.routes(p, furthest, keys)
	theirs, _ := pr.routes(furthest, p, keys)
	if own == nil || theirs == nil {
		return false
	}
	return len(own.sources) == 0 && len(outside(pr.doubtedKeys(p), furthest.Region)) == 0
}

// mayKeepAll tells whether a region may keep replicas that are all equally damaged.
func (pr *prover) mayKeepAll(equals []*report.PeerReport, region *raftstate.Region) bool {
	if pr.rewinds() {
		return false
	}
	// The command mend repairs one store while others may run, and so outdate their reports. Sees
	// is true if all other voters are stopped, as they always are for other commands.
	reportsStillHold := pr.opt.Mend.Sees(region)
	return reportsStillHold && !slices.ContainsFunc(equals, needsMoreThanEqualRows)
}

// needsMoreThanEqualRows tells whether equal sums are not enough to leave p as it is. They do not
// cover a region state or an apply state that may be wrong. And if an earlier mend has kept p with
// its gaps, this plan is meant to replace p.
func needsMoreThanEqualRows(p *report.PeerReport) bool { return p.Doubts().States || p.Mended }

// allGaps returns the gaps of p, including those that its raft log has filled.
func allGaps(p *report.PeerReport) []replicastate.Damage {
	// Two fields narrow the gaps down: Damage lists the parts that are still lost, and Restored
	// says that none is. Without both, Damages returns each gap in full.
	onlyGaps := *p.PeerRecords
	onlyGaps.Damage, onlyGaps.Restored = nil, false
	return (&report.PeerReport{PeerRecords: &onlyGaps}).Damages()
}

// sharedDamage returns the records that each of some replicas may lack.
func sharedDamage(peers []*report.PeerReport,
	damageOf func(*report.PeerReport) []replicastate.Damage) []replicastate.Damage {
	shared := damageOf(peers[0])
	for _, p := range peers[1:] {
		shared = intersectDamage(shared, damageOf(p))
	}
	return shared
}

// intersectDamage returns the parts of ours that share keys and a column family with theirs.
func intersectDamage(ours, theirs []replicastate.Damage) (shared []replicastate.Damage) {
	for _, own := range ours {
		for _, other := range theirs {
			keys, shareKeys := own.Cut(other.Start, other.End)
			shareCF := own.CF == other.CF || own.CF == anyCF || other.CF == anyCF
			if !shareKeys || !shareCF {
				continue
			}
			part := own
			part.Span, part.CF = keys, cmp.Or(own.CF, other.CF)
			hasAllKeys := keyrange.Covers(other.Start, other.End, own.Start, own.End)
			if !hasAllKeys { // the lost rows may all be outside of this part
				part.Certain, part.Rows = false, 0
			}
			shared = append(shared, part)
			if hasAllKeys && part.CF == own.CF {
				break // no other damage can add to it
			}
		}
	}
	return shared
}
