package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// judge decides which regions the plan changes.
//
// A region needs no change if three things are true. A majority of its replicas survived. Every
// majority that can elect a leader has all entries that any survivor has applied. No newer region
// has any of its keys. TiKV can finish a merge only if both regions are as their logs expect them.
// So the plan changes all regions of a merge, or none.
func (pl *planner) judge() {
	pl.findPendingReplicas()
	for i := range pl.pieces {
		if x := &pl.pieces[i]; x.claim != nil {
			x.g.won++
			if x.p != x.g.best {
				pl.usedElsewhere[x.p] = !x.child || leftover(x.g, x.p) ||
					!plan.Quorum(x.region, pl.willExist(x.region))
			} else if !x.child && x.g.keeps == nil {
				x.g.keeps = x
			}
		}
	}
	const merging, lives, touched = 1, 2, 4
	teams := make([]byte, len(pl.groups))
	for i := range pl.groups {
		if team := pl.teams.of(i); team != i {
			teams[team] |= merging
		}
	}
	// If the plan changes a region, TiKV does not apply the splits in its log. The replicas that
	// such a split would have created are then missing in another region. So repeat until no more
	// regions change.
	for again, first := true, true; again; first = false {
		pl.findPendingReplicas()
		pl.eachGroup(func(g *group) {
			if len(g.peers) == 0 || !first && (g.touched || !g.awaitsSplit) || pl.Shared(g.peers) {
				return
			}
			g.awaitsSplit = len(pl.pendingReplicas[g.id]) > 0
			// The source of a merge still elects leaders until the merge is done.
			if g.cause, g.obsolete = "", g.won == 0 && pl.takenOver(g); g.obsolete {
				g.cause = plan.CauseSuperseded
				g.whyUnhealthy = cmp.Or(pl.staleLeader(g), mergeWithoutLog(g), rivalry(g),
					pl.secondGroup(g))
			} else {
				g.whyUnhealthy = pl.findWhyUnhealthy(g)
			}
		})
		for i := range pl.groups {
			g, team := &pl.groups[i], pl.teams.of(i)
			if len(g.peers) == 0 {
				continue
			}
			if pl.Shared(g.peers) {
				teams[team] |= lives
				continue
			}
			if !g.obsolete {
				teams[team] |= lives
			}
			// The merge may need a peer that the plan has to delete.
			if pl.winners[g.id] != 0 || g.whyUnhealthy != "" || g.commits ||
				pl.rewind() && !pl.equal(g) ||
				teams[team]&merging != 0 && slices.ContainsFunc(g.peers,
					func(p *plan.PeerReport) bool { return pl.mustDelete(p) && !pl.leaving[p] }) {
				teams[team] |= touched
			}
		}
		again = false
		for i := range pl.groups {
			g, t := &pl.groups[i], teams[pl.teams.of(i)]
			if !g.touched && (t&touched != 0 || t&lives == 0) {
				g.touched, again = true, true
			}
		}
	}
}

// findPendingReplicas finds the replicas that TiKV will create when it applies splits from the
// logs.
func (pl *planner) findPendingReplicas() {
	pl.pendingReplicas = map[uint64]map[uint64]bool{}
	for _, p := range pl.splits {
		if pl.group(p.RegionID).touched || pl.mustDelete(p) {
			continue
		}
		for _, e := range p.EntriesAbove(p.Applied) {
			if e.Admin == nil {
				continue
			}
			for _, s := range e.Admin.Splits {
				if slices.ContainsFunc(pl.tombs(s.NewRegionID), func(t plan.Tombstone) bool {
					return t.StoreID == p.StoreID
				}) {
					continue // a split creates no replica where a tombstone exists
				}
				if pl.pendingReplicas[s.NewRegionID] == nil {
					pl.pendingReplicas[s.NewRegionID] = map[uint64]bool{}
				}
				pl.pendingReplicas[s.NewRegionID][p.StoreID] = true
			}
		}
	}
}

