package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file has the two cases in which a healthy region keeps a damaged replica: all its replicas
// have the same rows, or only the raft log of one is damaged.

// keepEquallyDamaged handles a region whose replicas all have gaps, and have the same rows. No
// replica could repair another, so the region keeps them all. cp.sharedDamage has the records that
// they may all lack, and keepEquallyDamaged adds these to the loss statement. It does nothing for
// other regions.
func (cp *changePlanner) keepEquallyDamaged(g *RegionReplicas) {
	if cp.sharedDamage[g.id] == nil {
		return
	}
	for _, d := range cp.sharedDamage[g.id] {
		cp.notes.Losses = append(cp.notes.Losses, lossranges.OfDamage(d))
	}
	for _, p := range g.Peers {
		cp.effects.StoreLacksRecords[p.StoreID] = true
	}
	cp.keepAll(g, plan.CauseAlike, "all its replicas have the same rows",
		plan.RegionLoss{Certainty: loss.Possible,
			Notes: []string{"all copies may be missing records: " + g.best.Gaps}})
}

// mayDropLog tells whether the replica p, whose raft log is damaged, can stay with an empty log. It
// then goes on from its applied index, and needs no snapshot.
//
// The danger is that p forgets its vote, and entries that were committed with its help. It could
// then help to elect a leader that lacks these entries. So all other voters must be in the same
// term, and one of two things must hold:
//   - p has applied the longest log to its end. Then it forgets no entry that matters.
//   - All other voters have the longest log. Then each of them is a safe leader.
func (ch *clusterHealth) mayDropLog(g *RegionReplicas, p *report.PeerReport) bool {
	if !ch.canKeepRowsWithoutLog(g, p) {
		return false
	}
	voters, allAlive := ch.votersBesides(g, p)
	if !allAlive || len(voters) < 2 { // it takes two for a majority without p
		return false
	}
	longest := slices.MaxFunc(voters, compareEnd)
	return logContinuesData(longest, p) && canResendEntries(longest, p) &&
		areSafeLeaders(voters, longest, p)
}

// canKeepRowsWithoutLog has the conditions of mayDropLog that do not compare the logs of voters.
func (ch *clusterHealth) canKeepRowsWithoutLog(g *RegionReplicas, p *report.PeerReport) bool {
	// p must be intact except for its log. The reports must also show the state in which the other
	// voters will start. The command mend lets other stores run, so Sees checks that these voters
	// are stopped. Sees is true for all other commands.
	onlyLogWrong := p.OnlyLog && p.Gaps == "" && ch.replicas.IsUsable(p) &&
		p.State == raftstate.Normal
	if !onlyLogWrong || !ch.Opt.Mend.Sees(p.Region) {
		return false
	}
	// Its keys must stay in its region.
	if ch.feedsNewRegion[p] || p.SplitsOrMerges() || ch.of(g).obsolete {
		return false
	}
	// A comparison with the majority must be able to confirm the rows of p. It cannot if the
	// replicas have conflicting raft logs, or if p could not reach the index of the others.
	return len(ch.rivalDifferences(g)) == 0 && !ch.replicas.isComparedInPart(p)
}

// votersBesides returns the other voters of the region of p, if they are all alive.
func (ch *clusterHealth) votersBesides(g *RegionReplicas,
	p *report.PeerReport) (voters []*report.PeerReport, allAlive bool) {
	for _, peer := range p.Region.Peers {
		if voter := g.PeerOn(peer.StoreID); voter != p && peer.Role != raftstate.Learner {
			if voter == nil || !ch.countsForQuorum(g, peer) {
				return nil, false
			}
			voters = append(voters, voter)
		}
	}
	return voters, true
}

// logContinuesData tells whether the longest log agrees with p at the applied index of p, and
// reaches the last entry that p knows as committed.
func logContinuesData(longest, p *report.PeerReport) bool {
	end, _ := longest.LogEnd()
	committed, _ := p.CommittedEnd()
	same, known := report.SameAt(p, longest, p.Applied)
	continuesData := same && known && longest.State == raftstate.Normal &&
		longest.Region.Equal(*p.Region)
	hasCommitted := end >= committed && p.CommitTerm <= longest.HardTerm
	return continuesData && hasCommitted
}

// canResendEntries tells whether a leader can send p the entries after its applied index again. The
// longest log must still have them, and they must be plain writes or commands without an effect. An
// ingest would lack its file, and a merge may need earlier entries.
func canResendEntries(longest, p *report.PeerReport) bool {
	end, _ := longest.LogEnd()
	appliedAll := p.Applied >= end
	stillInLog := p.Applied >= longest.Truncated.Index && end <= longest.Last
	if !appliedAll && !stillInLog {
		return false
	}
	for _, entries := range between(longest.Log, p.Applied, end) {
		if hasOnlyPlainWrites(entries, p.Region) {
			continue
		}
		if entries.Admin == nil || entries.Changes(p.Region) {
			return false
		}
	}
	return true
}

// areSafeLeaders tells whether each voter may lead after p has forgotten its log. All must be in
// the same term. A voter may have a shorter log only if it is a prefix of the longest log, and p
// has applied the longest log to its end.
func areSafeLeaders(voters []*report.PeerReport, longest, p *report.PeerReport) bool {
	end, _ := longest.LogEnd()
	appliedAll := p.Applied >= end
	for _, voter := range voters {
		if voter.HardTerm != longest.HardTerm {
			return false
		}
		if compareEnd(voter, longest) == 0 {
			continue
		}
		last, _ := voter.LogEnd()
		if !appliedAll || !logsMayAgree(voter, longest, last) {
			return false
		}
	}
	return true
}

// emptyLog keeps a replica, applies its raft log up to an index, and deletes the log.
func (cp *changePlanner) emptyLog(g *RegionReplicas, p *report.PeerReport, to uint64) {
	why := "its raft log is emptied: " + p.Stops()
	state := cp.newState(g, p, *p.Region, to, plan.DropUnapplied)
	state.State = p.State
	cp.addAction(p.StoreID, plan.Action{Kind: plan.ActionRewrite,
		RegionID: g.id, Old: p.Fingerprint, Reason: why, Strategy: plan.DropUnapplied,
		Apply: cp.planApply(p, to), New: state})
	cp.keepAll(g, plan.CauseBadLog, "one of its replicas keeps its rows, and "+why,
		plan.RegionLoss{Certainty: loss.None})
}

// keepAll adds a region to the plan that keeps all its replicas.
func (cp *changePlanner) keepAll(g *RegionReplicas, cause plan.CauseKind, why string,
	l plan.RegionLoss) {
	rp := cp.health.regionPlan(g, plan.DecisionHealthy)
	rp.Cause, rp.Reason, rp.New, rp.Loss = plan.Cause{Kind: cause}, why, rp.Old, l
	for i := range rp.Survivors {
		rp.Survivors[i].Kept = true
	}
	cp.changes.regions = append(cp.changes.regions, rp)
}
