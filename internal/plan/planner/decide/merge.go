package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds unfinished merges on which TiKV would panic. The plan then commits or aborts
// such a merge itself.
//
// In a merge, the source region logs PrepareMerge, and the target logs CommitMerge. That command
// carries the last entries of the source, from MinIndex on. Each store needs its own replica of the
// source, with all earlier entries. For example, if the command carries 21 to 25, a source whose
// log ends at 18 is stuck. LacksMerge tests that.

// whyMergeIsStuck returns a reason if a store cannot finish a merge of the region g; otherwise "".
// That store has no replica of the source, or one whose log is too short.
func (ch *clusterHealth) whyMergeIsStuck(g *RegionReplicas) string {
	latest := ch.Latest(g.Peers)
	if why := ch.whyTargetIsStuck(g, latest); why != "" {
		return why
	}
	return ch.whySourceIsStuck(g, latest)
}

// whyTargetIsStuck looks at each CommitMerge in any log of a region. Each store that has yet to
// apply that entry needs the source. latest is the newest descriptor of the region.
func (ch *clusterHealth) whyTargetIsStuck(target *RegionReplicas, latest *raftstate.Region) string {
	for _, holder := range target.Peers {
		for _, entry := range holder.Log {
			if !isLastingCommitMerge(holder, entry) {
				continue
			}
			// An admin entry is a LogGroup of its own.
			index, sourceID := entry.First, entry.Admin.Source.ID
			source := ch.replicas.survivorsOf(sourceID)
			for _, p := range target.Peers {
				_, isMember := latest.PeerOn(p.StoreID)
				if isMember && willApplyFromLog(p, holder, index) &&
					ch.lacksSource(p, source, entry) {
					return fmt.Sprintf(
						"store %d cannot finish the merge of region %d at log entry %d",
						p.StoreID, sourceID, index)
				}
			}
		}
	}
	return ""
}

// isLastingCommitMerge tells whether an entry in the log of holder is a CommitMerge that can reach
// the other replicas. A learner cannot become the leader, so a leader overwrites an uncommitted
// entry that only the learner has.
func isLastingCommitMerge(holder *report.PeerReport, entry report.LogGroup) bool {
	admin := entry.Admin
	if admin == nil || admin.Type != raftstate.AdminCommitMerge || admin.Source == nil {
		return false
	}
	peer, _ := holder.Region.PeerOn(holder.StoreID)
	return peer.Role != raftstate.Learner || entry.First <= holder.Commit
}

// willApplyFromLog tells whether p has yet to apply the entry that holder has at index. If the log
// of p ends before that of holder begins, p gets a snapshot instead.
func willApplyFromLog(p, holder *report.PeerReport, index uint64) bool {
	logEnd, _ := p.LogEnd()
	return p.Applied < index && logEnd >= holder.Truncated.Index
}

// whySourceIsStuck looks at each merge that a replica of a region prepares. Each peer needs all
// entries before the first one that the CommitMerge will carry.
func (ch *clusterHealth) whySourceIsStuck(source *RegionReplicas, latest *raftstate.Region) string {
	for _, p := range source.Peers {
		// A repair raises the epoch by EpochMargin.
		missedRepair := p.Region.Epoch.Version+raftstate.EpochMargin <= latest.Epoch.Version
		if missedRepair {
			continue // that repair has ended the merge, and p gets a snapshot
		}
		firstCarried, peers := ch.preparedMerge(p)
		for _, peer := range peers {
			logEnd, known := ch.sourceLogEnd(source, peer.StoreID)
			if known && logEnd+1 < firstCarried {
				return fmt.Sprintf("store %d is missing log entries that its merge counts on",
					peer.StoreID)
			}
		}
	}
	return ""
}

// sourceLogEnd returns the last log entry that a store has of the source of a merge.
func (ch *clusterHealth) sourceLogEnd(source *RegionReplicas, store uint64) (index uint64,
	known bool) {
	switch p := source.PeerOn(store); {
	case p == nil && ch.Store(store) == nil: // the store has no report
		return 0, false
	case p == nil: // a replica that a split will create begins without a log
		return raftstate.InitLogIndex, true
	case p.HasSnapshot():
		index, _ = p.LogEnd()
		return index, true
	default:
		return p.Last, true
	}
}

// lacksSource tells whether the store of target lacks the source of a CommitMerge entry, or log
// entries of that source. source has the replicas of the source on all stores; nil: there are none.
func (ch *clusterHealth) lacksSource(target *report.PeerReport, source *RegionReplicas,
	merge report.LogGroup) bool {
	store, sourceID := target.StoreID, merge.Admin.Source.ID
	if s := source.PeerOn(store); s != nil {
		return s.LacksMerge(merge.Admin)
	}
	if source != nil {
		return true // only other stores have the source
	}
	if ch.pendingReplicas[sourceID][store] {
		// A split will create the source. Logs has the end of its log, if the store has one.
		logEnd := max(raftstate.InitLogIndex, ch.Store(store).Logs[sourceID])
		carried, lastNeeded := uint64(merge.Admin.SourceEntries), merge.Admin.Commit
		return logEnd+carried < lastNeeded
	}
	// A damaged store may have lost the record of the source. That does not matter if the entry is
	// for an older version of the target.
	return ch.Store(store).Damaged && merge.Epoch.Version >= target.Region.Epoch.Version
}

// preparedMerge returns the MinIndex of the merge that a replica has begun, or will begin by its
// log, and the peers that the region then has; 0: there is no merge.
func (ch *clusterHealth) preparedMerge(p *report.PeerReport) (minIndex uint64,
	peers []raftstate.Peer) {
	if m := p.MergeState; p.State == raftstate.Merging && m != nil {
		minIndex, peers = m.MinIndex, p.Region.Peers
	}
	for _, e := range p.EntriesAbove(p.Applied) {
		// TiKV refuses an entry from before a repair.
		isOutdated := e.Epoch.ConfVer+raftstate.EpochMargin <= p.Region.Epoch.ConfVer
		switch {
		case e.Admin == nil || isOutdated:
		case e.Admin.Type == raftstate.AdminPrepareMerge:
			regionAtEntry, _ := ch.replicas.follow(p).region(p, e.First)
			minIndex, peers = e.Admin.MinIndex, regionAtEntry.Peers
		case e.Admin.Type == raftstate.AdminRollbackMerge && e.First <= p.Commit:
			minIndex, peers = 0, nil
		}
	}
	return minIndex, peers
}

// wasMerged tells whether a store has finished the merge of a region into another one.
func (in *Input) wasMerged(region uint64) bool {
	return slices.ContainsFunc(in.tombstonesOf(region),
		func(t report.Tombstone) bool { return t.Merged })
}

// whyMergeLacksLog returns a reason if a replica that is being merged lacks log entries from
// MinIndex on. Every such replica reads them when it goes on with the merge, and TiKV panics
// without them: "failed to get merge entires".
func whyMergeLacksLog(g *RegionReplicas) string {
	for _, p := range g.Peers {
		if m := p.MergeState; p.State == raftstate.Merging && m != nil && m.MinIndex > 0 &&
			p.Truncated.Index >= m.MinIndex {
			return fmt.Sprintf("store %d has lost log entries that its merge reads", p.StoreID)
		}
	}
	return ""
}
