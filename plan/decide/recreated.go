package decide

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// A higher version normally means that a region has inherited the rows of the older one, by a split
// or a merge. But tikv-ctl's recreate-region and PD's online recovery create regions that begin
// empty. If an older replica comes back, the rows decide which of the two gets the keys.

// isLaidOver tells whether the region of top began empty, and so has not inherited the rows of old.
// A claim is the offer of one replica to serve a range. top has won keys that old claims, too.
func (km *keyMap) isLaidOver(top, old *claim) bool {
	// Rows are inherited in a split, within one region, and between the regions of a merge (a
	// team).
	if top.child || top.g == old.g || km.replicas.inOneTeam(top.g, old.g) {
		return false
	}
	// Recreated marks a region that a recovery has created. Of two such, the higher id is later.
	if top.version == plan.Recreated {
		return old.version != plan.Recreated || top.g.id > old.g.id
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
	return confVerReset && top.g.id > old.g.id &&
		!slices.ContainsFunc(km.tombstonesOf(old.g.id), merged)
}

// contests tells whether the claim old may take keys back from top, which has won them. It may if
// top began empty. It also may if --winner names the replica of old, and its region has won no keys
// at all. That second rule does not hold between the regions of a merge, or for the child of an
// unapplied split.
func (km *keyMap) contests(old, top *claim) bool {
	if km.isLaidOver(top, old) {
		return true
	}
	namedAsWinner := km.replicas.winners[old.g.id] != 0 && old.best
	if !namedAsWinner || old.child || km.replicas.inOneTeam(top.g, old.g) {
		return false
	}
	wonByOld := func(x piece) bool { return x.claim != nil && x.g == old.g }
	return !slices.ContainsFunc(km.piecesOf(old.region.StartKey, old.region.EndKey), wonByOld)
}

// uncover gives keys back to older replicas if the region that has won them began empty, and has
// taken no writes there. If it has, the operator chooses.
func (km *keyMap) uncover(claims []claim, n *notes) {
	// Each round finds the winning claims that an older claim contests, and compares them with the
	// division of the keys without their regions. tops has the regions of all rounds so far.
	tops := map[*group]bool{}
	for { // a replica that gets keys back may have begun empty itself
		contested := map[*claim]bool{}
		for i := range claims {
			if c := &claims[i]; !c.wonAll && !tops[c.g] {
				for _, x := range km.piecesOf(c.region.StartKey, c.region.EndKey) {
					if x.claim != nil && !tops[x.g] && km.contests(c, x.claim) {
						contested[x.claim] = true
					}
				}
			}
		}
		if len(contested) == 0 {
			return
		}
		for c := range contested {
			tops[c.g] = true
		}
		km.settleContests(contested, divide(claims, func(c *claim) bool { return !tops[c.g] }), n)
	}
}

// settleContests decides the pieces of the contested claims. below are the pieces without these
// claims.
func (km *keyMap) settleContests(contested map[*claim]bool, below []piece, n *notes) {
	var out []piece
	var found []*contest
	for _, x := range km.pieces {
		if !contested[x.claim] {
			out = appendPiece(out, x)
			continue
		}
		for _, old := range piecesIn(below, x.start, x.end) {
			s, _ := plan.Span{Start: x.start, End: x.end}.Cut(old.start, old.end)
			winner := x.claim
			if old.claim != nil && km.contests(old.claim, x.claim) {
				if c := km.weigh(x.claim, old.claim, s, n); c != nil {
					found = c.addTo(found)
					if c.KeepOld {
						winner = old.claim
						km.shareOf(old.g).uncovered, km.shareOf(x.g).covered = true, true
					}
				}
			}
			out = appendPiece(out, piece{start: s.Start, end: s.End, claim: winner})
		}
	}
	km.pieces = out
	for _, c := range found {
		c.Own, c.OldRows = cluster.RowsOf(km.reports, c.own), cluster.RowsOf(km.reports, c.old)
		n.addProblem(&c.RecreatedRegion)
	}
}

// contest is the choice between a region that began empty and the older replicas below it.
type contest struct {
	problem.RecreatedRegion
	// own are the rows of the region that began empty, and old those of the older replicas.
	own, old []plan.Held
}

// weigh chooses between two replicas of a span. It returns nil if the stores have yet to count
// their rows, or if only the newer replica has any.
func (km *keyMap) weigh(top, old *claim, s plan.Span, n *notes) *contest {
	stores := []uint64{top.p.StoreID, old.p.StoreID}
	slices.Sort(stores)
	held, ok := km.askHeldRows(n, s, slices.Compact(stores), answerNeeded,
		fmt.Sprintf("whether region %d has the rows of the older region %d", top.g.id, old.g.id))
	if !ok {
		return nil
	}
	c := &contest{own: held[top.p.StoreID], old: held[old.p.StoreID]}
	c.Region, c.Store, c.Old = top.g.id, top.p.StoreID, []uint64{old.g.id}
	c.Winners = []string{fmt.Sprintf("%d=%d", old.g.id, old.g.best.StoreID)}
	c.Written = len(c.own) > 0 || hasUnappliedWrites(top.p)
	// --winner decides. Without it, the old replica wins if the newer one has taken no writes.
	switch {
	case km.replicas.winners[old.g.id] != 0:
		c.KeepOld = true
	case km.replicas.winners[top.g.id] != 0:
		c.KeepOld = false
	default:
		c.KeepOld = !c.Written
	}
	// The rows of the loser are lost.
	switch {
	case !c.KeepOld && len(c.old) == 0 && !hasUnappliedWrites(old.p):
		return nil
	case c.KeepOld && c.Written:
		km.shareOf(top.g).losesRows = true
		n.lose(s, plan.FatePossible, plan.LossRecreated)
		n.loseRows(c.own, plan.LossRecreated)
	case !c.KeepOld:
		km.shareOf(old.g).losesRows = true
		n.lose(s, plan.FatePossible, plan.LossRecreated)
		n.loseRows(c.old, plan.LossRecreated)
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
			o.own, o.old = append(o.own, c.own...), append(o.old, c.old...)
			if !slices.Contains(o.Old, c.Old[0]) {
				o.Old, o.Winners = append(o.Old, c.Old...), append(o.Winners, c.Winners...)
			}
			return all
		}
	}
	c.own, c.old = slices.Clone(c.own), slices.Clone(c.old)
	return append(all, c)
}