// willExist returns a function that tells whether TiKV will create a replica of r by itself: from a
// split, or for a message of the leader.
func (pl *planner) willExist(r *raftstate.Region) func(raftstate.Peer) bool {
	return func(q raftstate.Peer) bool {
		return pl.pendingReplicas[r.ID][q.StoreID] || pl.canBeCreated(r.ID, q, r.Epoch)
	}
}

// mustDelete tells whether the plan has to delete a peer in any case, even if its region needs no
// change.
func (pl *planner) mustDelete(p *plan.PeerReport) bool { return pl.whyDelete(p) != "" }

// whyDelete returns the reason for mustDelete; "" if the plan can keep the peer.
func (pl *planner) whyDelete(p *plan.PeerReport) string {
	why := cmp.Or(pl.refused[plan.RegionStore{Region: p.RegionID, Store: p.StoreID}], p.Stops())
	switch {
	case why != "":
		return why
	case p.Snapshot != nil && !p.Snapshot.Complete:
		return "it cannot finish its snapshot: " + p.Snapshot.Reason
	case pl.usedElsewhere[p]:
		return "its data are used for keys that no other replica has"
	case p.Overlaps != 0:
		return fmt.Sprintf("it overlaps region %d, which is newer", p.Overlaps)
	case pl.mayHaveForgotten(p):
		return "its raft state may be older than its last vote"
	case pl.leaving[p]:
		return cmp.Or(p.Gaps, leavesMerge)
	case pl.alike[p.RegionID] != nil:
		return ""
	}
	return p.Gaps
}

// takenOver tells whether newer regions have all keys of a region, and no log can undo that.
func (pl *planner) takenOver(g *group) bool {
	r := pl.Latest(g.peers)
	for _, x := range pl.winnersOf(r.StartKey, r.EndKey) {
		if x.claim == nil {
			return false
		}
		if x.child {
			continue
		}
		now, _ := x.g.outcome.region(x.p, x.g.known)
		if !plan.Covers(now.StartKey, now.EndKey, x.start, x.end) {
			return false // a merge that is not known to be committed
		}
	}
	return true
}

// votes tells whether a peer takes part in elections after TiKV has started. A peer without data
// may do so.
func (pl *planner) votes(p *plan.PeerReport) bool {
	own, ok := p.Region.PeerOn(p.StoreID)
	if !ok || pl.mustDelete(p) || pl.Abandoned(p.StoreID) &&
		!slices.Contains(pl.Current(pl.group(p.RegionID).peers), p) {
		return false
	}
	return p.HasSnapshot() || p.State == raftstate.Unavailable || p.State != raftstate.Applying &&
		(p.Usable || own.IsWitness)
}

// knowsRemoval tells whether the committed log entries of a peer remove the peer itself.
func (pl *planner) knowsRemoval(p *plan.PeerReport) bool {
	r, _ := pl.follow(p).region(p, min(p.Commit, p.Last))
	_, listed := r.PeerOn(p.StoreID)
	return !listed
}

