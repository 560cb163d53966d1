package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file chooses the surviving replicas that stay members of a region when the plan rewrites its
// raft records. The best replica always stays. Another one stays if raft can bring it up to date,
// or, in a rewind, if it will equal the best one. The rest are dropped.

// membership says which replicas a rewritten region keeps.
type membership struct {
	kept       []*report.PeerReport // sorted by store
	whyDropped map[uint64]string    // the reason for each other replica, by store
	applyTo    uint64               // the repair applies the log up to this index
}

// newLeader describes the best replica after the repair. A learner must be able to follow it.
type newLeader struct {
	desc       raftstate.Region
	truncated  uint64 // its log starts after this index
	logEmptied bool   // the repair leaves no entry in its log
}

// chooseMembers chooses the replicas of a region that gets the descriptor desc. emptiesLog says
// that the repair applies the log of the best replica, and then truncates all of it.
func (cp *changePlanner) chooseMembers(g *RegionReplicas, desc raftstate.Region,
	emptiesLog bool) (m membership) {
	switch {
	case cp.Rewinds():
		m.applyTo, m.kept, m.whyDropped = cp.health.chooseEqualReplicas(g)
	case emptiesLog:
		m.applyTo = g.Outcome.Index // the last entry that the best replica can apply
		m.kept, m.whyDropped = cp.health.chooseLearners(g,
			newLeader{desc: desc, truncated: m.applyTo, logEmptied: true})
	default:
		// With the new conf_ver, TiKV would skip ingests, splits and merges. So the repair must
		// apply the log up to the last such entry.
		m.applyTo = max(g.best.Applied, g.Outcome.lastOfflineIndex)
		m.kept, m.whyDropped = cp.health.chooseLearners(g,
			newLeader{desc: desc, truncated: g.best.Truncated.Index})
	}
	slices.SortFunc(m.kept, func(a, b *report.PeerReport) int {
		return cmp.Compare(a.StoreID, b.StoreID)
	})
	return m
}

// chooseLearners returns the best replica, and those that can follow it as learners. whyDropped has
// the reason for each other store.
func (ch *clusterHealth) chooseLearners(g *RegionReplicas,
	leader newLeader) (kept []*report.PeerReport,
	whyDropped map[uint64]string) {
	kept, whyDropped = []*report.PeerReport{g.best}, map[uint64]string{}
	for _, p := range g.Peers {
		if p == g.best {
			continue
		}
		if why := ch.whyNoLearner(g, p, leader); why != "" {
			whyDropped[p.StoreID] = why
		} else {
			kept = append(kept, p)
		}
	}
	return kept, whyDropped
}

// whyNoLearner returns why the survivor p cannot be a learner of the region. It returns "" if raft
// can bring p up to date, by a snapshot or from the log of the leader.
func (ch *clusterHealth) whyNoLearner(g *RegionReplicas, p *report.PeerReport,
	leader newLeader) string {
	if why := ch.whyCannotStay(g, p, leader); why != "" {
		return why
	}
	if p.Last < leader.truncated {
		return "" // it gets a snapshot, which replaces its data and its log
	}
	return ch.whyCannotFollowLog(g, p, leader)
}

// whyCannotStay returns a reason against p that holds even if p would get a snapshot, or "".
func (ch *clusterHealth) whyCannotStay(g *RegionReplicas, p *report.PeerReport,
	leader newLeader) string {
	switch {
	case !ch.replicas.IsUsable(p):
		return ch.replicas.whyUnusable(p)
	case ch.mustDelete(p):
		return ch.whyDelete(p)
	case p.Applied > p.Last,
		ch.borrowed[p] != nil: // the plan counts on entries for p that only other logs have
		return "its log ends before its data"
	case p.State != raftstate.Normal:
		return "its state is " + p.State.String()
	case ch.Abandoned(p.StoreID):
		return "an earlier repair counted its store as failed"
	case wentOwnWay(g.best, p):
		// The descriptors show a split brain. p may have other writes, which raft would never
		// notice.
		return ownHistory
	case !sameRange(p.Region, &leader.desc):
		return "it has another range"
	case g.best.Gaps != "" && p.Gaps == "" && p.Last >= g.best.Truncated.Index:
		// The best replica has won in spite of its gaps, for example because an ingest keeps p from
		// catching up. An intact replica stays beside it only if it lags behind its entire log.
		return keptMayLackRecords
	}
	return ""
}

