package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// noteAlike names the records that all replicas of a region may lack, if the region keeps them all.
func (pl *planner) noteAlike(g *group) {
	if pl.alike[g.id] == nil {
		return
	}
	for _, d := range pl.alike[g.id] {
		pl.found = append(pl.found, loss.OfDamage(d))
	}
	for _, p := range g.peers {
		pl.lacking[p.StoreID] = true
	}
	pl.keepAll(g, plan.CauseAlike, "all its replicas have the same rows",
		plan.Loss{Certainty: plan.LossPossible,
			Notes: []string{"all copies may lack records: " + g.best.Gaps}})
}

// needsNoLog tells whether a replica with a damaged raft log can go on from its applied index. It
// forgets its vote and the later entries, which may have been committed with its help. That is safe
// if all voters have seen the same term, and either it or all the others have the longest log.
func (pl *planner) needsNoLog(g *group, p *plan.PeerReport) bool {
	if !p.OnlyLog || p.Gaps != "" || !pl.usable(p) || p.State != raftstate.Normal ||
		pl.usedElsewhere[p] || p.SplitsOrMerges() || g.obsolete || !pl.opt.Mend.Sees(p.Region) {
		return false
	}
	if len(pl.findRivals(g)) > 0 || pl.isComparedInPart(p) { // no vote has confirmed its rows
		return false
	}
	var voters []*plan.PeerReport
	for _, q := range p.Region.Peers {
		if o := g.peerOn(q.StoreID); o != p && q.Role != raftstate.Learner {
			if o == nil || !pl.alive(g, q) {
				return false
			}
			voters = append(voters, o)
		}
	}
	if len(voters) < 2 {
		return false
	}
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
			return !plainWrites(e, p.Region) && (e.Admin == nil || e.Changes(p.Region))
		}) {
		return false
	}
	return !slices.ContainsFunc(voters, func(o *plan.PeerReport) bool {
		last, _ := o.LogEnd()
		return o.HardTerm != w.HardTerm ||
			compareEnd(o, w) != 0 && (p.Applied < end || !sameLog(o, w, last))
	})
}

// emptyLog keeps a replica, applies its raft log up to an index, and deletes the log.
func (pl *planner) emptyLog(g *group, p *plan.PeerReport, to uint64) {
	why := "its raft log is emptied: " + p.Stops()
	state := pl.newState(g, p, *p.Region, to, plan.DropUnapplied)
	state.State = p.State
	pl.actions[p.StoreID] = append(pl.actions[p.StoreID], plan.Action{Kind: plan.ActionRewrite,
		RegionID: g.id, Old: p.Fingerprint, Reason: why, Strategy: plan.DropUnapplied,
		Apply: pl.apply(p, to), New: state})
	pl.keepAll(g, plan.CauseBadLog, "one of its replicas keeps its rows, and "+why,
		plan.Loss{Certainty: plan.LossNone})
}

// keepAll adds a region to the plan that keeps all its replicas.
func (pl *planner) keepAll(g *group, cause plan.CauseKind, why string, l plan.Loss) {
	rp := pl.regionPlan(g, plan.DecisionHealthy)
	rp.Cause, rp.Reason, rp.New, rp.Loss = plan.Cause{Kind: cause}, why, rp.Old, l
	for i := range rp.Survivors {
		rp.Survivors[i].Kept = true
	}
	pl.regions = append(pl.regions, rp)
}