// findWhyUnhealthy returns why TiKV would not serve a region, or would lose writes of it. It
// returns "" if the region needs no repair.
func (pl *planner) findWhyUnhealthy(g *group) string {
	if g.best == nil {
		return g.because(plan.CauseNoQuorum, "no survivor has usable data")
	}
	if slices.ContainsFunc(g.peers, func(p *plan.PeerReport) bool { return pl.rests[p] != nil }) {
		return g.because(plan.CauseLogs,
			"its whole copies lack committed log entries that other stores have")
	}
	if g.covered {
		return g.because(plan.CauseRecreated,
			"it began empty, and older replicas get keys of it back")
	}
	for _, x := range pl.winnersOf(g.outcome.span(g.best)) {
		if x.claim != nil && pl.teams.of(int(x.g.at)) != pl.teams.of(int(g.at)) {
			return g.because(plan.CauseSuperseded,
				fmt.Sprintf("region %d is newer and has keys of it", x.g.id))
		}
	}
	if why := cmp.Or(rivalry(g), pl.otherHistory(g)); why != "" {
		return g.because(plan.CauseRivals, why)
	}
	if pl.agree(g) {
		return ""
	}
	alive := func(q raftstate.Peer) bool { return pl.alive(g, q) }
	now := pl.Latest(g.peers)
	if r, _ := g.outcome.region(g.best, min(g.best.Commit, g.best.Last)); plan.CompareEpoch(r.Epoch,
		now.Epoch) > 0 {
		// A committed conf change counts even if it is not applied. But the plan deletes no voter
		// that the applied configuration needs.
		if why := plan.Lacks(now, alive); why != "" && slices.ContainsFunc(g.peers, pl.mustDelete) {
			return why
		}
		now = r
	}
	if why := plan.Lacks(now, alive); why != "" {
		return g.because(plan.CauseNoQuorum, why)
	}
	for _, x := range pl.winnersOf(g.best.Region.StartKey, g.best.Region.EndKey) {
		if x.claim != nil && x.child && x.p == g.best {
			// The plan retires such a region. With its tombstones, the split would create nothing.
			child := pl.group(x.region.ID)
			if child != nil && len(child.peers) > 0 && child.won == 0 {
				return g.because(plan.CauseNeighbour, fmt.Sprintf(
					"region %d, which it splits off, has no usable replica", x.region.ID))
			}
			if why := plan.Lacks(x.region, pl.willExist(x.region)); why != "" {
				return g.because(plan.CauseNeighbour, fmt.Sprintf(
					"region %d, which it splits off, would have no leader: %s", x.region.ID, why))
			}
		}
	}
	// Raft may have to commit the unapplied conf changes: each configuration needs a majority.
	for _, s := range g.outcome.steps {
		if why := plan.Lacks(&s.after, alive); why != "" {
			return g.because(plan.CauseNoQuorum,
				fmt.Sprintf("%s once log entry %d is applied", why, s.index))
		}
	}
	return cmp.Or(g.because(plan.CauseUnfinished, pl.halfRepaired(g)),
		g.because(plan.CauseLogs, pl.staleLeader(g)), g.because(plan.CauseNoLeader, pl.noLeader(g)),
		g.because(plan.CauseNeighbour, cmp.Or(mergeWithoutLog(g), pl.stuckMerge(g))),
		g.because(plan.CauseOldReplica, pl.removedFrom(g.id, now, g.peers)))
}

// agree tells whether a majority of a region survived, and all survivors are equal. They have the
// same descriptor, and their logs hold only writes and end with the same entry. Then each of them
// can be the leader.
func (pl *planner) agree(g *group) bool {
	first := g.peers[0]
	for i, p := range g.peers {
		if p.Region != first.Region || p.Last != first.Last || p.LastTerm != first.LastTerm ||
			pl.Abandoned(p.StoreID) || pl.mustDelete(p) {
			return false
		}
		if i > 0 && p.PeerRecords == g.peers[i-1].PeerRecords {
			continue
		}
		if term, ok := p.TermAt(g.known); !p.Plain() || !ok || term != g.knownTerm {
			return false
		}
	}
	inPD, _ := pl.PDRegion(g.id)
	return len(pl.tombs(g.id)) == 0 && inPD.Epoch.ConfVer <= first.Region.Epoch.ConfVer &&
		plan.Quorum(first.Region, func(q raftstate.Peer) bool { return g.peerOn(q.StoreID) != nil })
}

