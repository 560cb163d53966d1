package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// If mend cannot rely on other stores, it may keep a damaged replica. This file makes such a
// replica able to start, and states which writes it may lack.

// keepDamaged keeps the damaged replica p, and adds its losses to the loss statement. If the region
// has other replicas, it also lists p in the plan, so that later reports still name its gaps.
// logEndMayBeLost is true if the newest files of the raft store may be missing.
func (cp *changePlanner) keepDamaged(g *RegionReplicas, p *report.PeerReport,
	logEndMayBeLost bool) {
	for _, d := range p.Damages() {
		cp.notes.Losses = append(cp.notes.Losses, lossranges.OfDamage(d))
	}
	lastKept := p.Last
	if stopsTiKV(p) && p.State != raftstate.Applying {
		lastKept = cp.restartWithEmptyLog(g, p)
	}
	if cp.mayLackLastWrites(p, logEndMayBeLost) {
		missing := plan.MissingWrites{Fate: plan.FatePossible, Cause: replicastate.LossRaftLog,
			Since: cp.provenUntil(p, lastKept)}
		cp.notes.Losses = append(cp.notes.Losses,
			lossranges.Finding{Span: spanOf(p.Region), MissingWrites: missing})
	}
	if HasOtherPeers(p) {
		cp.changes.keptDamaged = append(cp.changes.keptDamaged, cp.describeKeptDamaged(g, p))
	}
}

// mayLackLastWrites tells whether damage of the raft log may have cost p writes, at any of its
// keys. The damage costs nothing if p has no gaps, and had applied all lost entries.
func (in *Input) mayLackLastWrites(p *report.PeerReport, logEndMayBeLost bool) bool {
	if in.hasIntactLog(p) {
		return false
	}
	// PastCut means that the damage of the raft store is older than the unapplied entries.
	lostOnlyApplied := p.PastCut && !logEndMayBeLost
	return !lostOnlyApplied || p.Gaps != ""
}

// hasIntactLog tells whether TiKV can run p, and its store has found no damage that may have cut
// off the ends of its raft logs.
func (in *Input) hasIntactLog(p *report.PeerReport) bool {
	return !stopsTiKV(p) && !in.Store(p.StoreID).LogCut
}

// describeKeptDamaged returns the record of p for later reports. It names the known gaps only if
// the raft log is intact: only then does p lack nothing else.
func (in *Input) describeKeptDamaged(g *RegionReplicas,
	p *report.PeerReport) replicastate.KeptReplica {
	peer, _ := p.Region.PeerOn(p.StoreID)
	kept := replicastate.KeptReplica{RegionID: g.id, PeerID: peer.ID,
		Start: p.Region.StartKey, End: p.Region.EndKey}
	if in.hasIntactLog(p) {
		kept.GapKeys, kept.Damage = p.GapKeys, p.Damage
		kept.Restored, kept.Doubt = p.Restored, p.Doubt
	}
	return kept
}

// restartWithEmptyLog plans that p applies as many entries as is safe, and then starts with an
// empty raft log. It returns the new applied index.
//
// It stops before an entry that cannot be applied, or that changes the descriptor: mend changes no
// descriptor. If the region has other peers, it applies only committed entries, because a leader
// may replace the others.
func (cp *changePlanner) restartWithEmptyLog(g *RegionReplicas, p *report.PeerReport) uint64 {
	// follow simulates the unapplied entries: index is the last one that can be applied, and
	// changes are those that change the region. replayableEnd also stops before an ingest.
	replayed := cp.replicas.follow(p)
	to := min(replayed.Index, replayableEnd(p, p.Applied))
	if HasOtherPeers(p) {
		committed, _ := p.CommittedEnd()
		to = min(to, committed)
	}
	if len(replayed.changes) > 0 {
		to = min(to, replayed.changes[0].index-1)
	}
	to = max(to, p.Applied)
	cp.emptyLog(g, p, to)
	return to
}

// provenUntil returns the time up to which a replica has all commits, if it keeps its log entries
// up to end; 0 if no time is proven.
//
// It starts from the replica's mark: the newest timestamp in its records and committed entries. A
// commit record can arrive some seconds after its commit_ts, so recoverypoint.Decided subtracts a
// margin.
func (cp *changePlanner) provenUntil(p *report.PeerReport, end uint64) mvcc.TS {
	activity := cp.Reports.ActivityOf(p.RegionID, p.StoreID)
	// The mark proves nothing about gaps, about raw data, or about imported rows, which can have
	// timestamps of any age.
	if !p.Usable || p.Gaps != "" || cp.Store(p.StoreID).RawData ||
		slices.ContainsFunc(activity.Tables,
			func(t report.TableActivity) bool { return t.Importing }) {
		return 0
	}
	// The plan drops the entries above end, but the mark may come from them. So lower it to their
	// oldest timestamp. hole is set after an entry that is missing, or whose effect is unknown.
	hole := false
	for _, g := range p.EntriesAbove(end) {
		switch {
		case g.Write == nil:
			hole = hole || g.Kind == report.GroupMissing || g.Kind == report.GroupOpaque
		case hole || g.Write.Ingests > 0: // the mark can be of an entry after the hole
			return 0
		default:
			activity.Mark = min(activity.Mark, g.Write.MinTS())
		}
	}
	return recoverypoint.Decided(activity.Mark)
}
