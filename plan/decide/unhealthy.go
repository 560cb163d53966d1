package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// findWhyUnhealthy returns why TiKV would not serve a region, or would lose writes of it: as a
// kind, and as a sentence. The sentence is "" if the region needs no repair.
//
// It asks what would happen if the surviving stores just started. The first reason that applies
// counts. g.peers are the surviving replicas of the region. g.best is the one that a repair would
// keep, and g.outcome its state after its unapplied entries.
func (dg *diagnosis) findWhyUnhealthy(g *group) (plan.CauseKind, string) {
	if g.best == nil {
		return plan.CauseNoQuorum, "no survivor has usable data"
	}
	// borrowed has the replicas that must take log entries from other stores.
	if slices.ContainsFunc(g.peers,
		func(p *plan.PeerReport) bool { return dg.borrowed[p] != nil }) {
		return plan.CauseLogs,
			"its whole copies lack committed log entries that other stores have"
	}
	if dg.keys.shareOf(g).givesKeysBack {
		return plan.CauseRecreated,
			"it began empty, and older replicas get keys of it back"
	}
	// The keys of this region may go only to itself, or to a partner in an unfinished merge.
	for _, x := range dg.keys.piecesOf(g.outcome.span(g.best)) {
		if x.hasReplica() && !dg.replicas.inOneMergeTeam(x.group, g) {
			return plan.CauseSuperseded,
				fmt.Sprintf("region %d is newer and has keys of it", x.group.id)
		}
	}
	// The replicas may no longer form one raft group, as after another tool has changed the peers.
	if why := cmp.Or(whyRivals(g), dg.whyHistoriesDiffer(g)); why != "" {
		return plan.CauseRivals, why
	}
	// The common case needs none of the remaining checks.
	if dg.replicasAgree(g) {
		return "", ""
	}
	// The region needs a majority of live voters. plan.Lacks says why a descriptor has none, or
	// returns "". latest is the newest applied descriptor, and committed the one at the commit
	// index.
	alive := func(q raftstate.Peer) bool { return dg.countsForQuorum(g, q) }
	latest := dg.Latest(g.peers)
	committed, _ := g.outcome.region(g.best, min(g.best.Commit, g.best.Last))
	if plan.CompareEpoch(committed.Epoch, latest.Epoch) > 0 {
		// A committed conf change counts even if it is not applied, so go on with its descriptor.
		// There is one exception: the plan deletes a replica, and the applied configuration has no
		// majority. This reason has no kind.
		if why := plan.Lacks(latest, alive); why != "" &&
			slices.ContainsFunc(g.peers, dg.mustDelete) {
			return plan.CauseNoQuorum, why
		}
		latest = committed
	}
	if why := plan.Lacks(latest, alive); why != "" {
		return plan.CauseNoQuorum, why
	}
	// Each child region of an unapplied split must be able to serve, too.
	for _, x := range dg.keys.piecesOf(g.best.Region.StartKey, g.best.Region.EndKey) {
		splitOffByBest := x.hasReplica() && x.isSplitChild && x.replica == g.best
		if splitOffByBest {
			// The child has replicas already, but none of them has won any keys. The plan turns
			// them into tombstones, and the split would then create nothing.
			child := dg.replicas.group(x.region.ID)
			if child != nil && len(child.peers) > 0 && dg.keys.shareOf(child).piecesWon == 0 {
				return plan.CauseNeighbour, fmt.Sprintf(
					"region %d, which it splits off, has no usable replica", x.region.ID)
			}
			if why := plan.Lacks(x.region, dg.willExist(x.region)); why != "" {
				return plan.CauseNeighbour, fmt.Sprintf(
					"region %d, which it splits off, would have no leader: %s", x.region.ID, why)
			}
		}
	}
	// Raft may have to commit the unapplied conf changes: each configuration needs a majority.
	for _, s := range g.outcome.changes {
		if why := plan.Lacks(&s.after, alive); why != "" {
			return plan.CauseNoQuorum,
				fmt.Sprintf("%s once log entry %d is applied", why, s.index)
		}
	}
	for _, reason := range []struct {
		kind plan.CauseKind
		why  string
	}{
		{plan.CauseUnfinished, dg.whyHalfRepaired(g)},
		{plan.CauseLogs, dg.whyStaleLeader(g)},
		{plan.CauseNoLeader, dg.whyNoLeader(g)},
		{plan.CauseNeighbour, cmp.Or(whyMergeLacksLog(g), dg.whyMergeIsStuck(g))},
		{plan.CauseOldReplica, dg.whyLeftBehind(g.id, latest, g.peers)},
	} {
		if reason.why != "" {
			return reason.kind, reason.why
		}
	}
	return "", ""
}

