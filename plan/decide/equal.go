package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A rewind deletes versions on each store by itself, behind the back of raft. So it may keep
// several replicas of a region only if they are equal afterwards. This file finds them.

// chooseEqualReplicas returns the replicas that a region keeps in a rewind, and the index at which
// their new logs begin. This is the last entry that changes anything at or below T. Some replicas
// may have applied later entries. Those change only versions newer than T, which the rewind
// deletes.
func (dg *diagnosis) chooseEqualReplicas(g *group) (at uint64, kept []*plan.PeerReport,
	notKept map[uint64]string) {
	w := g.best
	last, _ := w.LogEnd()
	notKept = map[uint64]string{}
	// First find the candidates: the replicas whose applied data can equal those of the best
	// replica w. from is the lowest applied index among them and w.
	var candidates []*plan.PeerReport
	from := w.Applied
	for _, p := range g.peers {
		end, _ := p.LogEnd()
		why := ""
		switch {
		case p == w:
			continue
		case !dg.replicas.isUsable(p):
			why = dg.replicas.whyUnusable(p)
		case dg.Abandoned(p.StoreID) && !dg.Abandoned(w.StoreID):
			why = "an earlier repair counted its store as failed"
		case p.HasSnapshot():
			why = "it waits for a snapshot"
		case dg.replicas.whyGaps(p, dg.replicas.follow(p)) != "":
			why = dg.replicas.whyGaps(p, dg.replicas.follow(p))
		case dg.replicas.whyGaps(w, g.outcome) != "":
			why = keptMayLackRecords
		case wentOwnWay(w, p):
			why = ownHistory
		case dg.whyHistoriesDiffer(g) != "":
			why = differsFromOthers
		case dg.usedElsewhere[p]:
			why = "its data are used for another region"
		case end < w.Truncated.Index:
			why = "it lags behind the start of the kept log"
		case p.Applied > last || !sameLog(w, p, p.Applied):
			why = "it has applied entries that the kept log lacks"
		case dg.replicas.isComparedInPart(p) || dg.replicas.isComparedInPart(w):
			why = "not all its rows could be compared with those of the kept replica"
		}
		notKept[p.StoreID] = why
		if why == "" {
			candidates = append(candidates, p)
			from = min(from, p.Applied)
		}
	}
	// Then keep the candidates whose own logs bring them to the entry at, with the same version.
	at = max(from, plan.LastAtOrBelow(g.peers, w, from, g.outcome.index, dg.opt.ToTS))
	kept = append(kept, w)
	region, _ := g.outcome.region(w, at)
	for _, p := range candidates {
		o := dg.replicas.follow(p)
		mine, _ := o.region(p, at)
		if o.index < at || !sameLog(w, p, at) || mine.Epoch.Version != region.Epoch.Version {
			notKept[p.StoreID] = fmt.Sprintf("its log lacks entries up to %d, which change "+
				"something at or below T", at)
			continue
		}
		kept = append(kept, p)
	}
	return at, kept, notKept
}

// isComparedInPart tells whether the examination could not compare all rows of p, so that p may
// lack rows unnoticed. It is also true if that holds for the source of an unapplied merge into p.
func (rs *replicaSet) isComparedInPart(p *plan.PeerReport) bool {
	inPart := func(region uint64) bool {
		return rs.inPart[plan.RegionStore{Region: region, Store: p.StoreID}]
	}
	if len(rs.inPart) == 0 {
		return false
	}
	sourceInPart := func(s regionChange) bool {
		return s.admin != nil && s.admin.Source != nil && inPart(s.admin.Source.ID)
	}
	return inPart(p.RegionID) || slices.ContainsFunc(rs.follow(p).changes, sourceInPart)
}

// sameLog returns false only if the reports show that two logs differ at an index.
func sameLog(a, b *plan.PeerReport, index uint64) bool {
	same, known := plan.SameAt(a, b, index)
	return same || !known
}

// isReadyForRewind tells whether a rewind can leave the raft records of a region as they are. All
// its replicas must be here and healthy, with the same descriptor and the same last entry. Their
// unapplied entries must have no effect (Inert). Otherwise TiKV could write a version again that
// the rewind has deleted.
func (dg *diagnosis) isReadyForRewind(g *group) bool {
	first := g.peers[0]
	end, term := first.LogEnd()
	// A replica may break only those start rules that concern old releases of TiKV alone.
	matters := func(r plan.StartRule) bool {
		return r.Consequence != raftstate.StopsOldLines.String()
	}
	if len(g.peers) != len(first.Region.Peers) {
		return false
	}
	for _, p := range g.peers {
		ownEnd, ownTerm := p.LogEnd()
		if ownEnd != end || ownTerm != term || !p.Region.Equal(*first.Region) {
			return false
		}
		healthy := !dg.mustDelete(p) && p.State == raftstate.Normal && !p.Region.IsInFlashback
		if !healthy || !p.Inert() || slices.ContainsFunc(p.StartRules, matters) {
			return false
		}
	}
	return true
}
