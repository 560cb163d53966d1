package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// If two regions overlap, the one with the higher epoch version wins the keys: normally it has
// inherited the rows by a split or a merge. But tikv-ctl's recreate-region and PD's online recovery
// create regions that begin empty. This file corrects the choice for them.
//
// For example, all stores of region 7 were down, and the operator created the empty region 90 in
// its range. Now a store of region 7 is back. If region 90 has taken no writes, region 7 gets the
// keys back. Otherwise region 90 keeps them. --winner overrides both.
//
// Throughout, top is a winning candidate (region 90), and old has lost keys to it (region 7).

// giveKeysBack gives keys back to older replicas if the region that has won them began empty, and
// has taken no writes there. If it has, the operator chooses.
func (km *keyMap) giveKeysBack(candidates []candidateRange, n *Diagnostics) {
	// A replica that gets keys back may have begun empty itself, so this can take several rounds.
	// Each region is challenged in at most one of them.
	setAside := map[*RegionReplicas]bool{}
	for {
		challenged := km.challengedCandidates(candidates, setAside)
		if len(challenged) == 0 {
			return
		}
		for top := range challenged {
			setAside[top.Survivors] = true
		}
		// See who would win without the regions that were challenged so far.
		runnersUp := divide(candidates,
			func(c *candidateRange) bool { return !setAside[c.Survivors] })
		contests := km.reassignRanges(challenged, runnersUp, n)
		km.reportContests(contests, n)
	}
}

// challengedCandidates returns the winning candidates from which an older candidate may take keys
// back. It ignores the regions in setAside.
func (km *keyMap) challengedCandidates(candidates []candidateRange,
	setAside map[*RegionReplicas]bool) map[*candidateRange]bool {
	challenged := map[*candidateRange]bool{}
	for i := range candidates {
		old := &candidates[i]
		if old.wonEntireRange || setAside[old.Survivors] {
			continue
		}
		for _, won := range km.RangesOf(old.region.StartKey, old.region.EndKey) {
			if won.HasReplica() && !setAside[won.Survivors] &&
				km.mayTakeKeysBack(old, won.candidateRange) {
				challenged[won.candidateRange] = true
			}
		}
	}
	return challenged
}

// mayTakeKeysBack tells whether the candidate old may take keys back from top, which has won them.
// It may if top began empty. It also may if --winner names the replica of old, and its region has
// won no keys at all. That second rule does not hold between the regions of a merge, or for the
// child of an unapplied split.
func (km *keyMap) mayTakeKeysBack(old, top *candidateRange) bool {
	if km.beganEmpty(top, old) {
		return true
	}
	namedAsWinner := km.replicas.winners[old.Survivors.id] != 0 && old.isBest
	if !namedAsWinner || old.isSplitChild ||
		km.replicas.inOneMergeTeam(top.Survivors, old.Survivors) {
		return false
	}
	wonByOld := func(x AssignedRange) bool { return x.HasReplica() && x.Survivors == old.Survivors }
	return !slices.ContainsFunc(km.RangesOf(old.region.StartKey, old.region.EndKey), wonByOld)
}

// beganEmpty tells whether the region of top began empty, and so has not inherited the rows of old.
func (km *keyMap) beganEmpty(top, old *candidateRange) bool {
	// top has inherited the rows if it is the child of an unapplied split, is the same region as
	// old, or is tied to old by an unfinished merge (inOneMergeTeam).
	if top.isSplitChild || top.Survivors == old.Survivors || top.region.ID == old.region.ID ||
		km.replicas.inOneMergeTeam(top.Survivors, old.Survivors) {
		return false
	}
	// Recreated marks a region that a recovery has created. Of two such, the higher id is later.
	if top.version == report.Recreated {
		return old.version != report.Recreated || top.Survivors.id > old.Survivors.id
	}
	// tikv-ctl keeps the range, adds 1 to the version, and resets conf_ver. A split changes the
	// range and keeps conf_ver. A merge adds at least 2, and leaves a tombstone.
	newer, older := top.region.Epoch, old.region.Epoch
	if newer.Version == older.Version+1 && sameRange(top.region, old.region) {
		return true
	}
	confVerReset := newer.ConfVer == 1 && older.ConfVer > 1
	return confVerReset && top.Survivors.id > old.Survivors.id && !km.wasMerged(old.Survivors.id)
}

// reassignRanges chooses between each challenged candidate and the runners-up for its keys. It
// updates km.ranges, and returns the choices.
func (km *keyMap) reassignRanges(challenged map[*candidateRange]bool, runnersUp []AssignedRange,
	n *Diagnostics) (contests []*contest) {
	var ranges []AssignedRange
	for _, won := range km.Ranges {
		if !challenged[won.candidateRange] {
			ranges = appendRange(ranges, won)
			continue
		}
		for _, runnerUp := range RangesIn(runnersUp, won.Start, won.End) {
			overlap, _ := won.Span().Cut(runnerUp.Start, runnerUp.End)
			winner, c := km.decideContest(won.candidateRange, runnerUp.candidateRange, overlap, n)
			if c != nil {
				contests = c.addTo(contests)
			}
			ranges = appendRange(ranges,
				AssignedRange{Start: overlap.Start, End: overlap.End, candidateRange: winner})
		}
	}
	km.Ranges = ranges
	return contests
}

