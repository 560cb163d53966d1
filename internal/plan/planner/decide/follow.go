package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// outcome is the state of a replica after the repair or TiKV has applied its log, up to the last
// entry that can be applied.
type outcome struct {
	Index, term uint64 // of the last entry that is in the result
	// lastOfflineIndex is the last entry that the repair has to apply itself. After the repair has
	// raised conf_ver, TiKV skips unapplied ingests, splits and merges, and deletes the files of
	// the ingests.
	lastOfflineIndex uint64
	changes          []regionChange // entries that change the region's descriptor
	whyStopped       string         // why the rest of the log cannot be applied; "": all of it can
}

// regionChange is a log entry that changes the descriptor of its region.
type regionChange struct {
	index uint64
	admin *raftstate.Admin // nil: raft left a joint state by itself
	// after and state are the descriptor and the state of the peer after the entry.
	after    raftstate.Region
	state    raftstate.PeerState
	children []raftstate.Region // that a split creates
}

// span returns the range of a region after its log is applied.
func (o outcome) span(p *report.PeerReport) (start, end raftstate.Key) {
	r, _ := o.region(p, o.Index)
	return r.StartKey, r.EndKey
}

// region returns the descriptor and the state of a replica after the log entry at index.
func (o outcome) region(p *report.PeerReport, index uint64) (*raftstate.Region,
	raftstate.PeerState) {
	for i := len(o.changes) - 1; i >= 0; i-- {
		if change := &o.changes[i]; change.index <= index {
			return &change.after, change.state
		}
	}
	return p.Region, p.State
}

// follow predicts what the unapplied entries of a replica will do. It walks their summaries in the
// report, and finds how far the log can be applied, how the descriptor changes, and which entries
// the repair cannot leave to TiKV.
//
// For example, the applied index is 10. Entries 11 and 13 are writes, 12 is a split, and 14 cannot
// be read. The outcome has index 13, lastOfflineIndex 12, and the split as its only change.
func (rs *replicaSet) follow(p *report.PeerReport) outcome {
	o := outcome{}
	o.Index, o.term = p.LogEnd()
	// TiKV will replace the data by a complete snapshot, so the repair applies no entry.
	if p.HasSnapshot() {
		o.Index, o.term = p.CommittedEnd()
		return o
	}
	cur, state := p.Region, p.State
	// blocked is the first entry that TiKV can apply and this tool cannot. The result ends before
	// it only if a later entry has to be applied offline.
	blocked, blockedWhy := uint64(0), ""
	// halt ends the outcome before the entry at.
	halt := func(at uint64, why string) outcome {
		o.Index, o.whyStopped = at-1, why
		o.term, _ = p.TermAt(at - 1)
		o.changes = slices.DeleteFunc(o.changes, func(change regionChange) bool {
			return change.index >= at
		})
		return o
	}
	// Each g is one admin entry, or a run of similar entries. next is the index that must follow.
	next := p.Applied + 1
	for _, g := range p.EntriesAbove(p.Applied) {
		first := max(g.First, next)
		// The repair itself must apply ingests, splits and merges: TiKV would skip them after the
		// repair has raised conf_ver.
		mustApplyOffline := false
		switch {
		case first > next || g.Kind == report.GroupMissing:
			return halt(next, "the log entry cannot be read")
		case g.StopsTiKV:
			return halt(first, g.Blocked)
		case g.Blocked != "" || g.Kind == report.GroupOpaque:
			if blocked == 0 {
				blocked, blockedWhy = first, cmp.Or(g.Blocked, "its effect is not known")
			}
		case g.Kind == report.GroupWrite:
			mustApplyOffline = IngestsSST(g) && g.Epoch == cur.Epoch
		case g.Admin != nil && g.Admin.Type == raftstate.AdminVerifyHash:
			// The hash covers the region's record, which changes: TiKV would take the difference
			// for corruption and stop.
			mustApplyOffline = g.Admin.HashIndex > p.Applied
		case g.Changes(cur):
			// The admin entry takes effect. asApplied returns its command. If a split has more new
			// peer ids than this replica has peers, asApplied may drop the surplus ids.
			if why := rs.whyNotApplicable(p, g); why != "" {
				return halt(first, why)
			}
			change := regionChange{index: first, admin: g.Admin}
			change.after, change.state, change.children = cur.After(state, asApplied(p, cur, g))
			o.changes = append(o.changes, change)
			cur, state = &o.changes[len(o.changes)-1].after, change.state
			// Splits, merges and flashbacks check the version of the epoch, and also conf_ver.
			mustApplyOffline = g.Admin.Effect().Has(
				raftstate.ChangesRange | raftstate.SwitchesFlashback)
		}
		if mustApplyOffline && blocked != 0 {
			return halt(blocked, blockedWhy)
		}
		if mustApplyOffline {
			o.lastOfflineIndex = g.Last
		}
		next = g.Last + 1
	}
	if next <= p.Last {
		return halt(next, "the log entry cannot be read")
	}
	return o
}