// whyCannotFollowLog returns why log entries alone would not make p equal to the leader, or "".
func (ch *clusterHealth) whyCannotFollowLog(g *RegionReplicas, p *report.PeerReport,
	leader newLeader) string {
	switch {
	case ch.replicas.whyGaps(g.best, g.Outcome) != "":
		return keptMayLackRecords
	case ch.whyHistoriesDiffer(g) != "": // the examination has found different data
		return differsFromOthers
	case leader.logEmptied:
		return "the repair empties the log of the region"
	case p.Region.Epoch.Version != leader.desc.Epoch.Version:
		return "it lags behind a split or a merge"
	case !hasCommittedEntriesOf(g.best, p):
		return "its log differs from the kept one"
	}
	return whyLearnerSkipsEntry(g.best, p)
}

// hasCommittedEntriesOf tells whether best is known to have the entries that p has applied or
// committed. Raft never replaces these.
func hasCommittedEntriesOf(best, p *report.PeerReport) bool {
	agrees := func(index uint64) bool {
		same, known := report.SameAt(best, p, index)
		return same && known
	}
	bestEnd, _ := best.LogEnd() // the last entry in its log or in its data
	commit := max(p.Applied, p.Commit)
	return commit <= bestEnd && agrees(p.Applied) && agrees(min(commit, p.Last))
}

// whyLearnerSkipsEntry names an entry that p, with the new descriptor, would not apply as best has.
// It returns "" if there is none.
func whyLearnerSkipsEntry(best, p *report.PeerReport) string {
	for _, e := range slices.Concat(p.EntriesAbove(p.Applied), best.EntriesAbove(p.Applied)) {
		if IngestsSST(e) || e.Admin.Effect().Has(raftstate.NeedsOldDescriptor) {
			return fmt.Sprintf("it would skip log entry %d", max(e.First, p.Applied+1))
		}
	}
	return ""
}

// newPeerList gives the kept replicas their roles. They keep their peer ids.
//
// Normally, only the best replica votes, so no replica that lags can be elected. A rewind makes the
// kept replicas equal, so all can vote. Only the learners of a healthy region keep their role.
func (cp *changePlanner) newPeerList(g *RegionReplicas,
	kept []*report.PeerReport) (peers []raftstate.Peer) {
	for _, p := range kept {
		own, _ := p.Region.PeerOn(p.StoreID)
		staysLearner := own.Role == raftstate.Learner && cp.health.of(g).whyUnhealthy == ""
		role := raftstate.Learner
		if p == g.best || cp.Rewinds() && !staysLearner {
			role = raftstate.Voter
		}
		peers = append(peers, raftstate.Peer{ID: own.ID, StoreID: p.StoreID, Role: role})
	}
	return peers
}

// dropUnlisted handles the survivors that a region does not keep. Normally, TiKV destroys them, and
// PD adds new replicas. The plan destroys those that TiKV could not destroy, or that could continue
// as a second group.
func (cp *changePlanner) dropUnlisted(g *RegionReplicas, members membership, newVersion uint64,
	tombstone raftstate.Region) {
	dropped := filter(g.Peers,
		func(p *report.PeerReport) bool { return !slices.Contains(members.kept, p) })
	// The dropped replicas are a danger if they can elect a leader without any other vote.
	droppedCanElect := cp.replicas.canElect(dropped, func(raftstate.Peer) bool { return false })
	for _, p := range dropped {
		why := cmp.Or(members.whyDropped[p.StoreID], "it cannot follow")
		committed, _ := p.CommittedEnd()
		end, _ := p.LogEnd()
		// A replica is ahead if it has entries or a version that the kept one lacks, or if their
		// raft histories conflict (areRivals). It must be destroyed, or a later plan could take it
		// for the newer replica.
		ahead := end > g.Outcome.Index || !logsMayAgree(g.best, p, committed) ||
			p.Region.Epoch.Version > newVersion || areRivals(g.best, p)
		unsound := cp.health.mustDelete(p) || cp.Abandoned(p.StoreID) ||
			p.State != raftstate.Normal || !cp.replicas.IsUsable(p)
		if cp.Rewinds() || droppedCanElect || ahead || unsound || p.SplitsOrMerges() {
			cp.destroyPeer(p, why, withoutPeerOn(&tombstone, p.StoreID))
		}
	}
}
