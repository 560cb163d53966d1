package decide

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file detects a split brain that another tool has caused. For example, a region has peers on
// stores 1, 2 and 3. Somebody runs tikv-ctl remove-fail-stores only on store 1, which then lists
// itself as the only peer, with the old epoch. Stores 2 and 3 still list all three. Each "side" now
// has a quorum, and can elect a leader and accept writes.
//
// Two replicas whose descriptors contradict each other like that are "rivals". Their leaders can
// have the same term. So equal terms at an index do not show that the logs of rivals are equal, and
// the planner must compare their writes, too.
//
// A report sums up the log in report.LogGroups: each is one admin entry, or a run of entries with
// the count and the timestamp range of their writes.

func areRivals(a, b *report.PeerReport) bool { return conflict(a, b) != report.NoConflict }

// conflict returns whether two replicas of a region contradict each other in their peers or in
// their range. It compares their stored descriptors, and all that follow from their committed,
// unapplied entries. A replica that has missed an earlier repair is only out of date, and has no
// conflict with a repaired one.
func conflict(a, b *report.PeerReport) report.Conflict {
	if a.Region == b.Region || missedRepairOf(a, b) || missedRepairOf(b, a) {
		return report.NoConflict
	}
	if a.Applied > b.Applied {
		a, b = b, a
	}
	for _, x := range descriptors(a, a.Commit) {
		for _, y := range descriptors(b, b.Commit) {
			if c := report.ConflictOf(x, y); c != report.NoConflict {
				return c
			}
		}
	}
	// If the log of a reaches the applied index of b, it must lead to the version of b.
	if _, complete := writesIn(a, a.Applied+1, b.Applied); complete &&
		logsMayAgree(a, b, b.Applied) {
		all := descriptors(a, b.Applied)
		if all[len(all)-1].Epoch.Version != b.Region.Epoch.Version {
			return report.RangeConflict
		}
	}
	return report.NoConflict
}

// descriptors returns the stored descriptor of a replica, followed by the descriptor after each
// unapplied admin entry up to index. It skips entries without effect, and stops at a missing entry.
func descriptors(p *report.PeerReport, index uint64) []*raftstate.Region {
	all := []*raftstate.Region{p.Region}
	for _, g := range p.EntriesAbove(p.Applied) {
		if g.First > index || g.Kind == report.GroupMissing {
			break
		}
		if r := all[len(all)-1]; g.Changes(r) {
			next, _, _ := r.After(p.State, g.Admin)
			all = append(all, &next)
		}
	}
	return all
}

// whyRivals returns why a region needs a repair after another tool has changed its peers; "" if it
// needs none. Either two replicas are rivals, or a replica has too few peers for a split in its
// log.
func whyRivals(g *RegionReplicas) string {
	newest := clusterinfo.Newest(g.Peers)
	peers := slices.DeleteFunc(slices.Clone(g.Peers),
		func(p *report.PeerReport) bool { return getsSnapshot(p, g.best) })
	for i, p := range peers {
		if missedRepairOf(p, newest) {
			continue
		}
		for _, o := range peers[:i] {
			if c := conflict(o, p); c != report.NoConflict && !missedRepairOf(o, newest) {
				return fmt.Sprintf("stores %d and %d disagree about its %s", o.StoreID,
					p.StoreID, c)
			}
		}
		// TiKV skips a split that has ids for more peers than the region lists. Other replicas may
		// have applied it.
		for _, e := range p.EntriesAbove(p.Applied) {
			if e.Admin == nil || len(e.Admin.Splits) == 0 {
				continue
			}
			all := descriptors(p, e.First-1)
			if r := all[len(all)-1]; e.Changes(r) && splitsForMorePeers(r, e.Admin) {
				return fmt.Sprintf("store %d lists too few peers for the split in log entry %d",
					p.StoreID, e.First)
			}
		}
	}
	return ""
}

// getsSnapshot tells whether p is a learner whose log ends before the log of w begins, and is no
// rival of w. w is the best replica, or nil. Such a learner cannot lead, and a snapshot will
// replace it. So its descriptor does not matter, even if an earlier repair has raised its conf_ver,
// and it now skips its unapplied entries.
func getsSnapshot(p, w *report.PeerReport) bool {
	own, _ := p.Region.PeerOn(p.StoreID)
	end, _ := p.LogEnd()
	return w != nil && own.Role == raftstate.Learner && end < w.Truncated.Index && !areRivals(p, w)
}

// splitsForMorePeers tells whether a command is a split with ids for more peers than a region has.
func splitsForMorePeers(r *raftstate.Region, a *raftstate.Admin) bool {
	return a != nil && len(a.Splits) > 0 && len(a.Splits[0].NewPeerIDs) > len(r.Peers)
}

