package decide

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// If two regions overlap, the one with the higher epoch version wins the keys: normally it has
// inherited the rows by a split or a merge. But tikv-ctl's recreate-region and PD's online recovery
// create regions that begin empty. This file corrects the choice for them.
//
// For example, all stores of region 7 were down, and the operator created the empty region 90 in
// its range. Now a store of region 7 is back. If region 90 has taken no writes, region 7 gets the
// keys back. Otherwise region 90 keeps them. --winner overrides both.
//
// Throughout, top is a winning claim (region 90), and old a claim that has lost keys to it (region
// 7).

// beganEmpty tells whether the region of top began empty, and so has not inherited the rows of old.
func (km *keyMap) beganEmpty(top, old *claim) bool {
	// top has inherited the rows if it is the child of an unapplied split, is the same region as
	// old, or is tied to old by an unfinished merge (inOneMergeTeam).
	if top.isSplitChild || top.group == old.group ||
		km.replicas.inOneMergeTeam(top.group, old.group) {
		return false
	}
	// Recreated marks a region that a recovery has created. Of two such, the higher id is later.
	if top.version == plan.Recreated {
		return old.version != plan.Recreated || top.group.id > old.group.id
	}
	// tikv-ctl keeps the range, adds 1 to the version, and resets conf_ver. A split changes the
	// range and keeps conf_ver. A merge adds at least 2, and leaves a tombstone.
	newer, older := top.region.Epoch, old.region.Epoch
	if newer.Version == older.Version+1 && bytes.Equal(top.region.StartKey, old.region.StartKey) &&
		bytes.Equal(top.region.EndKey, old.region.EndKey) {
		return true
	}
	confVerReset := newer.ConfVer == 1 && older.ConfVer > 1
	merged := func(t plan.Tombstone) bool { return t.Merged }
	return confVerReset && top.group.id > old.group.id &&
		!slices.ContainsFunc(km.tombstonesOf(old.group.id), merged)
}

// mayTakeKeysBack tells whether the claim old may take keys back from top, which has won them. It
// may if top began empty. It also may if --winner names the replica of old, and its region has won
// no keys at all. That second rule does not hold between the regions of a merge, or for the child
// of an unapplied split.
func (km *keyMap) mayTakeKeysBack(old, top *claim) bool {
	if km.beganEmpty(top, old) {
		return true
	}
	namedAsWinner := km.replicas.winners[old.group.id] != 0 && old.isBest
	if !namedAsWinner || old.isSplitChild || km.replicas.inOneMergeTeam(top.group, old.group) {
		return false
	}
	wonByOld := func(x piece) bool { return x.hasReplica() && x.group == old.group }
	return !slices.ContainsFunc(km.piecesOf(old.region.StartKey, old.region.EndKey), wonByOld)
}

// giveKeysBack gives keys back to older replicas if the region that has won them began empty, and
// has taken no writes there. If it has, the operator chooses.
func (km *keyMap) giveKeysBack(claims []claim, n *notes) {
	// Each round finds the winning claims that an older claim contests. It then divides the keys
	// again without their regions, to see who would win instead. setAside has the regions that were
	// contested in any round so far.
	setAside := map[*group]bool{}
	for { // a replica that gets keys back may have begun empty itself
		contested := map[*claim]bool{}
		for i := range claims {
			if c := &claims[i]; !c.wonEntireRange && !setAside[c.group] {
				for _, won := range km.piecesOf(c.region.StartKey, c.region.EndKey) {
					if won.hasReplica() && !setAside[won.group] &&
						km.mayTakeKeysBack(c, won.claim) {
						contested[won.claim] = true
					}
				}
			}
		}
		if len(contested) == 0 {
			return
		}
		for c := range contested {
			setAside[c.group] = true
		}
		km.settleContests(contested, divide(claims, func(c *claim) bool {
			return !setAside[c.group]
		}), n)
	}
}

