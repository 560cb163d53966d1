package decide

import (
	"cmp"
	"fmt"
	"slices"
	"unique"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// findWhyUnhealthy returns why TiKV would not serve a region, or would lose writes of it: as a
// kind, and as a sentence. The sentence is "" if the region needs no repair.
//
// It asks what would happen if the surviving stores just started. The first reason that applies
// counts. g.peers are the surviving replicas of the region. g.best is the one that a repair would
// keep, and g.outcome its state after its unapplied entries.
func (ch *clusterHealth) findWhyUnhealthy(g *RegionReplicas) (plan.CauseKind, string) {
	if g.best == nil {
		return plan.CauseNoQuorum, "no survivor has usable data"
	}
	// borrowed has the replicas that must take log entries from other stores.
	if slices.ContainsFunc(g.Peers,
		func(p *report.PeerReport) bool { return ch.borrowed[p] != nil }) {
		return plan.CauseLogs,
			"its intact copies are missing committed log entries that other stores have"
	}
	// A recovery has created the region over keys whose old replicas are back: see recreated.go.
	if ch.keys.ShareOf(g).givesKeysBack {
		return plan.CauseRecreated,
			"it began empty, and older replicas get keys of it back"
	}
	if newer := ch.supersedingRegion(g); newer != nil {
		return plan.CauseSuperseded, fmt.Sprintf("region %d is newer and has keys of it", newer.id)
	}
	// The replicas may no longer form one raft group, as after another tool has changed the peers.
	if why := cmp.Or(whyRivals(g), ch.whyHistoriesDiffer(g)); why != "" {
		return plan.CauseRivals, why
	}
	if why := ch.whyOrphanLogLoses(g); why != "" {
		return plan.CauseLogs, why
	}
	// The common case needs none of the remaining checks.
	if ch.replicasAgree(g) {
		return "", ""
	}
	return ch.whyRaftCannotRecover(g)
}

// whyRaftCannotRecover is findWhyUnhealthy for replicas that form one raft group, but may be too
// few or too different.
func (ch *clusterHealth) whyRaftCannotRecover(g *RegionReplicas) (plan.CauseKind, string) {
	latest := descriptorInForce(g, ch.Latest(g.Peers))
	// If the plan deletes a replica, the configuration that the others have applied needs a
	// majority, too.
	staying := slices.DeleteFunc(slices.Clone(g.Peers), ch.mustDelete)
	if len(staying) > 0 && len(staying) < len(g.Peers) {
		if why := ch.whyTooFewVoters(g, ch.Latest(staying)); why != "" {
			return plan.CauseNoQuorum, why
		}
	}
	if why := ch.whyTooFewVoters(g, latest); why != "" {
		return plan.CauseNoQuorum, why
	}
	if why := ch.whySplitChildFails(g); why != "" {
		return plan.CauseNeighbour, why
	}
	if why := ch.whyConfChangeLosesQuorum(g); why != "" {
		return plan.CauseNoQuorum, why
	}
	for _, reason := range []struct {
		kind plan.CauseKind
		why  string
	}{
		{plan.CauseUnfinished, ch.whyHalfRepaired(g)},
		{plan.CauseLogs, ch.whyStaleLeader(g)},
		{plan.CauseNoLeader, ch.whyNoLeader(g)},
		{plan.CauseNeighbour, cmp.Or(whyMergeLacksLog(g), ch.whyMergeIsStuck(g))},
		{plan.CauseOldReplica, ch.whyLeftBehind(g.id, latest, g.Peers)},
	} {
		if reason.why != "" {
			return reason.kind, reason.why
		}
	}
	return "", ""
}

// supersedingRegion returns a region that has won keys of g; nil if there is none. A partner in an
// unfinished merge does not count.
func (ch *clusterHealth) supersedingRegion(g *RegionReplicas) *RegionReplicas {
	for _, won := range ch.keys.RangesOf(g.Outcome.span(g.best)) {
		if won.HasReplica() && !ch.replicas.inOneMergeTeam(won.Survivors, g) {
			return won.Survivors
		}
	}
	return nil
}

// descriptorInForce returns the descriptor at the commit index of the best replica, if it is newer
// than the applied one. A committed conf change counts even if it is not applied.
func descriptorInForce(g *RegionReplicas, applied *raftstate.Region) *raftstate.Region {
	committed, _ := g.Outcome.region(g.best, min(g.best.Commit, g.best.Last))
	if replicastate.CompareEpoch(committed.Epoch, applied.Epoch) > 0 {
		return committed
	}
	return applied
}

// whyTooFewVoters returns a reason if the live voters are no majority of desc.
func (ch *clusterHealth) whyTooFewVoters(g *RegionReplicas, desc *raftstate.Region) string {
	why := replicastate.Lacks(desc, func(q raftstate.Peer) bool { return ch.countsForQuorum(g, q) })
	return unique.Make(why).Value() // after a lost site, all regions share a few reasons
}

// whySplitChildFails returns a reason if an unapplied split creates a region that could not serve.
func (ch *clusterHealth) whySplitChildFails(g *RegionReplicas) string {
	for _, won := range ch.keys.RangesOf(g.best.Region.StartKey, g.best.Region.EndKey) {
		splitOffByBest := won.HasReplica() && won.isSplitChild && won.Replica == g.best
		if !splitOffByBest {
			continue
		}
		child := won.region
		// The child may have replicas already. If none of them has won any keys, the plan turns
		// them into tombstones, and the split would then create nothing.
		existing := ch.replicas.survivorsOf(child.ID)
		if existing != nil && len(existing.Peers) > 0 && ch.keys.ShareOf(existing).rangesWon == 0 {
			return fmt.Sprintf("region %d, which it splits off, has no usable replica", child.ID)
		}
		if why := replicastate.Lacks(child, ch.willExist(child)); why != "" {
			return fmt.Sprintf("region %d, which it splits off, would have no leader: %s",
				child.ID, why)
		}
	}
	return ""
}

// whyConfChangeLosesQuorum returns a reason if an unapplied entry leads to a configuration without
// a majority. Raft may have to commit that entry.
func (ch *clusterHealth) whyConfChangeLosesQuorum(g *RegionReplicas) string {
	for _, change := range g.Outcome.changes {
		if why := ch.whyTooFewVoters(g, &change.after); why != "" {
			return fmt.Sprintf("%s once log entry %d is applied", why, change.index)
		}
	}
	return ""
}

// replicasAgree tells whether a majority of a region survived, and all survivors are equal. They
// have the same descriptor, and their logs hold only writes and end with the same entry. Then each
// of them can be the leader.
func (ch *clusterHealth) replicasAgree(g *RegionReplicas) bool {
	first := g.Peers[0]
	for i, p := range g.Peers {
		// Equal replicas share their descriptor and records in memory, so this compares pointers.
		if p.Region != first.Region || p.Last != first.Last || p.LastTerm != first.LastTerm ||
			ch.Abandoned(p.StoreID) || ch.mustDelete(p) {
			return false
		}
		if i > 0 && p.PeerRecords == g.Peers[i-1].PeerRecords {
			continue
		}
		// The log must have g.ackedIndex, the last entry that a client may have been told about.
		// Plain means no problem, merge or snapshot, and only writes and CompactLog in the log.
		if term, ok := p.TermAt(g.ackedIndex); !p.Plain() || !ok || term != g.ackedTerm {
			return false
		}
	}
	// A tombstone, or a higher conf_ver in PD, may show that the region has gone on without them.
	inPD, _ := ch.PDRegion(g.id)
	return len(ch.tombstonesOf(g.id)) == 0 && inPD.Epoch.ConfVer <= first.Region.Epoch.ConfVer &&
		replicastate.Quorum(first.Region,
			func(q raftstate.Peer) bool { return g.PeerOn(q.StoreID) != nil })
}

// whyLeftBehind returns a reason if a region had continued without its surviving replicas. In that
// case, a tombstone or PD has a higher conf_ver and lists none of them.
func (ch *clusterHealth) whyLeftBehind(id uint64, latest *raftstate.Region,
	peers []*report.PeerReport) string {
	isSurvivor := func(q uint64) bool {
		return slices.ContainsFunc(peers, func(p *report.PeerReport) bool {
			own, _ := p.Region.PeerOn(p.StoreID)
			return own.ID == q
		})
	}
	const abandoned = "its surviving replicas are old: the region continued without them, as "
	for _, t := range ch.tombstonesOf(id) {
		if t.Epoch.ConfVer > latest.Epoch.ConfVer && len(t.Peers) > 0 &&
			!slices.ContainsFunc(t.Peers, isSurvivor) {
			return fmt.Sprintf(abandoned+"store %d shows", t.StoreID)
		}
	}
	if r, ok := ch.PDRegion(id); ok && r.Epoch.ConfVer > latest.Epoch.ConfVer &&
		!slices.ContainsFunc(r.Peers, func(q raftstate.Peer) bool { return isSurvivor(q.ID) }) {
		return abandoned + "PD's directory shows"
	}
	return ""
}

// rivalDifferences returns the differences that the examination has found between replicas of g
// that do not have the same raft log (Rivals). The examination lists differences by region id.
func (in *Input) rivalDifferences(g *RegionReplicas) []plan.Difference {
	all := ofRegion(in.Opt.Examination.Differences, g.id,
		func(d plan.Difference) uint64 { return d.Region })
	return filter(all, func(d plan.Difference) bool { return d.Rivals })
}

// whyHistoriesDiffer returns a reason if the examination has found that the replicas of a region
// differ, and do not have the same raft log.
func (ch *clusterHealth) whyHistoriesDiffer(g *RegionReplicas) string {
	for _, d := range ch.rivalDifferences(g) {
		// If the plan deletes one of the replicas that differ, this difference is no reason to
		// repair the entire region.
		isDeleted := func(p *report.PeerReport) bool {
			return ch.mustDelete(p) && slices.Contains(d.Stores, p.StoreID)
		}
		// A rewind gives a replica with a bad log a new one, and does not delete it.
		if ch.Rewinds() || !slices.ContainsFunc(g.Peers, isDeleted) {
			return "its replicas have applied different log entries"
		}
	}
	return ""
}
