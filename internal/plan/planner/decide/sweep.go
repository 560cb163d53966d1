package decide

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file decides which surviving replica serves each key. A replica is a candidate for the range
// that it has after its unapplied entries. Where candidates overlap, the newest wins. The result is
// a list of assigned ranges, with one winner each.
//
// For example, region 1 had [a, z) at version 5, and has split off [a, m) as region 2. All replicas
// of region 2 are lost. Store 1 has region 1 as [m, z) at version 6. Store 2 never got the split,
// and still has [a, z). Then store 1 wins [m, z), and store 2 wins [a, m).

// keyMap says which replica serves each key after the repair. Replicas that lag behind a split or a
// merge overlap newer regions, so the best replica of a region need not get all its keys.
// divideKeys sets all fields.
type keyMap struct {
	*Input
	replicas *replicaSet
	// Ranges cover the key space, in the order of their keys.
	Ranges []AssignedRange
	// shares has what each region has got, in the order of replicas.regions.
	shares []share
}

// share is what the replicas of one region have got of the key space.
type share struct {
	// KeptRange is the range that the region keeps; nil: its best replica has won none of its own
	// keys.
	KeptRange *AssignedRange
	// rangesWon counts the ranges of all its replicas.
	rangesWon int32
	// giveKeysBack sets these if a newer region began empty on keys that an older replica still
	// has. The newer region may then give the keys back to the older one. losesRows: both have rows
	// at these keys, and this region loses its rows.
	givesKeysBack, getsKeysBack, losesRows bool
}

func (km *keyMap) ShareOf(g *RegionReplicas) *share { return &km.shares[g.position] }

// candidateRange is a part of the key space that one replica can serve.
type candidateRange struct {
	// appendCandidates sets these. The replica, one of survivors, has the keys of region, after its
	// unapplied entries.
	region    *raftstate.Region
	Survivors *RegionReplicas
	Replica   *report.PeerReport
	// isSplitChild: region is not that of survivors, but one that a split in the replica's log
	// creates.
	isSplitChild bool
	// splitAppliedElsewhere: another store has applied that split, so its replica is newer.
	splitAppliedElsewhere bool
	// wonEntireRange: no newer replica has any of its keys. divideKeys sets it after the first
	// division.
	wonEntireRange bool

	// The other fields decide which candidate is the newest: see isNewer. notAbandoned: no earlier
	// repair has given up the store, and PD has not deleted the region.
	notAbandoned bool
	// tookWritesAlone: another tool has parted the replicas into two raft groups, and clients have
	// written to this one. markWritesAlone sets it.
	tookWritesAlone bool
	// version is that of the region's epoch. Each split and each merge raises it.
	version uint64
	// isBest: the replica is the best one of its region.
	isBest bool
	// term and index are those of the last entry that the replica can apply.
	term, index uint64
}

// isNewer tells whether c wins against o where they overlap. In a tie, the lower region id wins,
// and then the lower store id.
func (c *candidateRange) isNewer(o *candidateRange) bool {
	return cmp.Or(cmp.Compare(replicastate.Btoi(c.notAbandoned), replicastate.Btoi(o.notAbandoned)),
		cmp.Compare(replicastate.Btoi(c.tookWritesAlone), replicastate.Btoi(o.tookWritesAlone)),
		cmp.Compare(c.version, o.version),
		cmp.Compare(replicastate.Btoi(c.isBest), replicastate.Btoi(o.isBest)),
		cmp.Compare(replicastate.Btoi(o.splitAppliedElsewhere),
			replicastate.Btoi(c.splitAppliedElsewhere)),
		cmp.Compare(c.term, o.term),
		cmp.Compare(c.index, o.index), cmp.Compare(o.Survivors.id, c.Survivors.id),
		cmp.Compare(o.Replica.StoreID, c.Replica.StoreID)) > 0
}

// AssignedRange is a key range with the candidate that has won it. The candidate is nil if no
// usable replica has these keys, or if they belong to packed regions.
type AssignedRange struct {
	// Start and end are encoded keys, as in a region's range. An empty end is no bound.
	Start, End raftstate.Key
	*candidateRange
	// Packed: the keys belong to packed regions, which need no change. markPacked sets it.
	Packed bool
}