// halfRepaired returns a reason if an earlier repair has changed only some of the replicas. In that
// case, one replica has a newer configuration than another one in its peer list, and the log
// entries between them do not explain the difference.
func (pl *planner) halfRepaired(g *group) string {
	const most = 8 // replicas that one log entry changes
	for _, a := range pl.Current(g.peers) {
		for _, b := range g.peers {
			own, _ := b.Region.PeerOn(b.StoreID)
			if q, listed := a.Region.PeerOn(b.StoreID); !listed || q.ID != own.ID ||
				a.Region.Epoch.ConfVer <= b.Region.Epoch.ConfVer {
				continue
			}
			// entries that are truncated: each may be a conf change
			changes := max(a.Truncated.Index, b.Applied) - b.Applied
			for _, e := range a.EntriesAbove(b.Applied) {
				if e.First <= a.Applied && (e.Admin != nil || e.Kind == plan.GroupMissing) {
					changes += most
				}
			}
			ahead := a.Region.Epoch.ConfVer - b.Region.Epoch.ConfVer
			if ahead > max(changes, raftstate.EpochMargin/2) {
				return fmt.Sprintf("an earlier repair has changed store %d, and not yet store %d",
					a.StoreID, b.StoreID)
			}
		}
	}
	now := pl.Latest(g.peers)
	for _, t := range pl.tombs(g.id) {
		if t.Epoch.ConfVer > now.Epoch.ConfVer+raftstate.EpochMargin/2 {
			return fmt.Sprintf("an earlier repair has deleted its replica on store %d, and was "+
				"not finished", t.StoreID)
		}
	}
	return ""
}

// leftover tells whether an interrupted earlier repair should have deleted a replica. The function
// unlisted explains which replicas a repair deletes.
func leftover(g *group, p *plan.PeerReport) bool {
	now := cluster.Newest(g.peers).Region
	own, _ := p.Region.PeerOn(p.StoreID)
	q, listed := now.PeerOn(p.StoreID)
	return (!listed || q.ID != own.ID) && p.SplitsOrMerges() && p.Region.Epoch.ConfVer+
		raftstate.EpochMargin <= now.Epoch.ConfVer
}

// alive tells whether a replica that a region names takes part in elections. An empty replica,
// which TiKV creates when a candidate asks for its vote, does not count beside one that the plan
// deletes: too few replicas would carry the region.
func (pl *planner) alive(g *group, q raftstate.Peer) bool {
	p := g.peerOn(q.StoreID)
	if p == nil && slices.ContainsFunc(g.peers, pl.mustDelete) {
		return pl.pendingReplicas[g.id][q.StoreID]
	}
	if p == nil {
		return pl.willExist(pl.Latest(g.peers))(q)
	}
	own, _ := p.Region.PeerOn(p.StoreID)
	return own.ID == q.ID && pl.votes(p) && !pl.knowsRemoval(p)
}

// staleLeader returns a reason if a majority can elect a leader that lacks committed entries of
// another replica. This happens if disks lost synced writes, or if the stores are replicas from
// different times. Such a leader would overwrite the last good replica.
func (pl *planner) staleLeader(g *group) string {
	var who []uint64
	var from raftstate.Epoch
	// Without raft records, a replica starts like a new one. No plan relies on its vote, but it
	// gives that to any candidate.
	mayVote := func(q raftstate.Peer) bool {
		p := g.peerOn(q.StoreID)
		return pl.alive(g, q) || p.NoRaft && p.NoApply && !pl.mustDelete(p)
	}
	behind := func(q raftstate.Peer) bool {
		p := g.peerOn(q.StoreID)
		if p == nil {
			// An unapplied split, or a message from another replica, can create an empty replica
			// there. An empty replica votes for every candidate.
			return pl.canBeCreated(g.id, q, from) && g.known > raftstate.InitLogIndex
		}
		if !mayVote(q) {
			return false
		}
		term, ok := p.TermAt(g.known)
		return p.Last < g.known || ok && g.knownTerm != 0 && term != g.knownTerm
	}
	now := pl.Latest(g.peers)
	from = now.Epoch
	if plan.Quorum(now, func(q raftstate.Peer) bool {
		return g.peerOn(q.StoreID) == nil && behind(q)
	}) {
		return fmt.Sprintf("its other replicas are empty, and store %d has applied log entry %d",
			cluster.Newest(g.peers).StoreID, g.known)
	}
	// Each replica counts votes by its own peer list. Replicas with longer logs do not vote for it.
	if slices.ContainsFunc(g.peers, func(p *plan.PeerReport) bool {
		r, _ := pl.follow(p).region(p, min(p.Commit, p.Last))
		own, _ := r.PeerOn(p.StoreID)
		from = p.Region.Epoch
		if own.Role == raftstate.Learner || !behind(own) {
			return false
		}
		who = nil
		return plan.Quorum(r, func(q raftstate.Peer) bool {
			o := g.peerOn(q.StoreID)
			if o == nil && !behind(q) || o != nil && (!mayVote(q) || !o.ListensTo(p) ||
				compareLogs(o, p) > 0) {
				return false
			}
			who = append(who, q.StoreID)
			return true
		})
	}) {
		slices.Sort(who)
		return fmt.Sprintf("%s can elect a leader without log entry %d, which another store has",
			text.Stores(slices.Compact(who)), g.known)
	}
	return ""
}