// replicasAgree tells whether a majority of a region survived, and all survivors are equal. They
// have the same descriptor, and their logs hold only writes and end with the same entry. Then each
// of them can be the leader.
func (dg *diagnosis) replicasAgree(g *group) bool {
	first := g.peers[0]
	for i, p := range g.peers {
		// Equal replicas share their descriptor and records in memory, so this compares pointers.
		if p.Region != first.Region || p.Last != first.Last || p.LastTerm != first.LastTerm ||
			dg.Abandoned(p.StoreID) || dg.mustDelete(p) {
			return false
		}
		if i > 0 && p.PeerRecords == g.peers[i-1].PeerRecords {
			continue
		}
		// The log must have g.ackedIndex, the last entry that a client may have been told about.
		// Plain means no problem, merge or snapshot, and only writes and CompactLog in the log.
		if term, ok := p.TermAt(g.ackedIndex); !p.Plain() || !ok || term != g.ackedTerm {
			return false
		}
	}
	// A tombstone, or a higher conf_ver in PD, may show that the region has gone on without them.
	inPD, _ := dg.PDRegion(g.id)
	return len(dg.tombstonesOf(g.id)) == 0 && inPD.Epoch.ConfVer <= first.Region.Epoch.ConfVer &&
		plan.Quorum(first.Region, func(q raftstate.Peer) bool { return g.peerOn(q.StoreID) != nil })
}

// whyHalfRepaired returns a reason if an earlier repair has changed only some of the replicas. A
// repair raises conf_ver by at least EpochMargin, without a log entry. So the sign is a replica
// whose conf_ver is far ahead of one of its peers, by more than the entries between them explain. A
// tombstone that is far ahead of all replicas is such a sign, too.
func (dg *diagnosis) whyHalfRepaired(g *group) string {
	const maxChangesPerEntry = 8 // replicas that one log entry changes
	for _, newer := range dg.Current(g.peers) {
		for _, older := range g.peers {
			own, _ := older.Region.PeerOn(older.StoreID)
			if q, listed := newer.Region.PeerOn(older.StoreID); !listed || q.ID != own.ID ||
				newer.Region.Epoch.ConfVer <= older.Region.Epoch.ConfVer {
				continue
			}
			// Estimate by how much the entries that only the newer replica has applied can raise
			// conf_ver. Each truncated entry may be a conf change.
			explainedByLog := max(newer.Truncated.Index, older.Applied) - older.Applied
			for _, e := range newer.EntriesAbove(older.Applied) {
				if e.First <= newer.Applied && (e.Admin != nil || e.Kind == plan.GroupMissing) {
					explainedByLog += maxChangesPerEntry
				}
			}
			ahead := newer.Region.Epoch.ConfVer - older.Region.Epoch.ConfVer
			// A repair raises conf_ver by at least EpochMargin, so a small lead is no sign of one.
			if ahead > max(explainedByLog, raftstate.EpochMargin/2) {
				return fmt.Sprintf("an earlier repair has changed store %d, and not yet store %d",
					newer.StoreID, older.StoreID)
			}
		}
	}
	latest := dg.Latest(g.peers)
	for _, t := range dg.tombstonesOf(g.id) {
		if t.Epoch.ConfVer > latest.Epoch.ConfVer+raftstate.EpochMargin/2 {
			return fmt.Sprintf("an earlier repair has deleted its replica on store %d, and was "+
				"not finished", t.StoreID)
		}
	}
	return ""
}

// whyLeftBehind returns a reason if a region had continued without its surviving replicas. In that
// case, a tombstone or PD has a higher conf_ver and lists none of them.
func (dg *diagnosis) whyLeftBehind(id uint64, latest *raftstate.Region,
	peers []*plan.PeerReport) string {
	isSurvivor := func(q uint64) bool {
		return slices.ContainsFunc(peers, func(p *plan.PeerReport) bool {
			own, _ := p.Region.PeerOn(p.StoreID)
			return own.ID == q
		})
	}
	const abandoned = "its surviving replicas are old: the region continued without them, as "
	for _, t := range dg.tombstonesOf(id) {
		if t.Epoch.ConfVer > latest.Epoch.ConfVer && len(t.Peers) > 0 &&
			!slices.ContainsFunc(t.Peers, isSurvivor) {
			return fmt.Sprintf(abandoned+"store %d shows", t.StoreID)
		}
	}
	if r, ok := dg.PDRegion(id); ok && r.Epoch.ConfVer > latest.Epoch.ConfVer &&
		!slices.ContainsFunc(r.Peers, func(q raftstate.Peer) bool { return isSurvivor(q.ID) }) {
		return abandoned + "PD's directory shows"
	}
	return ""
}

// rivalDifferences returns the differences that the examination has found between replicas of g
// that do not have the same raft log (Rivals). The examination lists differences by region id.
func (in *input) rivalDifferences(g *group) (found []plan.Difference) {
	all := in.opt.Examination.Differences
	i, _ := slices.BinarySearchFunc(all, g.id,
		func(d plan.Difference, id uint64) int { return cmp.Compare(d.Region, id) })
	for ; i < len(all) && all[i].Region == g.id; i++ {
		if all[i].Rivals {
			found = append(found, all[i])
		}
	}
	return found
}

// whyHistoriesDiffer returns a reason if the examination has found that the replicas of a region
// differ, and do not have the same raft log.
func (dg *diagnosis) whyHistoriesDiffer(g *group) string {
	for _, d := range dg.rivalDifferences(g) {
		// If the plan deletes one of the replicas that differ, this difference is no reason to
		// repair the entire region.
		isDeleted := func(p *plan.PeerReport) bool {
			return dg.mustDelete(p) && slices.Contains(d.Stores, p.StoreID)
		}
		// A rewind gives a replica with a bad log a new one, and does not delete it.
		if dg.rewinds() || !slices.ContainsFunc(g.peers, isDeleted) {
			return "its replicas have applied different log entries"
		}
	}
	return ""
}
