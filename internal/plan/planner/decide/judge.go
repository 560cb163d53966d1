package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This step of the planner separates the regions that TiKV can recover by itself from those that
// the plan must change. The source and the target of an unfinished merge are judged together, as a
// "team". Each other region is a team of its own.

// clusterHealth says which regions the plan changes, and which replicas it must delete.
// judgeRegions or judgeForMend sets all fields.
type clusterHealth struct {
	*Input
	replicas *replicaSet
	keys     *keyMap

	// regions has the health of each region, in the order of replicas.regions.
	regions []regionHealth
	// pendingReplicas has, for a region, the stores on which TiKV will create it by a split.
	pendingReplicas map[uint64]map[uint64]bool
	// feedsNewRegion has the replicas whose data a new region takes, because no other has these
	// keys.
	feedsNewRegion map[*report.PeerReport]bool
	// inDamagedMerge has the replicas that mend deletes, because their merge has a damaged replica.
	inDamagedMerge map[*report.PeerReport]bool
}

// regionHealth says whether one region needs a repair, and why.
type regionHealth struct {
	// judgeRegion sets these. whyUnhealthy says why TiKV would not serve the region, or would lose
	// writes of it; "": it needs no repair. cause is the kind of that reason.
	whyUnhealthy string
	cause        plan.CauseKind
	obsolete     bool // newer regions have taken over all its keys
	awaitsSplit  bool // unapplied splits in other logs create replicas of it

	// commitsLocks: the plan commits locks in its data. That is known before the region is judged.
	commitsLocks bool
	// needsRepair: the plan changes the region, for a reason of its own or of its team. Once set,
	// it stays.
	needsRepair bool
}

func newClusterHealth(replicas *replicaSet, keys *keyMap) *clusterHealth {
	return &clusterHealth{Input: replicas.Input, replicas: replicas, keys: keys,
		regions:        make([]regionHealth, len(replicas.Regions)),
		feedsNewRegion: map[*report.PeerReport]bool{}}
}

func (ch *clusterHealth) of(g *RegionReplicas) *regionHealth { return &ch.regions[g.position] }

// judgeRegions decides which regions the plan changes. committing are those in which it commits
// locks.
//
// A region needs no change if three things are true. A majority of its replicas survived. Every
// majority that can elect a leader has all entries that any survivor has applied. No newer region
// has any of its keys.
func judgeRegions(replicas *replicaSet, keys *keyMap, committing []*RegionReplicas) *clusterHealth {
	ch := newClusterHealth(replicas, keys)
	for _, g := range committing {
		ch.of(g).commitsLocks = true
	}
	ch.judge()
	return ch
}

// teamHealth sums up the regions of one team. Outside of a merge, that is a single region.
type teamHealth struct {
	merging bool // the team has several regions; set before the first round of judge
	// markTeamsToRepair sets these. hasCurrentRegion: some region of the team is not obsolete.
	// needsRepair: the plan must change some region of the team.
	hasCurrentRegion, needsRepair bool
}

// judge fills ch.regions. It repeats its work until no more regions change, because the repair
// of one region can make another one unhealthy.
//
// For example, store 1 has split region 8 off region 5, and store 2 has yet to apply that split.
// Store 3 is lost. Region 8 gets its quorum when store 2 applies the split. But if the plan changes
// region 5, TiKV never applies that entry, and region 8 must be judged again.
func (ch *clusterHealth) judge() {
	ch.findPendingReplicas()
	ch.findFeedersOfNewRegions()
	teams := ch.newTeams()
	ch.judgeRound(func(*regionHealth) bool { return true })
	for {
		if marked := ch.markTeamsToRepair(teams); marked == 0 {
			return
		}
		ch.judgeRound((*regionHealth).reliesOnSplit)
	}
}

// reliesOnSplit tells whether the repair of another region can still make this one unhealthy.
func (h *regionHealth) reliesOnSplit() bool { return h.awaitsSplit && !h.needsRepair }

// findFeedersOfNewRegions fills ch.feedsNewRegion. A region continues only with its best replica.
// If the keyMap takes keys from another replica, the plan must create a region for them, unless
// TiKV does so.
func (ch *clusterHealth) findFeedersOfNewRegions() {
	for _, assigned := range ch.keys.Ranges {
		if assigned.HasReplica() && assigned.Replica != assigned.Survivors.best {
			ch.feedsNewRegion[assigned.Replica] = !ch.willSplitOffByItself(assigned)
		}
	}
}