// canBeCreated tells whether a message from a replica with the epoch from would create the replica
// q on a store that has none. A tombstone prevents this if its epoch is newer, or if it is the
// tombstone of q or of a newer peer.
func (pl *planner) canBeCreated(region uint64, q raftstate.Peer, from raftstate.Epoch) bool {
	return pl.Store(q.StoreID) != nil && pl.group(region).peerOn(q.StoreID) == nil &&
		!slices.ContainsFunc(pl.tombs(region), func(t plan.Tombstone) bool {
			return t.StoreID == q.StoreID && (t.Merged || t.Own >= q.ID ||
				t.Epoch.ConfVer > from.ConfVer ||
				t.Epoch.Version > from.Version)
		})
}

// noLeader returns a reason if no replica with data can win an election. A candidate needs a
// majority of its own configuration, with logs that are not longer than its log.
func (pl *planner) noLeader(g *group) string {
	if len(pl.pendingReplicas[g.id]) > 0 {
		return "" // unapplied splits will create more replicas
	}
	for _, p := range g.peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		if own.Role == raftstate.Learner || !pl.usable(p) || !pl.votes(p) || pl.knowsRemoval(p) {
			continue
		}
		r, _ := pl.follow(p).region(p, min(p.Commit, p.Last))
		if plan.Quorum(r, func(q raftstate.Peer) bool {
			o := g.peerOn(q.StoreID)
			return pl.alive(g, q) && (o == nil || o.ListensTo(p) && compareEnd(o, p) <= 0)
		}) {
			return ""
		}
	}
	return "no replica with data can be elected: others have longer logs"
}

// removedFrom returns a reason if a region had continued without its surviving replicas. In that
// case, a tombstone or PD has a higher conf_ver and lists none of them.
func (pl *planner) removedFrom(id uint64, now *raftstate.Region, peers []*plan.PeerReport) string {
	listed := func(q uint64) bool {
		return slices.ContainsFunc(peers, func(p *plan.PeerReport) bool {
			own, _ := p.Region.PeerOn(p.StoreID)
			return own.ID == q
		})
	}
	const abandoned = "its surviving replicas are old: the region continued without them, as "
	for _, t := range pl.tombs(id) {
		if t.Epoch.ConfVer > now.Epoch.ConfVer && len(t.Peers) > 0 && !slices.ContainsFunc(t.Peers,
			listed) {
			return fmt.Sprintf(abandoned+"store %d shows", t.StoreID)
		}
	}
	if r, ok := pl.PDRegion(id); ok && r.Epoch.ConfVer > now.Epoch.ConfVer &&
		!slices.ContainsFunc(r.Peers, func(q raftstate.Peer) bool { return listed(q.ID) }) {
		return abandoned + "PD's directory shows"
	}
	return ""
}

// compareLogs orders two logs as raft does in an election. Entries that a replica has applied, and
// that its log lacks, do not count there.
func compareLogs(a, b *plan.PeerReport) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}

// compareEnd orders two replicas by the last entry in their logs or in their data.
func compareEnd(a, b *plan.PeerReport) int {
	ia, ta := a.LogEnd()
	ib, tb := b.LogEnd()
	if ta != tb {
		return int(int64(ta) - int64(tb))
	}
	return int(int64(ia) - int64(ib))
}
