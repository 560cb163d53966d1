package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// planMend plans the actions of mend, which writes only one store. A damaged replica of that store
// has one of three fates:
//   - Raft replaces it, if other stores can serve its keys. Either their reports show that, or the
//     operator vouches for them with --other-replicas=whole.
//   - It stays with its damage, if it is the only replica, or if mayKeep allows that: for example,
//     because the operator has declared the other replicas lost.
//   - Otherwise it is undecided, and the plan gets the problem OtherReplicas.
func planMend(replicas *replicaSet, keys *keyMap, health *diagnosis,
	n *notes) (*changes, *effects) {
	cp := newChangePlanner(replicas, keys, health, nil, n)
	m, vouched := cp.opt.Mend, isVouched(cp.opt.Mend)
	// endLost is true if the newest files of the raft store may be missing. The only sign of that
	// is a replica that TiKV cannot run: Stops then gives a reason.
	endLost := slices.ContainsFunc(cp.reports.Peers, func(p *plan.PeerReport) bool {
		return p.StoreID == m.Store && p.Live() && p.Stops() != ""
	})
	var undecided []*plan.PeerReport
	for i := range replicas.groups {
		g := &replicas.groups[i]
		switch p := g.peerOn(m.Store); {
		case p == nil:
		case health.isServedWithoutRepair(p):
			// Healthy regions serve its keys, so raft can replace the replica if necessary. If all
			// replicas have gaps and the same rows, none can repair another. keepEquallyDamaged
			// then keeps them all, and records the loss.
			cp.keepEquallyDamaged(g)
			if health.mustDelete(p) {
				cp.replace(g, p)
			}
		case vouched && hasOtherPeers(p) &&
			(health.hasUnmendedDamage(p) || health.inDamagedMerge[p]):
			// The operator says that the other stores are intact, so delete the replica. Either it
			// is damaged itself, or it takes part in a merge with a damaged replica.
			cp.destroyPeer(p, health.whyDelete(p), *p.Region)
		case health.mustDelete(p) && hasOtherPeers(p) && !health.mayKeep(p):
			// Neither deleting nor keeping the replica is known to be safe.
			undecided = append(undecided, p)
		case health.hasUnmendedDamage(p):
			// PastCut means that the damage of the raft store is older than the unapplied entries.
			lostOnlyApplied := p.PastCut && !endLost
			cp.keepDamaged(g, p, lostOnlyApplied)
		case !m.Alone && cp.storeLostEntries[m.Store] && hasOtherPeers(p) && m.Sees(p.Region):
			// The replica looks intact, but its store has lost raft log entries. All
			// other voters are given and stopped (Sees), so a plan for all stores can decide.
			undecided = append(undecided, p)
		}
	}
	if len(undecided) > 0 {
		p := undecided[0]
		cp.notes.addProblem(&problem.OtherReplicas{Store: m.Store, Regions: len(undecided),
			First: p.RegionID, Others: p.Region.OtherStores(m.Store), Keys: m.Records,
			Seen: !m.Alone})
	}
	if !vouched {
		cp.reportLostRecords()
	}
	return cp.changes, cp.effects
}

// hasOtherPeers tells whether the region of a replica has peers on other stores.
func hasOtherPeers(p *plan.PeerReport) bool { return len(p.Region.OtherStores(p.StoreID)) > 0 }

// keepDamaged keeps the damaged replica p, and adds its losses to the loss statement. If the region
// has other replicas, it also lists p in the plan, so that later reports still name its gaps.
//
// lostOnlyApplied is true if p had applied all entries that its raft log has lost. The damage of
// the log then costs no write.
func (cp *changePlanner) keepDamaged(g *group, p *plan.PeerReport, lostOnlyApplied bool) {
	own, _ := p.Region.PeerOn(p.StoreID)
	kept := plan.KeptReplica{RegionID: g.id, PeerID: own.ID, Start: p.Region.StartKey,
		End: p.Region.EndKey}
	for _, d := range p.Damages() {
		cp.notes.losses = append(cp.notes.losses, loss.OfDamage(d))
	}
	// end is the last entry that the replica keeps. A replica that stops TiKV gets an empty log.
	end := p.Last
	if p.Stops() != "" && p.State != raftstate.Applying {
		end = cp.restartWithEmptyLog(g, p)
	}
	// If the raft log is intact, the replica lacks only its known gaps, so record these. Otherwise
	// any key of the region may lack the last writes, and the entire range is a possible loss.
	// LogCut means that each raft log of the store may have lost its end.
	if p.Stops() == "" && !cp.Store(p.StoreID).LogCut {
		kept.GapKeys, kept.Damage, kept.Restored, kept.Doubt = p.GapKeys, p.Damage, p.Restored,
			p.Doubt
	} else if !lostOnlyApplied || p.Gaps != "" {
		cp.notes.losses = append(cp.notes.losses,
			loss.Finding{Span: spanOf(p.Region), Missing: plan.Missing{
				Fate: plan.FatePossible, Cause: plan.LossRaftLog, Since: cp.provenUntil(p, end)}})
	}
	if hasOtherPeers(p) {
		cp.changes.keptDamaged = append(cp.changes.keptDamaged, kept)
	}
}