// committedDescriptor returns the descriptor of p after the committed entries that it can apply.
func (rs *replicaSet) committedDescriptor(p *report.PeerReport) *raftstate.Region {
	region, _ := rs.follow(p).region(p, min(p.Commit, p.Last))
	return region
}

// whyNotApplicable returns why the repair cannot apply the admin entry g of p; "" if it can. Only a
// CommitMerge can fail here. It needs a usable replica of the source region on the same store, with
// all log entries up to the merge.
func (rs *replicaSet) whyNotApplicable(p *report.PeerReport, g report.LogGroup) string {
	if g.Admin == nil || g.Admin.Type != raftstate.AdminCommitMerge {
		return ""
	}
	if g.Admin.Source == nil {
		return "the merge names no source region"
	}
	id, epoch := g.Admin.Source.ID, g.Admin.Source.Epoch
	source := rs.survivorsOf(id)
	sourceReplica := source.PeerOn(p.StoreID)
	switch {
	case sourceReplica == nil || !rs.IsUsable(sourceReplica):
		return fmt.Sprintf("it merges in region %d, which has no usable copy on this store", id)
	case sourceReplica.LacksMerge(g.Admin):
		return fmt.Sprintf("it merges in region %d, whose log on this store ends at %d, before "+
			"the %d entries that the merge carries", id, sourceReplica.Last, g.Admin.SourceEntries)
	case rs.follow(sourceReplica).whyStopped != "" &&
		rs.follow(sourceReplica).Index < min(g.Admin.Commit, sourceReplica.Last):
		return fmt.Sprintf("it merges in region %d, whose log on this store cannot be read", id)
	case slices.ContainsFunc(source.Peers, func(o *report.PeerReport) bool {
		return o.Region.Epoch.Version > epoch.Version
	}):
		return fmt.Sprintf("it merges in region %d, which has rolled the merge back", id)
	}
	return ""
}

// entriesTo returns the instruction for a store to apply the log of p up to the index to; nil if p
// has applied that index already. For each CommitMerge among the entries, it calls merges with the
// id of the source region.
func (rs *replicaSet) entriesTo(p *report.PeerReport, to uint64,
	merges func(source uint64, m sourceMerge)) *replicastate.ApplyLog {
	if to <= p.Applied {
		return nil
	}
	a := &replicastate.ApplyLog{From: p.Applied, To: to}
	// The planner may have extended the log of p with entries from other stores. p itself has only
	// the entries up to r.after, so the plan must carry the later ones.
	if r := rs.borrowed[p]; r != nil && to > r.after {
		a.Rest, a.Holes = r.entries[:to-r.after], len(r.holes) > 0
	}
	a.Term, _ = p.TermAt(to)
	for _, change := range rs.follow(p).changes {
		if change.index > to {
			break
		}
		step := replicastate.RegionStep{Index: change.index, Region: change.after}
		if change.admin != nil {
			step.Type = change.admin.Type
			if change.admin.Type == raftstate.AdminCommitMerge {
				m := replicastate.MergeEntries{RegionID: p.RegionID, Index: change.index}
				if r := rs.borrowed[p]; r != nil && change.index > r.after {
					m.Entry = r.entries[change.index-r.after-1]
				}
				merges(change.admin.Source.ID, sourceMerge{m, change.admin.Commit})
			}
		}
		a.Steps = append(a.Steps, step)
	}
	return a
}

// sourceMerge is a merge that the plan applies on one store. commit is the last log entry of the
// source.
type sourceMerge struct {
	replicastate.MergeEntries
	commit uint64
}

func IngestsSST(entries report.LogGroup) bool {
	return entries.Write != nil && entries.Write.Ingests > 0
}
