package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file has the two cases in which a healthy region keeps a damaged replica: all its replicas
// have the same rows, or only the raft log of one is damaged.

// noteAlike names the records that all replicas of a region may lack, if the region keeps them all.
func (cp *changePlanner) noteAlike(g *group) {
	if cp.alike[g.id] == nil {
		return
	}
	for _, d := range cp.alike[g.id] {
		cp.notes.losses = append(cp.notes.losses, loss.OfDamage(d))
	}
	for _, p := range g.peers {
		cp.effects.lacking[p.StoreID] = true
	}
	cp.keepAll(g, plan.CauseAlike, "all its replicas have the same rows",
		plan.Loss{Certainty: plan.LossPossible,
			Notes: []string{"all copies may lack records: " + g.best.Gaps}})
}

// needsNoLog tells whether a replica with a damaged raft log can go on from its applied index. It
// forgets its vote and the later entries, which may have been committed with its help. That is safe
// if all voters have seen the same term, and either it or all the others have the longest log.
func (dg *diagnosis) needsNoLog(g *group, p *plan.PeerReport) bool {
	// Nothing but the log may be wrong with the replica (OnlyLog). A mend must also know the state
	// in which each other voter will start (Sees).
	if !p.OnlyLog || p.Gaps != "" || !dg.replicas.isUsable(p) || p.State != raftstate.Normal ||
		dg.usedElsewhere[p] || p.SplitsOrMerges() || dg.of(g).obsolete ||
		!dg.opt.Mend.Sees(p.Region) {
		return false
	}
	// In these cases, no comparison with a majority has confirmed its rows.
	if len(dg.findRivals(g)) > 0 || dg.replicas.isComparedInPart(p) {
		return false
	}
	// All other voters must be alive. It takes two of them for a majority without p.
	var voters []*plan.PeerReport
	for _, q := range p.Region.Peers {
		if o := g.peerOn(q.StoreID); o != p && q.Role != raftstate.Learner {
			if o == nil || !dg.isAlive(g, q) {
				return false
			}
			voters = append(voters, o)
		}
	}
	if len(voters) < 2 {
		return false
	}
	// w has the longest log. It must continue the data of p, and have all that p knows as
	// committed.
	w := slices.MaxFunc(voters, compareEnd)
	end, _ := w.LogEnd()
	committed, _ := p.CommittedEnd()
	if same, known := plan.SameAt(p, w, p.Applied); !same || !known || end < committed ||
		p.CommitTerm > w.HardTerm || w.State != raftstate.Normal || !w.Region.Equal(*p.Region) {
		return false
	}
	// The leader sends the later entries again. An ingest would lack its file, and a merge may need
	// earlier entries.
	if p.Applied < end && (p.Applied < w.Truncated.Index || end > w.Last) ||
		slices.ContainsFunc(between(w.Log, p.Applied, end), func(e plan.LogGroup) bool {
			return !hasOnlyPlainWrites(e, p.Region) && (e.Admin == nil || e.Changes(p.Region))
		}) {
		return false
	}
	// All voters must be in the term of w. A voter may have a shorter log only if that is a prefix
	// of w's, and p has applied all of w's.
	return !slices.ContainsFunc(voters, func(o *plan.PeerReport) bool {
		last, _ := o.LogEnd()
		return o.HardTerm != w.HardTerm ||
			compareEnd(o, w) != 0 && (p.Applied < end || !sameLog(o, w, last))
	})
}

// emptyLog keeps a replica, applies its raft log up to an index, and deletes the log.
func (cp *changePlanner) emptyLog(g *group, p *plan.PeerReport, to uint64) {
	why := "its raft log is emptied: " + p.Stops()
	state := cp.newState(g, p, *p.Region, to, plan.DropUnapplied)
	state.State = p.State
	cp.addAction(p.StoreID, plan.Action{Kind: plan.ActionRewrite,
		RegionID: g.id, Old: p.Fingerprint, Reason: why, Strategy: plan.DropUnapplied,
		Apply: cp.planApply(p, to), New: state})
	cp.keepAll(g, plan.CauseBadLog, "one of its replicas keeps its rows, and "+why,
		plan.Loss{Certainty: plan.LossNone})
}

// keepAll adds a region to the plan that keeps all its replicas.
func (cp *changePlanner) keepAll(g *group, cause plan.CauseKind, why string, l plan.Loss) {
	rp := cp.health.regionPlan(g, plan.DecisionHealthy)
	rp.Cause, rp.Reason, rp.New, rp.Loss = plan.Cause{Kind: cause}, why, rp.Old, l
	for i := range rp.Survivors {
		rp.Survivors[i].Kept = true
	}
	cp.changes.regions = append(cp.changes.regions, rp)
}
