package decide

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds unfinished merges on which TiKV would panic. The plan then finishes or ends such
// a merge itself.
//
// In a merge, the source region logs PrepareMerge, and the target logs CommitMerge. That command
// carries the last entries of the source, from MinIndex on. Each store needs its own replica of the
// source, with all earlier entries. For example, if the command carries 21 to 25, a source whose
// log ends at 18 is stuck. LacksMerge tests that.

// whyMergeIsStuck returns a reason if a store cannot finish a merge of the region g; otherwise "".
// That store has no replica of the source, or one whose log is too short.
func (dg *diagnosis) whyMergeIsStuck(g *group) string {
	latest := dg.Latest(g.peers)
	// First take g as the target. For each CommitMerge in any log, check the source on each store
	// that has yet to apply that entry.
	for _, holder := range g.peers {
		for _, e := range holder.Log {
			if e.Admin == nil || e.Admin.Type != raftstate.AdminCommitMerge ||
				e.Admin.Source == nil {
				continue
			}
			if own, _ := holder.Region.PeerOn(holder.StoreID); own.Role == raftstate.Learner &&
				e.First > holder.Commit {
				continue // a leader overwrites this entry
			}
			source := dg.replicas.group(e.Admin.Source.ID)
			for _, p := range g.peers {
				// If the log of a replica ends before the holder's log begins, the replica gets a
				// snapshot instead.
				end, _ := p.LogEnd()
				_, listed := latest.PeerOn(p.StoreID)
				if !listed || p.Applied >= e.First || end < holder.Truncated.Index {
					continue
				}
				if dg.lacksSource(p, source, e) {
					return fmt.Sprintf(
						"store %d cannot finish the merge of region %d at log entry %d", p.StoreID,
						e.Admin.Source.ID, e.First)
				}
			}
		}
	}
	// Then take g as the source. Its leader puts the entries from MinIndex on into the merge
	// command, so each replica needs all earlier ones. A replica that a split will create begins
	// without a log.
	for _, p := range g.peers {
		if p.Region.Epoch.Version+raftstate.EpochMargin <= latest.Epoch.Version {
			continue // a repair has ended its merge, and it gets a snapshot
		}
		first, peers := dg.carriedFrom(p)
		for _, q := range peers {
			var end uint64
			switch o := g.peerOn(q.StoreID); {
			case o == nil && dg.Store(q.StoreID) == nil:
				continue // the store has no report
			case o == nil:
				end = raftstate.InitLogIndex
			case o.HasSnapshot():
				end, _ = o.LogEnd()
			default:
				end = o.Last
			}
			if end+1 < first {
				return fmt.Sprintf("store %d lacks log entries that its merge counts on", q.StoreID)
			}
		}
	}
	return ""
}

// lacksSource tells whether the store of target lacks the source of a CommitMerge entry, or log
// entries of that source. source has the replicas of the source on all stores; nil: there are none.
func (dg *diagnosis) lacksSource(target *plan.PeerReport, source *group, merge plan.LogGroup) bool {
	store, sourceID := target.StoreID, merge.Admin.Source.ID
	if s := source.peerOn(store); s != nil {
		return s.LacksMerge(merge.Admin)
	}
	if source != nil {
		return true // only other stores have the source
	}
	if dg.pendingReplicas[sourceID][store] {
		// A split will create the source. Logs has the end of its log, if the store has one.
		logEnd := max(raftstate.InitLogIndex, dg.Store(store).Logs[sourceID])
		return logEnd+uint64(merge.Admin.SourceEntries) < merge.Admin.Commit
	}
	// A damaged store may have lost the record of the source. That does not matter if the entry is
	// for an older version of the target.
	return dg.Store(store).Damaged && merge.Epoch.Version >= target.Region.Epoch.Version
}

// carriedFrom returns the MinIndex of the merge that a replica has begun, or will begin by its log,
// and the peers that the region then has; 0: there is no merge.
func (dg *diagnosis) carriedFrom(p *plan.PeerReport) (first uint64, peers []raftstate.Peer) {
	if m := p.MergeState; p.State == raftstate.Merging && m != nil {
		first, peers = m.MinIndex, p.Region.Peers
	}
	for _, e := range p.EntriesAbove(p.Applied) {
		if e.Admin != nil && e.Admin.Type == raftstate.AdminPrepareMerge {
			r, _ := dg.replicas.follow(p).region(p, e.First)
			first, peers = e.Admin.MinIndex, r.Peers
		}
	}
	return first, peers
}

// whyMergeLacksLog returns a reason if a replica that is being merged lacks log entries from
// MinIndex on. Every such replica reads them when it goes on with the merge, and TiKV panics
// without them: "failed to get merge entires".
func whyMergeLacksLog(g *group) string {
	for _, p := range g.peers {
		if m := p.MergeState; p.State == raftstate.Merging && m != nil && m.MinIndex > 0 &&
			p.Truncated.Index >= m.MinIndex {
			return fmt.Sprintf("store %d has lost log entries that its merge reads", p.StoreID)
		}
	}
	return ""
}