// provenUntil returns the time up to which a replica has all commits, if it keeps its log entries
// up to end; 0 if no time is proven.
//
// It starts from the replica's mark: the newest timestamp in its records and committed entries. A
// commit record can arrive some seconds after its commit_ts, so consistent.Decided subtracts a
// margin.
func (cp *changePlanner) provenUntil(p *plan.PeerReport, end uint64) mvcc.TS {
	a := cp.reports.ActivityOf(p.RegionID, p.StoreID)
	// The mark proves nothing about gaps, about raw data, or about imported rows, which can have
	// timestamps of any age.
	if !p.Usable || p.Gaps != "" || cp.Store(p.StoreID).RawData ||
		slices.ContainsFunc(a.Tables, func(t plan.TableActivity) bool { return t.Importing }) {
		return 0
	}
	// The plan drops the entries above end, but the mark may come from them. So lower it to their
	// oldest timestamp. hole is set after an entry that is missing, or whose effect is unknown.
	hole := false
	for _, g := range p.EntriesAbove(end) {
		switch {
		case g.Write == nil:
			hole = hole || g.Kind == plan.GroupMissing || g.Kind == plan.GroupOpaque
		case hole || g.Write.Ingests > 0: // the mark can be of an entry after the hole
			return 0
		default:
			a.Mark = min(a.Mark, g.Write.MinTS())
		}
	}
	return consistent.Decided(a.Mark)
}

// restartWithEmptyLog plans that p applies as many entries as is safe, and then starts with an
// empty raft log. It returns the new applied index.
//
// It stops before an entry that cannot be applied, or that changes the descriptor: mend changes no
// descriptor. If the region has other peers, it applies only committed entries, because a leader
// may replace the others.
func (cp *changePlanner) restartWithEmptyLog(g *group, p *plan.PeerReport) uint64 {
	// follow simulates the unapplied entries: index is the last one that can be applied, and
	// changes are those that change the region. replayableEnd also stops before an ingest.
	replayed := cp.replicas.follow(p)
	to := min(replayed.index, replayableEnd(p, p.Applied))
	if hasOtherPeers(p) {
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

// reportLostRecords adds a problem if replicas have lost their region record, unless other stores
// serve their keys. TiKV would delete their rows, because they are in no region.
func (cp *changePlanner) reportLostRecords() {
	m, s := cp.opt.Mend, cp.Store(cp.opt.Mend.Store)
	lost := slices.DeleteFunc(slices.Clone(s.LostRecords), func(id uint64) bool {
		g := cp.replicas.group(id)
		return g != nil && g.best != nil && cp.health.isServedWithoutRepair(g.best)
	})
	if len(lost) > 0 {
		cp.notes.addProblem(&problem.LostRegions{Store: m.Store, Dir: s.DataDir, Regions: len(lost),
			First: lost[0], Cluster: m.ClusterID})
	}
}

// concernsMend tells whether a problem that the planner has found belongs in the plan of a mend.
// The mended store adds its own problems separately. Problems of other stores and of PD are left to
// a later plan for all stores.
func concernsMend(m *plan.Mend, p problem.Problem) bool {
	switch p := p.(type) {
	case *problem.LostIdentity, *problem.OtherReplicas, *problem.LostRegions, *problem.RefusedCopy:
		return true
	case *problem.OddReplica:
		return slices.Contains(p.Odd, m.Store)
	case *problem.NoMajority:
		return slices.Contains(p.Stores, m.Store)
	}
	return false
}
