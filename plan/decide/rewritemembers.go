package decide

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file chooses the surviving replicas that stay members of a region when the plan rewrites its
// raft records. The best replica always stays. Another one stays if raft can bring it up to date,
// or, in a rewind, if it will equal the best one. The rest are dropped.

// membership says which replicas a rewritten region keeps.
type membership struct {
	kept       []*plan.PeerReport // sorted by store
	whyDropped map[uint64]string  // the reason for each other replica, by store
	applyTo    uint64             // the repair applies the log up to this index
}

// chooseMembers chooses the replicas of a region that gets the descriptor desc.
func (cp *changePlanner) chooseMembers(g *group, desc *raftstate.Region,
	emptiesLog bool) (m membership) {
	switch {
	case cp.rewinds():
		m.applyTo, m.kept, m.whyDropped = cp.health.chooseEqualReplicas(g)
	case emptiesLog:
		m.applyTo = g.outcome.index // the last entry that the best replica can apply
		m.kept, m.whyDropped = cp.health.chooseLearners(g, desc, emptiesLog, m.applyTo)
	default:
		// With the new conf_ver, TiKV would skip ingests, splits and merges. So the repair must
		// apply the log up to the last such entry.
		m.applyTo = max(g.best.Applied, g.outcome.lastOfflineIndex)
		m.kept, m.whyDropped = cp.health.chooseLearners(g, desc, emptiesLog, g.best.Truncated.Index)
	}
	slices.SortFunc(m.kept, func(a, b *plan.PeerReport) int {
		return cmp.Compare(a.StoreID, b.StoreID)
	})
	return m
}

// chooseLearners returns the best replica, and those that can follow it as learners. whyDropped has
// the reason for each other store. The arguments are those of whyNoLearner.
func (dg *diagnosis) chooseLearners(g *group, desc *raftstate.Region, emptiesLog bool,
	truncated uint64) (kept []*plan.PeerReport, whyDropped map[uint64]string) {
	kept, whyDropped = []*plan.PeerReport{g.best}, map[uint64]string{}
	for _, p := range g.peers {
		if p == g.best {
			continue
		}
		if why := dg.whyNoLearner(g, p, desc, emptiesLog, truncated); why != "" {
			whyDropped[p.StoreID] = why
		} else {
			kept = append(kept, p)
		}
	}
	return kept, whyDropped
}

// whyNoLearner returns why a survivor cannot be a learner of the region. It returns "" if raft can
// bring the survivor up to date, by a snapshot or from the kept log. desc is the new descriptor,
// and the kept log starts after the index truncated. emptiesLog says that the repair leaves no
// entry in that log.
func (dg *diagnosis) whyNoLearner(g *group, p *plan.PeerReport, desc *raftstate.Region,
	emptiesLog bool, truncated uint64) string {
	best := g.best
	end, _ := p.LogEnd()
	bestEnd, _ := best.LogEnd()
	commit := max(p.Applied, p.Commit)
	agrees := func(index uint64) bool {
		same, known := plan.SameAt(best, p, index)
		return same && known
	}
	// The order matters. The cases after "end < truncated" concern only a replica that would catch
	// up from the log.
	switch {
	case !dg.replicas.isUsable(p):
		return dg.replicas.whyUnusable(p)
	case dg.mustDelete(p):
		return dg.whyDelete(p)
	case p.Applied > p.Last || dg.borrowed[p] != nil:
		return "its log ends before its data"
	case p.State != raftstate.Normal:
		return "its state is " + p.State.String()
	case dg.Abandoned(p.StoreID):
		return "an earlier repair counted its store as failed"
	case wentOwnWay(best, p): // p may have other writes, which raft would never notice
		return ownHistory
	case !bytes.Equal(p.Region.StartKey, desc.StartKey) ||
		!bytes.Equal(p.Region.EndKey, desc.EndKey):
		return "it has another range"
	case end < truncated:
		return "" // it gets a snapshot
	case dg.replicas.whyGaps(best, g.outcome) != "":
		return keptMayLackRecords
	case dg.whyHistoriesDiffer(g) != "":
		return differsFromOthers
	case emptiesLog:
		return "the repair empties the log of the region"
	case p.Region.Epoch.Version != desc.Epoch.Version:
		return "it lags behind a split or a merge"
	case commit > bestEnd || !agrees(p.Applied) || !agrees(min(commit, p.Last)):
		return "its log differs from the kept one"
	}
	// With the new descriptor, the learner would not apply these entries as the leader has.
	for _, e := range slices.Concat(p.EntriesAbove(p.Applied), best.EntriesAbove(p.Applied)) {
		switch {
		case e.Write != nil && e.Write.Ingests > 0,
			e.Admin != nil && slices.Contains(descriptorBoundCommands, e.Admin.Type):
			return fmt.Sprintf("it would skip log entry %d", max(e.First, p.Applied+1))
		}
	}
	return ""
}

// descriptorBoundCommands are the commands that have no effect, or a wrong one, if a replica
// applies them after a repair. They need the old epoch, or compare the old descriptor.
var descriptorBoundCommands = []raftstate.AdminType{raftstate.AdminPrepareFlashback,
	raftstate.AdminFinishFlashback,
	raftstate.AdminBatchSwitchWitness, raftstate.AdminVerifyHash}

// newPeerList gives the kept replicas their roles. They keep their peer ids.
func (cp *changePlanner) newPeerList(g *group, kept []*plan.PeerReport) (peers []raftstate.Peer) {
	for _, p := range kept {
		own, _ := p.Region.PeerOn(p.StoreID)
		staysLearner := own.Role == raftstate.Learner && cp.health.of(g).whyUnhealthy == ""
		role := raftstate.Learner
		if p == g.best || cp.rewinds() && !staysLearner {
			role = raftstate.Voter
		}
		peers = append(peers, raftstate.Peer{ID: own.ID, StoreID: p.StoreID, Role: role})
	}
	return peers
}

// dropUnlisted handles the survivors that a region does not keep. Normally, TiKV destroys them, and
// PD adds new replicas. The plan destroys those that TiKV could not destroy, or that could continue
// as a second group.
// desc is the new descriptor of the region.
func (cp *changePlanner) dropUnlisted(g *group, desc *raftstate.Region, tombstone raftstate.Region,
	kept []*plan.PeerReport, whyDropped map[uint64]string) {
	var dropped []*plan.PeerReport
	for _, p := range g.peers {
		if !slices.Contains(kept, p) {
			dropped = append(dropped, p)
		}
	}
	// The dropped replicas are a danger if they can elect a leader without any other vote.
	droppedCanElect := cp.replicas.canElect(dropped, func(raftstate.Peer) bool { return false })
	for _, p := range dropped {
		why := cmp.Or(whyDropped[p.StoreID], "it cannot follow")
		committed, _ := p.CommittedEnd()
		end, _ := p.LogEnd()
		// A replica is ahead if it has entries or a version that the kept one lacks, or if their
		// raft histories conflict (areRivals). It must be destroyed, or a later plan could take it
		// for the newer replica.
		ahead := end > g.outcome.index || !logsMayAgree(g.best, p, committed) ||
			p.Region.Epoch.Version > desc.Epoch.Version || areRivals(g.best, p)
		unsound := cp.health.mustDelete(p) || cp.Abandoned(p.StoreID) ||
			p.State != raftstate.Normal || !cp.replicas.isUsable(p)
		if cp.rewinds() || droppedCanElect || ahead || unsound || p.SplitsOrMerges() {
			cp.destroyPeer(p, why, withoutPeerOn(&tombstone, p.StoreID))
		}
	}
}