// settleContests chooses the winner anew for each piece of a contested claim, and updates
// km.pieces. runnersUp is the division of the key space without the contested regions. It reports
// the choices as problems in n.
func (km *keyMap) settleContests(contested map[*claim]bool, runnersUp []piece, n *notes) {
	var out []piece
	var found []*contest
	for _, top := range km.pieces {
		if !contested[top.claim] {
			out = appendPiece(out, top)
			continue
		}
		for _, old := range piecesIn(runnersUp, top.start, top.end) {
			overlap, _ := plan.Span{Start: top.start, End: top.end}.Cut(old.start, old.end)
			winner := top.claim
			if old.hasReplica() && km.mayTakeKeysBack(old.claim, top.claim) {
				if c := km.decideContest(top.claim, old.claim, overlap, n); c != nil {
					found = c.addTo(found)
					if c.KeepOld {
						winner = old.claim
						// Note for later steps which region gets keys back, and which gives them
						// up.
						km.shareOf(old.group).getsKeysBack,
							km.shareOf(top.group).givesKeysBack = true, true
					}
				}
			}
			out = appendPiece(out, piece{start: overlap.Start, end: overlap.End, claim: winner})
		}
	}
	km.pieces = out
	for _, c := range found {
		c.Own, c.OldRows = cluster.RowsOf(km.reports, c.recreatedRows),
			cluster.RowsOf(km.reports, c.olderRows)
		n.addProblem(&c.RecreatedRegion)
	}
}

// contest is the choice between a region that began empty and the older replicas of its keys.
type contest struct {
	problem.RecreatedRegion
	// recreatedRows are the rows of the region that began empty, and olderRows those of the older
	// replicas.
	recreatedRows, olderRows []plan.Held
}

// decideContest chooses whether top or old serves the span s: see KeepOld in the result. It records
// the rows of the loser as lost, in n. It returns nil if the stores have yet to count their rows,
// or if top wins and old has nothing to lose.
func (km *keyMap) decideContest(top, old *claim, s plan.Span, n *notes) *contest {
	stores := []uint64{top.replica.StoreID, old.replica.StoreID}
	slices.Sort(stores)
	held, ok := km.askHeldRows(n, s, slices.Compact(stores), answerNeeded,
		fmt.Sprintf("whether region %d has the rows of the older region %d",
			top.group.id, old.group.id))
	if !ok {
		return nil
	}
	c := &contest{recreatedRows: held[top.replica.StoreID], olderRows: held[old.replica.StoreID]}
	c.Region, c.Store, c.Old = top.group.id, top.replica.StoreID, []uint64{old.group.id}
	// Winners has the value of --winner, REGION=STORE, that would keep the old replica.
	c.Winners = []string{fmt.Sprintf("%d=%d", old.group.id, old.group.best.StoreID)}
	c.Written = len(c.recreatedRows) > 0 || hasUnappliedWrites(top.replica)
	// --winner decides. Without it, the old replica wins if the newer one has taken no writes.
	switch {
	case km.replicas.winners[old.group.id] != 0:
		c.KeepOld = true
	case km.replicas.winners[top.group.id] != 0:
		c.KeepOld = false
	default:
		c.KeepOld = !c.Written
	}
	// The rows of the loser are lost.
	switch {
	case !c.KeepOld && len(c.olderRows) == 0 && !hasUnappliedWrites(old.replica):
		return nil
	case c.KeepOld && c.Written:
		km.shareOf(top.group).losesRows = true
		n.lose(s, plan.FatePossible, plan.LossRecreated)
		n.loseRows(c.recreatedRows, plan.LossRecreated)
	case !c.KeepOld:
		km.shareOf(old.group).losesRows = true
		n.lose(s, plan.FatePossible, plan.LossRecreated)
		n.loseRows(c.olderRows, plan.LossRecreated)
	}
	return c
}

func hasUnappliedWrites(p *plan.PeerReport) bool {
	return p.HasSnapshot() || slices.ContainsFunc(p.EntriesAbove(p.Applied),
		func(e plan.LogGroup) bool { return e.Write != nil })
}

// addTo adds a contest to those before it. Contests of one region with one outcome become one.
func (c *contest) addTo(all []*contest) []*contest {
	for _, o := range slices.Backward(all) {
		if o.Region != c.Region {
			break
		}
		if o.Written == c.Written && o.KeepOld == c.KeepOld {
			o.recreatedRows, o.olderRows = append(o.recreatedRows, c.recreatedRows...),
				append(o.olderRows, c.olderRows...)
			if !slices.Contains(o.Old, c.Old[0]) {
				o.Old, o.Winners = append(o.Old, c.Old...), append(o.Winners, c.Winners...)
			}
			return all
		}
	}
	c.recreatedRows, c.olderRows = slices.Clone(c.recreatedRows), slices.Clone(c.olderRows)
	return append(all, c)
}
