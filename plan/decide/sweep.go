package decide

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// claim is a part of the key space that one replica can serve.
type claim struct {
	region *raftstate.Region
	g      *group
	p      *plan.PeerReport
	child  bool // region is created by a split in the log of p
	made   bool // and another survivor has applied the split: its replica is newer
	wonAll bool // no newer replica has any of its keys

	// These fields decide which replica is the newest, in this order.
	current     bool // the replica is not abandoned: see isOld
	wentOn      bool // see markWentOn
	version     uint64
	best        bool // its region keeps this replica
	term, index uint64
}

func (c *claim) newer(o *claim) bool {
	return cmp.Or(cmp.Compare(plan.Btoi(c.current), plan.Btoi(o.current)),
		cmp.Compare(plan.Btoi(c.wentOn), plan.Btoi(o.wentOn)),
		cmp.Compare(c.version, o.version),
		cmp.Compare(plan.Btoi(c.best), plan.Btoi(o.best)),
		cmp.Compare(plan.Btoi(o.made), plan.Btoi(c.made)),
		cmp.Compare(c.term, o.term),
		cmp.Compare(c.index, o.index), cmp.Compare(o.g.id, c.g.id),
		cmp.Compare(o.p.StoreID, c.p.StoreID)) > 0
}

// piece is a part of the key space, with the claim of the newest replica; nil: no survivor has
// these keys, or settled regions have them.
type piece struct {
	start, end raftstate.Key
	*claim
	packed bool // see markPacked
}

// whole tells whether the replica won its whole claim.
func (p piece) whole() bool {
	return bytes.Equal(p.start, p.region.StartKey) && bytes.Equal(p.end, p.region.EndKey)
}

// sweep divides the key space into pieces, and finds the newest replica of each.
func (pl *planner) sweep() {
	claims := pl.claims()
	pl.markWentOn(claims)
	slices.SortFunc(claims, func(a, b claim) int {
		return bytes.Compare(a.region.StartKey, b.region.StartKey)
	})
	pl.pieces = divide(claims, func(*claim) bool { return true })
	for _, x := range pl.pieces {
		if x.claim != nil {
			x.wonAll = x.whole()
		}
	}
	pl.uncover(claims)
}

// divide gives each key to the newest of the claims that count. They are sorted by start key.
func divide(claims []claim, counts func(*claim) bool) []piece {
	out := make([]piece, 0, len(claims))
	var open claimHeap // claims that begin at or before at
	var at raftstate.Key
	for i, last := 0, false; !last; {
		for ; i < len(claims) && bytes.Compare(claims[i].region.StartKey, at) <= 0; i++ {
			if counts(&claims[i]) {
				heap.Push(&open, &claims[i])
			}
		}
		for len(open) > 0 && !plan.StartBeforeEnd(at, open[0].region.EndKey) {
			heap.Pop(&open)
		}
		var end raftstate.Key
		if i < len(claims) {
			end = claims[i].region.StartKey
		}
		x := piece{start: at}
		if len(open) > 0 {
			x.claim = open[0]
			if plan.CompareEnds(x.region.EndKey, end) < 0 {
				end = x.region.EndKey
			}
		}
		x.end = end
		out = appendPiece(out, x)
		at, last = end, len(end) == 0
	}
	return out
}

// appendPiece appends the next piece. Neighbours with the same claim become one.
func appendPiece(all []piece, x piece) []piece {
	if n := len(all); n > 0 && all[n-1].claim == x.claim {
		all[n-1].end = x.end
		return all
	}
	return append(all, x)
}

// winnersOf returns the pieces that overlap a range.
func (pl *planner) winnersOf(start, end raftstate.Key) []piece {
	all := piecesIn(pl.pieces, start, end)
	if slices.ContainsFunc(all, func(x piece) bool { return x.packed }) {
		pl.needs.add(pl.in.Packed.In(plan.Span{Start: start, End: end})...)
	}
	return all
}

func piecesIn(all []piece, start, end raftstate.Key) []piece {
	i, found := slices.BinarySearchFunc(all, start, func(x piece, k raftstate.Key) int {
		return bytes.Compare(x.start, k)
	})
	if !found {
		i--
	}
	j := i
	for j < len(all) && plan.StartBeforeEnd(all[j].start, end) {
		j++
	}
	return all[i:j]
}

type claimHeap []*claim

func (h claimHeap) Len() int           { return len(h) }
func (h claimHeap) Less(i, j int) bool { return h[i].newer(h[j]) }
func (h claimHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *claimHeap) Push(x any)        { *h = append(*h, x.(*claim)) }
func (h *claimHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}

// claims returns the claims of all regions. Normally, only the best replica of a region has claims.
// Another replica has claims if it has keys that the best replica lacks: a replica that lags behind
// a split still has the other half.
func (pl *planner) claims() []claim {
	out := make([]claim, 0, len(pl.groups))
	for i := range pl.groups {
		g := &pl.groups[i]
		if g.best == nil {
			continue
		}
		region, _ := g.outcome.region(g.best, g.outcome.index)
		version := plan.RangeVersion(region)
		out = pl.claim(out, g, g.best, g.outcome, version)
		for _, p := range g.peers {
			if p != g.best && pl.usable(p) &&
				!plan.Covers(region.StartKey, region.EndKey, p.Region.StartKey, p.Region.EndKey) {
				out = pl.claim(out, g, p, pl.follow(p), version)
			}
		}
	}
	return out
}

// claim adds the claims of one replica to out: for the region itself, and for the regions that
// splits in its log create. top is the version of the region's best replica. No other replica of
// the region gets a higher version.
func (pl *planner) claim(out []claim, g *group, p *plan.PeerReport, o outcome, top uint64) []claim {
	region, _ := o.region(p, o.index)
	c := claim{region: region, g: g, p: p, current: !pl.isOld(p),
		version: min(region.Epoch.Version, top),
		best:    p == g.best, term: o.term, index: o.index}
	if c.best {
		c.version = top
	}
	out = append(out, c)
	for i := range o.steps {
		for j := range o.steps[i].children {
			r := &o.steps[i].children[j]
			made := pl.group(r.ID) != nil && pl.group(r.ID).best != nil
			out = append(out, claim{region: r, g: g, p: p, child: true, made: made,
				current: c.current, version: min(r.Epoch.Version, top),
				best: c.best, term: c.term, index: c.index})
		}
	}
	return out
}

// isOld tells whether a replica is known to be old: an earlier repair counted its store as failed,
// or PD no longer has its region.
func (pl *planner) isOld(p *plan.PeerReport) bool {
	return pl.Abandoned(p.StoreID) || pl.DeletedInPD(p.RegionID)
}
