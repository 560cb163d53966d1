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

// mend replaces judge and act in a plan that may write one store. If the region of a damaged
// replica needs nothing from other stores, the replica gets the same action as in any plan.
// Otherwise it stays, unless the operator vouches for the other stores.
func (pl *planner) mend() {
	m := pl.opt.Mend
	vouched := m.Alone && m.Others == plan.OthersWhole
	if vouched || !m.Alone {
		pl.leaveMerges()
	}
	pl.judge()
	pl.touchUndecided()
	// Only a replica that cannot start shows that the newest files of the raft store are missing.
	endLost := slices.ContainsFunc(pl.in.Peers, func(p *plan.PeerReport) bool {
		return p.StoreID == m.Store && p.Live() && p.Stops() != ""
	})
	var undecided []*plan.PeerReport
	for i := range pl.groups {
		g := &pl.groups[i]
		switch p := g.peerOn(m.Store); {
		case p == nil:
		case pl.settled(p):
			pl.noteAlike(g)
			if pl.mustDelete(p) {
				pl.replace(g, p)
			}
		case vouched && shared(p) && (pl.newlyDamaged(p) || pl.leaving[p]):
			pl.tombstone(p, pl.whyDelete(p), *p.Region)
		case pl.mustDelete(p) && shared(p) && !pl.mayKeep(p):
			undecided = append(undecided, p)
		case pl.newlyDamaged(p):
			pl.keepDamaged(g, p, p.PastCut && !endLost)
		case !m.Alone && pl.forgetful[m.Store] && shared(p) && m.Sees(p.Region):
			undecided = append(undecided, p) // only the damage shows that entries are missing
		}
	}
	if len(undecided) > 0 {
		p := undecided[0]
		pl.problem(&problem.OtherReplicas{Store: m.Store, Regions: len(undecided),
			First: p.RegionID, Others: p.Region.OtherStores(m.Store), Keys: m.Records,
			Seen: !m.Alone})
	}
	if !vouched {
		pl.lostRecords()
	}
}

// shared tells whether the region of a replica has peers on other stores.
func shared(p *plan.PeerReport) bool { return len(p.Region.OtherStores(p.StoreID)) > 0 }

// settled tells whether regions that need no repair serve all keys of a replica, and do not rely on
// a damaged replica for that.
func (pl *planner) settled(p *plan.PeerReport) bool {
	return !slices.ContainsFunc(pl.winnersOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool { return x.claim == nil || x.g.touched || pl.usedElsewhere[x.p] })
}

// touchUndecided adds the regions to those that need a repair whose end nobody knows: a store has
// not sent its log entries, or a majority has forgotten some.
func (pl *planner) touchUndecided() {
	for id, q := range pl.ask {
		if plan.AskLog.Is(*q) {
			log, _ := plan.AskLog.Argument(*q) // complete has just made it
			pl.group(log.RegionID).touched = true
		}
		pl.optional[id] = true // a report file answers nothing
	}
	for i := range pl.groups {
		if g := &pl.groups[i]; len(g.peers) > 0 && plan.Quorum(pl.Latest(g.peers),
			func(q raftstate.Peer) bool { return pl.forgetful[q.StoreID] }) {
			g.touched = true
		}
	}
}

// newlyDamaged tells whether a replica has a fault besides the gaps that an earlier mend has kept.
func (pl *planner) newlyDamaged(p *plan.PeerReport) bool {
	why := pl.whyDelete(p)
	return why != "" && why != leavesMerge && !(p.Mended && why == p.Gaps)
}

// mayHaveForgotten tells whether a replica of the mended store may have lost a vote or entries, and
// the other replicas cannot show it.
func (pl *planner) mayHaveForgotten(p *plan.PeerReport) bool {
	m := pl.opt.Mend
	return m != nil && p.StoreID == m.Store && pl.Store(m.Store).LogCut &&
		(!shared(p) || !m.Sees(p.Region))
}

const leavesMerge = "it cannot finish a merge without a replica that is deleted"

// leaveMerges gives up all replicas of the mended store in a merge that has a damaged one. Stores
// that may be running finish the merge without them. If all stores are stopped, the merge is left
// to a plan for all stores.
func (pl *planner) leaveMerges() {
	m, damaged := pl.opt.Mend, map[int]bool{}
	for i := range pl.groups {
		if p := pl.groups[i].peerOn(m.Store); p != nil && pl.newlyDamaged(p) && !m.Sees(p.Region) {
			damaged[pl.teams.of(i)] = true
		}
	}
	pl.leaving = map[*plan.PeerReport]bool{}
	for i := range pl.groups {
		if p := pl.groups[i].peerOn(m.Store); p != nil && damaged[pl.teams.of(i)] {
			pl.leaving[p] = true
		}
	}
}