// HasReplica tells whether a replica has won the range. Only then may the caller read the fields of
// the candidate. It is false for a hole, and for the keys of packed regions.
func (x *AssignedRange) HasReplica() bool { return x.candidateRange != nil }

// IsEntireCandidate tells whether the replica won all keys of its candidate.
func (x AssignedRange) IsEntireCandidate() bool {
	return bytes.Equal(x.Start, x.region.StartKey) && bytes.Equal(x.End, x.region.EndKey)
}

// divideKeys divides the key space into assigned ranges, and finds the newest replica of each.
func divideKeys(replicas *replicaSet, n *Diagnostics) *keyMap {
	km := &keyMap{Input: replicas.Input, replicas: replicas,
		shares: make([]share, len(replicas.Regions))}
	// Give each key to the newest replica that has it.
	candidates := replicas.collectCandidates()
	replicas.markWritesAlone(candidates)
	slices.SortFunc(candidates, func(a, b candidateRange) int {
		return bytes.Compare(a.region.StartKey, b.region.StartKey)
	})
	km.Ranges = divide(candidates, func(*candidateRange) bool { return true })
	for _, x := range km.Ranges {
		if x.HasReplica() {
			x.wonEntireRange = x.IsEntireCandidate()
		}
	}
	// A newer region that began empty may have to give keys back.
	km.giveKeysBack(candidates, n)
	km.markPacked()
	// A region has one range, so it keeps only the first one that its best replica has won for
	// it.
	for i, x := range km.Ranges {
		if !x.HasReplica() {
			continue
		}
		s := km.ShareOf(x.Survivors)
		s.rangesWon++
		if x.Replica == x.Survivors.best && !x.isSplitChild && s.KeptRange == nil {
			s.KeptRange = &km.Ranges[i]
		}
	}
	return km
}

// divide returns ranges that cover the entire key space, each with its newest candidate. It ignores
// the candidates for which counts returns false. candidates must be sorted by start key, and the
// ranges point into that slice.
func divide(candidates []candidateRange, counts func(*candidateRange) bool) []AssignedRange {
	out := make([]AssignedRange, 0, len(candidates))
	var open candidateHeap // candidates that begin at or before at
	var at raftstate.Key
	// Sweep over the keys. open[0] is the newest candidate. A candidate that has ended leaves the
	// heap only when it comes to the top.
	for i, last := 0, false; !last; {
		for ; i < len(candidates) && bytes.Compare(candidates[i].region.StartKey, at) <= 0; i++ {
			if counts(&candidates[i]) {
				heap.Push(&open, &candidates[i])
			}
		}
		for len(open) > 0 && !keyrange.StartBeforeEnd(at, open[0].region.EndKey) {
			heap.Pop(&open)
		}
		// The range ends where the next candidate begins, or where its own candidate ends.
		var end raftstate.Key
		if i < len(candidates) {
			end = candidates[i].region.StartKey
		}
		x := AssignedRange{Start: at}
		if len(open) > 0 {
			x.candidateRange = open[0]
			if keyrange.CompareEnds(x.region.EndKey, end) < 0 {
				end = x.region.EndKey
			}
		}
		x.End = end
		out = appendRange(out, x)
		at, last = end, len(end) == 0
	}
	return out
}

// appendRange appends the next range. Neighbours with the same candidate become one.
func appendRange(all []AssignedRange, x AssignedRange) []AssignedRange {
	if n := len(all); n > 0 && all[n-1].candidateRange == x.candidateRange {
		all[n-1].End = x.End
		return all
	}
	return append(all, x)
}

// RangesOf returns the assigned ranges that overlap [start, end). An AssignedRange has no details
// of packed regions. So RangesOf notes those among the keys in replicas.toUnpack, as regions that
// the planner needs unpacked.
func (km *keyMap) RangesOf(start, end raftstate.Key) []AssignedRange {
	all := RangesIn(km.Ranges, start, end)
	if slices.ContainsFunc(all, func(x AssignedRange) bool { return x.Packed }) {
		km.replicas.toUnpack.add(km.Reports.Packed.In(keyrange.Span{Start: start, End: end})...)
	}
	return all
}

