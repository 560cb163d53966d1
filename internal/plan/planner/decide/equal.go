package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A rewind deletes versions on each store by itself, behind the back of raft. So it may keep
// several replicas of a region only if they are equal afterwards. This file finds them.

// chooseEqualReplicas returns the replicas of the region g that a rewind keeps. The best replica is
// always the first. whyNotKept has the reason against each other replica, by store id; "" if it is
// kept.
//
// logStart is the index where the new raft logs begin. It is the last entry that may change
// anything at or below T, but at least the lowest applied index of the candidates. A kept replica
// must reach logStart with its own log. It may be further: the rewind deletes the versions of later
// entries.
//
// For example, the best replica has applied entry 100. Entry 90 commits before T, and 91 to 100
// write only after T. A replica that has applied 80 is kept if its log goes up to 90, but not if
// the log ends at 85.
func (ch *clusterHealth) chooseEqualReplicas(g *RegionReplicas) (logStart uint64,
	kept []*report.PeerReport,
	whyNotKept map[uint64]string) {
	best := g.best
	bestEnd, _ := best.LogEnd()
	whyNotKept = map[uint64]string{}
	// First find the candidates: the replicas whose applied data can equal those of the best one.
	// follow(p) predicts the state of p after its unapplied entries, and g.outcome is that state
	// for the best replica.
	var candidates []*report.PeerReport
	minApplied := best.Applied
	for _, p := range g.Peers {
		end, _ := p.LogEnd()
		why := ""
		switch {
		case p == best:
			continue
		case !ch.replicas.IsUsable(p):
			why = ch.replicas.whyUnusable(p)
		case ch.Abandoned(p.StoreID) && !ch.Abandoned(best.StoreID):
			why = "an earlier repair counted its store as failed"
		case p.HasSnapshot():
			why = "it waits for a snapshot"
		case ch.replicas.whyGaps(p, ch.replicas.follow(p)) != "":
			why = ch.replicas.whyGaps(p, ch.replicas.follow(p))
		case ch.replicas.whyGaps(best, g.Outcome) != "":
			why = keptMayLackRecords
		case wentOwnWay(best, p): // p may have other writes, which raft would never notice
			why = ownHistory
		case ch.whyHistoriesDiffer(g) != "":
			why = differsFromOthers
		case ch.feedsNewRegion[p]:
			why = "its data are used for another region"
		case end < best.Truncated.Index:
			why = "it lags behind the start of the kept log"
		case p.Applied > bestEnd || !logsMayAgree(best, p, p.Applied):
			why = "it has applied entries that the kept log is missing"
		case ch.replicas.isComparedInPart(p) || ch.replicas.isComparedInPart(best):
			why = "not all its rows could be compared with those of the kept replica"
		}
		whyNotKept[p.StoreID] = why
		if why == "" {
			candidates = append(candidates, p)
			minApplied = min(minApplied, p.Applied)
		}
	}
	// Then keep each candidate that can apply its own log up to logStart. There it must have
	// the same entry and the same epoch version as the best replica.
	logStart = max(minApplied,
		report.LastAtOrBelow(g.Peers, best, minApplied, g.Outcome.Index, ch.Opt.ToTS))
	kept = append(kept, best)
	bestRegion, _ := g.Outcome.region(best, logStart)
	for _, p := range candidates {
		reached := ch.replicas.follow(p)
		ownRegion, _ := reached.region(p, logStart)
		if reached.Index < logStart || !logsMayAgree(best, p, logStart) ||
			ownRegion.Epoch.Version != bestRegion.Epoch.Version {
			whyNotKept[p.StoreID] = fmt.Sprintf("its log is missing entries up to %d, which "+
				"change something at or below T", logStart)
			continue
		}
		kept = append(kept, p)
	}
	return logStart, kept, whyNotKept
}

// isComparedInPart tells whether the examination could not compare all rows of p, so that p may
// lack rows unnoticed. It is also true if that holds for the source of an unapplied merge into p.
func (rs *replicaSet) isComparedInPart(p *report.PeerReport) bool {
	inPart := func(region uint64) bool {
		return rs.comparedInPart[report.RegionStore{Region: region, Store: p.StoreID}]
	}
	if len(rs.comparedInPart) == 0 {
		return false
	}
	sourceInPart := func(s regionChange) bool {
		return s.admin != nil && s.admin.Source != nil && inPart(s.admin.Source.ID)
	}
	return inPart(p.RegionID) || slices.ContainsFunc(rs.follow(p).changes, sourceInPart)
}

// logsMayAgree returns false only if the reports show that two logs differ at an index.
func logsMayAgree(a, b *report.PeerReport, index uint64) bool {
	same, known := report.SameAt(a, b, index)
	return same || !known
}

// isReadyForRewind tells whether a rewind can leave the raft records of a region as they are. All
// its replicas must be here and healthy, with the same descriptor and the same last entry. Their
// unapplied entries must have no effect (Inert). Otherwise TiKV could write a version again that
// the rewind has deleted.
func (ch *clusterHealth) isReadyForRewind(g *RegionReplicas) bool {
	first := g.Peers[0]
	end, term := first.LogEnd()
	// A replica may break only those start rules that concern old releases of TiKV alone.
	matters := func(r report.StartRule) bool {
		return r.Consequence != raftstate.StopsOldLines.String()
	}
	if len(g.Peers) != len(first.Region.Peers) {
		return false
	}
	for _, p := range g.Peers {
		ownEnd, ownTerm := p.LogEnd()
		if ownEnd != end || ownTerm != term || !p.Region.Equal(*first.Region) {
			return false
		}
		healthy := !ch.mustDelete(p) && p.State == raftstate.Normal && !p.Region.IsInFlashback
		if !healthy || !p.Inert() || slices.ContainsFunc(p.StartRules, matters) {
			return false
		}
	}
	return true
}