// asApplied returns the admin command of g, an entry in the log of p, in the form in which the
// repair applies it to the region r.
//
// Only a split can differ from its logged form. Say the split has three new peer ids, and another
// tool has left r with one peer. TiKV would refuse the split here, but not on the other stores. So
// asApplied drops the surplus ids, unless the log shows that the region went on without the split.
func asApplied(p *report.PeerReport, r *raftstate.Region, g report.LogGroup) *raftstate.Admin {
	if !splitsForMorePeers(r, g.Admin) || wentOnUnsplit(p, g) {
		return g.Admin
	}
	a := *g.Admin
	a.Splits = slices.Clone(a.Splits)
	for i, s := range a.Splits {
		a.Splits[i].NewPeerIDs = s.NewPeerIDs[:min(len(s.NewPeerIDs), len(r.Peers))]
	}
	return &a
}

// wentOnUnsplit tells whether the log of p shows that a split has had no effect. A split raises the
// version. So an entry of a later term with the old version shows that its leader has skipped the
// split. An entry of the split's own term with a higher version shows the opposite. The last such
// entry decides.
func wentOnUnsplit(p *report.PeerReport, split report.LogGroup) bool {
	for _, e := range slices.Backward(p.EntriesAbove(split.Last)) {
		if e.Epoch.Version > split.Epoch.Version && e.Term == split.Term {
			return false
		}
		if e.Epoch.Version == split.Epoch.Version && e.Term > split.Term {
			return true
		}
	}
	return false
}

// compareLastUse tells which of two rivals clients have written to last: positive for a, negative
// for b. It returns 0 if they are no rivals, if their logs have not forked, or if a log has no
// commit. It compares commit_ts, and not terms: a side that has run only for a moment can have the
// higher term.
func compareLastUse(a, b *report.PeerReport) int {
	if !areRivals(a, b) || a.NewestCommit() == 0 || b.NewestCommit() == 0 {
		return 0
	}
	if _, ok := findFork(a, b, min(a.Last, b.Last)); !ok {
		return 0
	}
	return cmp.Compare(a.NewestCommit(), b.NewestCommit())
}

// markWritesAlone sets tookWritesAlone in the candidates of a side that has dropped its rivals from
// the peers, and has accepted writes since.
//
// Where candidates overlap, the higher epoch
// version usually wins. But both sides may have split their regions, so their versions do not tell
// which side has the newer data. tookWritesAlone outranks the version.
func (rs *replicaSet) markWritesAlone(candidates []candidateRange) {
	type parting struct{ wentOn, leftBehind uint64 } // two stores
	parted := map[parting]bool{}
	storeWentOn := map[uint64]bool{} // the stores that have gone on without another
	// bestWroteAlone has an entry, true or false, for each region with rivals.
	bestWroteAlone := map[*RegionReplicas]bool{}
	// Find the regions whose best replica has dropped a rival from its peers, and has written
	// since.
	for i := range rs.Regions {
		g := &rs.Regions[i]
		for _, p := range g.Peers {
			if g.best == nil || !areRivals(g.best, p) {
				continue
			}
			_, listed := g.best.Region.PeerOn(p.StoreID)
			alone := !listed && wroteWithout(g.best, p)
			bestWroteAlone[g] = bestWroteAlone[g] || alone
			if !alone {
				continue
			}
			for _, q := range g.best.Region.Peers {
				storeWentOn[q.StoreID] = true
				parted[parting{wentOn: q.StoreID, leftBehind: p.StoreID}] = true
			}
		}
	}
	// Mark the best replicas on the stores that have gone on.
	for i := range candidates {
		c := &candidates[i]
		if !c.isBest || c.splitAppliedElsewhere || !storeWentOn[c.Replica.StoreID] {
			continue
		}
		if alone, hasRivals := bestWroteAlone[c.Survivors]; hasRivals {
			c.tookWritesAlone = alone
			continue
		}
		// A region without rivals counts if only this side knows it: then it comes from one of its
		// splits. Such a region has no tombstone, and no peer on a store that was left behind.
		leftBehind := func(q raftstate.Peer) bool {
			return parted[parting{wentOn: c.Replica.StoreID, leftBehind: q.StoreID}]
		}
		c.tookWritesAlone = len(rs.tombstonesOf(c.Survivors.id)) == 0 &&
			!slices.ContainsFunc(c.Replica.Region.Peers, leftBehind)
	}
}