// willSplitOffByItself tells whether a range is the child of an unapplied split, and TiKV will
// create a majority of that child. The split does not count if an earlier repair should have
// deleted the replica that has it.
func (ch *clusterHealth) willSplitOffByItself(child AssignedRange) bool {
	return child.isSplitChild && !isLeftByInterruptedRepair(child.Survivors, child.Replica) &&
		replicastate.Quorum(child.region, ch.willExist(child.region))
}

// newTeams returns the teams by their numbers. That number is the index of one of their regions.
func (ch *clusterHealth) newTeams() []teamHealth {
	teams := make([]teamHealth, len(ch.regions))
	for i := range teams {
		if team := ch.replicas.mergeTeams.of(i); team != i {
			teams[team].merging = true
		}
	}
	return teams
}

// judgeRound judges the selected regions.
func (ch *clusterHealth) judgeRound(selected func(*regionHealth) bool) {
	// The splits in a log no longer count once the plan deletes its replica or changes its region.
	ch.findPendingReplicas()
	ch.replicas.eachRegion(func(g *RegionReplicas) {
		if len(g.Peers) > 0 && selected(ch.of(g)) && ch.canJudge(g) {
			ch.judgeRegion(g)
		}
	})
}

// canJudge is false if the plan rewinds one store alone, and lacks the other replicas of g.
func (ch *clusterHealth) canJudge(g *RegionReplicas) bool { return !ch.Shared(g.Peers) }

// judgeRegion finds out whether one region is obsolete or unhealthy.
func (ch *clusterHealth) judgeRegion(g *RegionReplicas) {
	h := ch.of(g)
	h.awaitsSplit = len(ch.pendingReplicas[g.id]) > 0
	h.obsolete = ch.keys.ShareOf(g).rangesWon == 0 && ch.isTakenOver(g)
	if !h.obsolete {
		h.cause, h.whyUnhealthy = ch.findWhyUnhealthy(g)
		return
	}
	// An obsolete region can still be unhealthy: the source of a merge elects leaders until the
	// merge is done.
	h.cause = plan.CauseSuperseded
	h.whyUnhealthy = cmp.Or(ch.whyStaleLeader(g), whyMergeLacksLog(g), whyRivals(g),
		ch.replicas.whyObsoleteCanElect(g))
}

// markTeamsToRepair marks the regions that the plan changes, and returns how many of them are
// new. TiKV can finish a merge only if both regions are as their logs expect them. So the plan
// changes all regions of a team, or none.
func (ch *clusterHealth) markTeamsToRepair(teams []teamHealth) (marked int) {
	for i, h := range ch.regions {
		g, team := &ch.replicas.Regions[i], &teams[ch.replicas.mergeTeams.of(i)]
		if len(g.Peers) == 0 {
			continue
		}
		team.hasCurrentRegion = team.hasCurrentRegion || !h.obsolete
		if ch.canJudge(g) && ch.hasReasonForRepair(g, team) {
			team.needsRepair = true
		}
	}
	// A team also changes if all its regions are obsolete: newer regions have their keys.
	for i := range ch.regions {
		h, team := &ch.regions[i], teams[ch.replicas.mergeTeams.of(i)]
		if !h.needsRepair && (team.needsRepair || !team.hasCurrentRegion) {
			h.needsRepair = true
			marked++
		}
	}
	return marked
}

// hasReasonForRepair tells whether the region g makes the plan change its team.
func (ch *clusterHealth) hasReasonForRepair(g *RegionReplicas, team *teamHealth) bool {
	h := ch.of(g)
	operatorChoseReplica := ch.replicas.winners[g.id] != 0 // with --winner
	if operatorChoseReplica || h.whyUnhealthy != "" || h.commitsLocks {
		return true
	}
	if ch.Rewinds() && (h.obsolete || !ch.isReadyForRewind(g)) {
		return true // left alone, the region could bring back versions that the rewind deletes
	}
	// A merge may need a deleted peer.
	isDeleted := func(p *report.PeerReport) bool {
		return ch.mustDelete(p) &&
			!ch.inDamagedMerge[p]
	}
	return team.merging && slices.ContainsFunc(g.Peers, isDeleted)
}