// mayKeep tells whether a damaged replica may stay in a region that needs a repair. If the other
// stores exist, that repair needs the raft log as it is: mend must not empty or renew it.
func (pl *planner) mayKeep(p *plan.PeerReport) bool {
	m := pl.opt.Mend
	if m.Alone {
		return m.Others == plan.OthersLost || !pl.newlyDamaged(p)
	}
	return p.Stops() == "" && !pl.forgetful[m.Store] && !pl.Store(m.Store).LogCut
}

// keepDamaged keeps a replica with all that it has, and names its losses. applied: the replica has
// applied all entries that its raft log has lost.
func (pl *planner) keepDamaged(g *group, p *plan.PeerReport, applied bool) {
	own, _ := p.Region.PeerOn(p.StoreID)
	kept := plan.KeptReplica{RegionID: g.id, PeerID: own.ID, Start: p.Region.StartKey,
		End: p.Region.EndKey}
	for _, d := range p.Damages() {
		pl.found = append(pl.found, loss.OfDamage(d))
	}
	end := p.Last
	if p.Stops() != "" && p.State != raftstate.Applying {
		end = pl.restart(g, p)
	}
	if p.Stops() == "" && !pl.Store(p.StoreID).LogCut {
		kept.GapKeys, kept.Damage, kept.Restored, kept.Doubt = p.GapKeys, p.Damage, p.Restored,
			p.Doubt
	} else if !applied || p.Gaps != "" {
		pl.found = append(pl.found, loss.Finding{Span: spanOf(p.Region), Missing: plan.Missing{
			Fate: plan.FatePossible, Cause: plan.LossRaftLog, Since: pl.completeUntil(p, end)}})
	}
	if shared(p) {
		pl.kept = append(pl.kept, kept)
	}
}

// completeUntil returns the time up to which a replica has all commits, if it keeps its log entries
// up to end; 0 if no time is proven.
func (pl *planner) completeUntil(p *plan.PeerReport, end uint64) mvcc.TS {
	a := pl.in.ActivityOf(p.RegionID, p.StoreID)
	if !p.Usable || p.Gaps != "" || pl.Store(p.StoreID).RawData ||
		slices.ContainsFunc(a.Tables, func(t plan.TableActivity) bool { return t.Importing }) {
		return 0
	}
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

// restart lets a replica start with an empty raft log. It first applies the committed entries that
// it can read, up to the first one that changes the descriptor. It returns the last one.
func (pl *planner) restart(g *group, p *plan.PeerReport) uint64 {
	o := pl.follow(p)
	to := min(o.index, reachOf(p, p.Applied))
	if committed, _ := p.CommittedEnd(); shared(p) {
		to = min(to, committed)
	}
	if len(o.steps) > 0 {
		to = min(to, o.steps[0].index-1)
	}
	to = max(to, p.Applied)
	pl.emptyLog(g, p, to)
	return to
}

// lostRecords refuses to forget replicas without a region record, unless other stores serve them.
// TiKV deletes the rows that are in no region.
func (pl *planner) lostRecords() {
	m, s := pl.opt.Mend, pl.Store(pl.opt.Mend.Store)
	lost := slices.DeleteFunc(slices.Clone(s.LostRecords), func(id uint64) bool {
		g := pl.group(id)
		return g != nil && g.best != nil && pl.settled(g.best)
	})
	if len(lost) > 0 {
		pl.problem(&problem.LostRegions{Store: m.Store, Dir: s.DataDir, Regions: len(lost),
			First: lost[0], Cluster: m.ClusterID})
	}
}

// concernsMend tells whether a problem speaks against a plan for one store. That store adds its
// own problems. Those of the other stores, and of PD, wait for a plan for all stores.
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

// finishMend cuts a plan down to the store that it may write.
func (pl *planner) finishMend(p *plan.Plan) {
	m := pl.opt.Mend
	p.Stores, p.Alone = []plan.StorePlan{*p.Store(m.Store)}, true
	p.Mend = &plan.Mended{Mend: *m, Kept: pl.kept, Forgets: len(pl.Store(m.Store).LostRecords) > 0}
	p.Losses = pl.Catalog().Of(pl.found)
	data := pl.Data()
	for _, f := range pl.found {
		data.Add(f.Start, f.End)
	}
	p.Summary.Data = data.String()
	for replica := range pl.destroyed {
		if m.Alone {
			p.Mend.Unseen = append(p.Mend.Unseen, replica.Region.OtherStores(m.Store)...)
		}
	}
	p.Mend.Unseen = slices.Compact(slices.Sorted(slices.Values(p.Mend.Unseen)))
}