// RangesIn returns the ranges that overlap [start, end). all must cover the key space, in order.
func RangesIn(all []AssignedRange, start, end raftstate.Key) []AssignedRange {
	i, found := slices.BinarySearchFunc(all, start, func(x AssignedRange, k raftstate.Key) int {
		return bytes.Compare(x.Start, k)
	})
	if !found {
		i--
	}
	j := i
	for j < len(all) && keyrange.StartBeforeEnd(all[j].Start, end) {
		j++
	}
	return all[i:j]
}

type candidateHeap []*candidateRange

func (h candidateHeap) Len() int           { return len(h) }
func (h candidateHeap) Less(i, j int) bool { return h[i].isNewer(h[j]) }
func (h candidateHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *candidateHeap) Push(x any)        { *h = append(*h, x.(*candidateRange)) }
func (h *candidateHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}

// collectCandidates returns the candidates of all regions. Normally, only the best replica of a
// region has candidates. Another replica has candidates if it has keys that the best replica lacks:
// a replica that lags behind a split still has the other half.
func (rs *replicaSet) collectCandidates() []candidateRange {
	out := make([]candidateRange, 0, len(rs.Regions))
	for i := range rs.Regions {
		g := &rs.Regions[i]
		if g.best == nil {
			continue
		}
		// Take the descriptor that the best replica has after its unapplied entries.
		region, _ := g.Outcome.region(g.best, g.Outcome.Index)
		version := report.RangeVersion(region)
		out = rs.appendCandidates(out, g, g.best, g.Outcome, version)
		for _, p := range g.Peers {
			if p != g.best && rs.IsUsable(p) &&
				!keyrange.Covers(region.StartKey, region.EndKey, p.Region.StartKey,
					p.Region.EndKey) {
				out = rs.appendCandidates(out, g, p, rs.follow(p), version)
			}
		}
	}
	return out
}

// appendCandidates adds the candidates of the replica p to out: one for its own region, and one for
// each region that an unapplied split in its log creates. o is the state of p after its unapplied
// entries. bestVersion is the version of the region's best replica; no candidate gets a higher one.
func (rs *replicaSet) appendCandidates(out []candidateRange, g *RegionReplicas,
	p *report.PeerReport,
	o outcome,
	bestVersion uint64) []candidateRange {
	region, _ := o.region(p, o.Index)
	c := candidateRange{region: region, Survivors: g, Replica: p, notAbandoned: !rs.isGivenUp(p),
		version: min(region.Epoch.Version, bestVersion),
		isBest:  p == g.best, term: o.term, index: o.Index}
	if c.isBest {
		c.version = bestVersion
	}
	out = append(out, c)
	for i := range o.changes {
		for j := range o.changes[i].children {
			r := &o.changes[i].children[j]
			childExists := rs.survivorsOf(r.ID) != nil && rs.survivorsOf(r.ID).best != nil
			out = append(out,
				candidateRange{region: r, Survivors: g, Replica: p, isSplitChild: true,
					splitAppliedElsewhere: childExists,
					notAbandoned:          c.notAbandoned,
					version:               min(r.Epoch.Version, bestVersion),
					isBest:                c.isBest, term: c.term, index: c.index})
		}
	}
	return out
}

// RangeAt returns the assigned range that has a raw user key.
func (km *keyMap) RangeAt(user []byte) *AssignedRange {
	key := mvcc.EncodeBytes(nil, user)
	return &km.RangesOf(key, append(key, 0))[0]
}

// peekAt is RangeAt for a caller that does not need the region if it is packed.
func (km *keyMap) peekAt(user []byte) *AssignedRange {
	key := mvcc.EncodeBytes(nil, user)
	return &RangesIn(km.Ranges, key, append(key, 0))[0]
}

func (x *AssignedRange) Span() keyrange.Span { return keyrange.Span{Start: x.Start, End: x.End} }

func spanOf(r *raftstate.Region) keyrange.Span {
	return keyrange.Span{Start: r.StartKey, End: r.EndKey}
}