// wroteWithout tells whether w has writes from a leader that its rival p has not followed.
// These are writes after the fork of the two logs, or in a term after the last term of p. Truncated
// entries of such a term count, too: the log no longer shows whether they were writes.
func wroteWithout(w, p *report.PeerReport) bool {
	end, term := p.LogEnd()
	last, _ := w.LogEnd()
	shared, forked := findFork(w, p, min(end, last))
	return w.Truncated.Term > term || slices.ContainsFunc(w.Log, func(g report.LogGroup) bool {
		afterFork := forked && g.Last > shared
		return g.Write != nil && (g.Term > term || afterFork)
	})
}

// ownHistory is why a replica cannot stay if wentOwnWay is true.
const ownHistory = "it has other peers, and may have followed another leader"

// wentOwnWay tells whether p is a rival of the kept replica w that may have other writes. Raft
// would never notice them. Only equal logs with equal timestamps rule that out.
func wentOwnWay(w, p *report.PeerReport) bool {
	if !areRivals(w, p) {
		return false
	}
	kept, keptComplete := writesIn(w, w.Truncated.Index+1, w.Last)
	rival, rivalComplete := writesIn(p, p.Truncated.Index+1, p.Last)
	// Unstamped counts raw records without timestamps. Equal sums say too little about them.
	sameWrites := keptComplete && rivalComplete && kept == rival && kept.Unstamped == 0
	sameEnds := w.Truncated == p.Truncated && w.Last == p.Last && w.LastTerm == p.LastTerm
	return !sameWrites || !sameEnds
}

// writesIn sums up the groups of a log that have any of the entries from first to last. complete is
// false if the log lacks one of these entries.
func writesIn(p *report.PeerReport, first, last uint64) (sum raftstate.WriteSum, complete bool) {
	for _, g := range p.EntriesAbove(first - 1) {
		if first > last || g.First > first || g.Kind == report.GroupMissing {
			break
		}
		first = g.Last + 1
		if g.Write != nil {
			sum.Add(*g.Write)
		}
	}
	return sum, first > last
}

// findFork tells whether the logs of two replicas differ at or below an index. If so, it returns
// the last entry that they are known to share.
//
// For replicas that are no rivals, it is enough to compare the entry at index. Rivals have also
// forked at a split that w has skipped, and at the first difference between their writes.
func findFork(w, p *report.PeerReport, index uint64) (shared uint64, ok bool) {
	if areRivals(w, p) {
		if at := skippedSplit(w); at != 0 && at <= index {
			return lastSharedEntry(w, p, at), true
		}
		if at := min(firstDifference(w, p), firstDifference(p, w)); at <= index {
			// Two leaders of one term begin with the same empty entry, so the logs may have forked
			// before the first visible difference. Go back to the entry before that term.
			term, _ := p.TermAt(at)
			for termIs(w, at, term) && termIs(p, at, term) && at > p.Truncated.Index {
				at--
			}
			return lastSharedEntry(w, p, at), true
		}
	}
	if logsMayAgree(w, p, index) {
		return 0, false
	}
	return lastSharedEntry(w, p, index), true
}

// skippedSplit returns the first split in the log that a replica has refused; 0 if there is none.
// The version of the region has stayed the same after such a split.
func skippedSplit(p *report.PeerReport) uint64 {
	for _, g := range p.Log {
		appliedInVain := g.Last <= p.Applied && g.Epoch.Version == p.Region.Epoch.Version
		if splitsForMorePeers(p.Region, g.Admin) && (wentOnUnsplit(p, g) || appliedInVain) {
			return g.First
		}
	}
	return 0
}

func termIs(p *report.PeerReport, index, term uint64) bool {
	t, ok := p.TermAt(index)
	return ok && t == term
}

// firstDifference returns the index at which the log of a first shows a difference from that of b;
// the largest uint64 if it shows none. Reports have only sums of groups of entries, so the result
// is the start of a group. A group differs if its first entry does, or if its writes cannot be
// among those that b has at these indexes.
func firstDifference(a, b *report.PeerReport) uint64 {
	for _, g := range a.Log {
		if !logsMayAgree(a, b, g.First) {
			return g.First
		}
		theirs, complete := writesIn(b, g.First, g.Last)
		canCompare := complete && g.Write != nil && logsMayAgree(a, b, g.Last)
		if canCompare && !canBePartOf(*g.Write, theirs) {
			return g.First
		}
	}
	return math.MaxUint64
}

// canBePartOf tells whether the writes that part sums up can be among those of all. part must not
// have more records, and its timestamps must lie within those of all.
func canBePartOf(part, all raftstate.WriteSum) bool {
	both := all
	both.Add(part)
	return part.Records <= all.Records && both.MinCommitTS == all.MinCommitTS &&
		both.MaxCommitTS == all.MaxCommitTS && both.MinStartTS == all.MinStartTS &&
		both.MaxStartTS == all.MaxStartTS
}