// findPendingReplicas finds the replicas that TiKV will create when it applies splits from the
// logs.
func (ch *clusterHealth) findPendingReplicas() {
	ch.pendingReplicas = map[uint64]map[uint64]bool{}
	for _, p := range ch.replicas.splittingOrMerging {
		if ch.of(ch.replicas.survivorsOf(p.RegionID)).needsRepair || ch.mustDelete(p) {
			continue
		}
		for _, e := range p.EntriesAbove(p.Applied) {
			if e.Admin == nil {
				continue
			}
			for _, s := range e.Admin.Splits {
				ch.addPendingReplica(s.NewRegionID, p.StoreID)
			}
		}
	}
}

func (ch *clusterHealth) addPendingReplica(region, store uint64) {
	onStore := func(t report.Tombstone) bool { return t.StoreID == store }
	if slices.ContainsFunc(ch.tombstonesOf(region), onStore) {
		return // a split creates no replica where a tombstone exists
	}
	if ch.pendingReplicas[region] == nil {
		ch.pendingReplicas[region] = map[uint64]bool{}
	}
	ch.pendingReplicas[region][store] = true
}

// willExist returns a function that tells whether TiKV will create a replica of r by itself: from a
// split, or for a message of the leader.
func (ch *clusterHealth) willExist(r *raftstate.Region) func(raftstate.Peer) bool {
	return func(q raftstate.Peer) bool {
		return ch.pendingReplicas[r.ID][q.StoreID] || ch.replicas.canBeCreated(r.ID, q, r.Epoch)
	}
}

// mustDelete tells whether the plan has to delete a peer in any case, even if its region needs no
// change.
func (ch *clusterHealth) mustDelete(p *report.PeerReport) bool { return ch.whyDelete(p) != "" }

// whyDelete returns why the replica p cannot stay as it is; "" if it can. The first two reasons are
// that the operator or the audit has refused p, and that TiKV would fail on it (Stops). The last
// one is that p has gaps, which raft would never fill: p.Gaps is a sentence, or "".
func (ch *clusterHealth) whyDelete(p *report.PeerReport) string {
	why := cmp.Or(ch.replicas.Refused[report.RegionStore{Region: p.RegionID, Store: p.StoreID}],
		p.Stops())
	switch {
	case why != "":
		return why
	case p.Snapshot != nil && !p.Snapshot.Complete:
		return "it cannot finish its snapshot: " + p.Snapshot.Reason
	case ch.feedsNewRegion[p]:
		return "its data are used for keys that no other replica has"
	case p.Overlaps != 0:
		return fmt.Sprintf("it overlaps region %d, which is newer", p.Overlaps)
	case ch.mayHaveForgotten(p):
		return "its raft state may be older than its last vote"
	case ch.inDamagedMerge[p]:
		return cmp.Or(p.Gaps, mergePartnerDeleted)
	case ch.sharedDamage[p.RegionID] != nil:
		// All replicas have gaps, and the same rows. A new replica would be no better.
		return ""
	}
	return p.Gaps
}

// isTakenOver tells whether newer regions have all keys of a region, and no log can undo that.
func (ch *clusterHealth) isTakenOver(g *RegionReplicas) bool {
	r := ch.Latest(g.Peers)
	for _, winner := range ch.keys.RangesOf(r.StartKey, r.EndKey) {
		if !winner.HasReplica() {
			return false
		}
		if winner.isSplitChild {
			continue
		}
		// Take the winner's range at the last log entry that no leader may lack.
		committed, _ := winner.Survivors.Outcome.region(winner.Replica, winner.Survivors.ackedIndex)
		if !keyrange.Covers(committed.StartKey, committed.EndKey, winner.Start, winner.End) {
			return false // a merge that is not known to be committed
		}
	}
	return true
}

// isLeftByInterruptedRepair tells whether an interrupted earlier repair should have deleted the
// replica p. That repair has raised conf_ver by EpochMargin on another store, and has dropped p
// from the peers. A finished repair deletes such a replica if it has an unapplied split or merge:
// see dropUnlisted.
func isLeftByInterruptedRepair(g *RegionReplicas, p *report.PeerReport) bool {
	latest := clusterinfo.Newest(g.Peers).Region
	return !isListedIn(latest, p) && p.SplitsOrMerges() && report.Outlived(p.Region, latest)
}