// contest is the choice between a region that began empty and the older replicas of its keys.
type contest struct {
	problem.RecreatedRegion
	// recreatedRows are the rows of the region that began empty, and olderRows those of the older
	// replicas.
	recreatedRows, olderRows []report.Held
}

// decideContest chooses whether top or old serves keys, and records the rows of the loser as lost.
// old is nil if no other replica has the keys. c is nil if there is no choice to report.
func (km *keyMap) decideContest(top, old *candidateRange, keys keyrange.Span,
	n *Diagnostics) (winner *candidateRange, c *contest) {
	if old == nil || !km.mayTakeKeysBack(old, top) {
		return top, nil
	}
	c = km.prepareContest(top, old, keys, n)
	switch {
	case c == nil: // the stores have yet to count their rows
		return top, nil
	case c.KeepOld:
		if c.Written {
			km.noteContestLost(top, keys, c.recreatedRows, n)
		}
		km.ShareOf(old.Survivors).getsKeysBack = true
		km.ShareOf(top.Survivors).givesKeysBack = true
		return old, c
	case len(c.olderRows) == 0 && !hasUnappliedWrites(old.Replica): // old has nothing to lose
		return top, nil
	default:
		km.noteContestLost(old, keys, c.olderRows, n)
		return top, c
	}
}

// prepareContest asks the stores of both candidates to count their rows at keys. It returns nil
// until they have answered.
func (km *keyMap) prepareContest(top, old *candidateRange, keys keyrange.Span,
	n *Diagnostics) *contest {
	stores := []uint64{top.Replica.StoreID, old.Replica.StoreID}
	slices.Sort(stores)
	held, ok := km.askHeldRows(n, keys, slices.Compact(stores), AnswerNeeded,
		fmt.Sprintf("whether region %d has the rows of the older region %d",
			top.Survivors.id, old.Survivors.id))
	if !ok {
		return nil
	}
	c := &contest{recreatedRows: held[top.Replica.StoreID], olderRows: held[old.Replica.StoreID]}
	c.Region, c.Store, c.Old = top.Survivors.id, top.Replica.StoreID, []uint64{old.Survivors.id}
	// Winners has the value of --winner, REGION=STORE, that would keep the old replica.
	c.Winners = []string{fmt.Sprintf("%d=%d", old.Survivors.id, old.Survivors.best.StoreID)}
	c.Written = len(c.recreatedRows) > 0 || hasUnappliedWrites(top.Replica)
	c.KeepOld = km.oldCandidateWins(top, old, c.Written)
	return c
}

// oldCandidateWins lets --winner decide. Without that flag, old wins if top has taken no writes.
func (km *keyMap) oldCandidateWins(top, old *candidateRange, topTookWrites bool) bool {
	switch {
	case km.replicas.winners[old.Survivors.id] != 0:
		return true
	case km.replicas.winners[top.Survivors.id] != 0:
		return false
	}
	return !topTookWrites
}

// noteContestLost adds the rows that the loser has at keys to the loss statement.
func (km *keyMap) noteContestLost(loser *candidateRange, keys keyrange.Span, rows []report.Held,
	n *Diagnostics) {
	km.ShareOf(loser.Survivors).losesRows = true
	n.Lose(keys, plan.FatePossible, replicastate.LossRecreated)
	n.loseRows(rows, replicastate.LossRecreated)
}

// reportContests adds a problem for each contest, with the rows of both sides.
func (km *keyMap) reportContests(contests []*contest, n *Diagnostics) {
	for _, c := range contests {
		c.Own = clusterinfo.RowsOf(km.Reports, c.recreatedRows)
		c.OldRows = clusterinfo.RowsOf(km.Reports, c.olderRows)
		n.AddProblem(&c.RecreatedRegion)
	}
}

func hasUnappliedWrites(p *report.PeerReport) bool {
	return p.HasSnapshot() || slices.ContainsFunc(p.EntriesAbove(p.Applied),
		func(e report.LogGroup) bool { return e.Write != nil })
}

// addTo adds a contest to those before it. Contests of one region with one outcome become one.
func (c *contest) addTo(contests []*contest) []*contest {
	for _, earlier := range slices.Backward(contests) {
		if earlier.Region != c.Region {
			break
		}
		if earlier.Written == c.Written && earlier.KeepOld == c.KeepOld {
			earlier.recreatedRows = append(earlier.recreatedRows, c.recreatedRows...)
			earlier.olderRows = append(earlier.olderRows, c.olderRows...)
			if !slices.Contains(earlier.Old, c.Old[0]) {
				earlier.Old = append(earlier.Old, c.Old...)
				earlier.Winners = append(earlier.Winners, c.Winners...)
			}
			return contests
		}
	}
	c.recreatedRows, c.olderRows = slices.Clone(c.recreatedRows), slices.Clone(c.olderRows)
	return append(contests, c)
}
