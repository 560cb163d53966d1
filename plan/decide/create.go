package decide

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// createFrom creates a new region for keys that only a replica of another region has. The data stay
// on the store of that replica.
func (pl *planner) createFrom(x piece) {
	r := pl.newRegion(x.start, x.end, x.p.StoreID)
	why := fmt.Sprintf("store %d has these keys, as a part of region %d", x.p.StoreID, x.g.id)
	rp := plan.RegionPlan{ID: r.ID, Range: pl.rangeOf(r), Decision: plan.DecisionStale, Reason: why,
		New: r, Cause: plan.Cause{Kind: plan.CauseOldReplica},
		WinnerStore: x.p.StoreID, KeptStores: []uint64{x.p.StoreID},
		Loss: plan.Loss{Certainty: plan.LossPossible}}
	o := pl.follow(x.p)
	join := pl.joinAndNote(&rp, x.p, o, x.span(), pl.take(x.p, o, x.span()))
	pl.noteStale(&rp, x.g, &x)
	if rp.Decision == plan.DecisionSplitOff {
		rp.Cause.Kind = plan.CauseNeighbour
	}
	pl.create(rp, plan.Action{Join: join})
}

// fillHole creates regions for keys of which no survivor has a usable replica. They adopt the rows
// that stores still hold there. Without such rows, the region is empty.
func (pl *planner) fillHole(at int) {
	x := pl.pieces[at]
	all, asked := pl.findOrphans(x)
	pl.adopted[string(x.start)] = all
	if len(all) == 0 {
		all = []orphans{{Span: plan.Span{Start: x.start, End: x.end}, store: pl.storeFor(at)}}
	}
	for _, o := range all {
		for _, p := range pl.inTheWay(o.store, piece{start: o.Start, end: o.End}) {
			pl.tombstone(p, "its data cannot be used, and a new region takes its keys",
				without(p.Region, p.StoreID))
		}
		r := pl.newRegion(o.Start, o.End, o.store)
		pl.noteHole(r, o, asked)
		rp := plan.RegionPlan{ID: r.ID, Range: pl.rangeOf(r), New: r, WinnerStore: o.store,
			KeptStores: []uint64{o.store}}
		if len(o.rows) == 0 {
			rp.Decision, rp.Reason = plan.DecisionCreate, "no survivor holds these keys"
			rp.Cause.Kind = plan.CauseNoReplica
			pl.lose(o.Span, plan.FateLost, plan.LossNoReplica)
			rp.Loss = plan.Loss{Certainty: plan.LossCertain,
				Notes: []string{"all data of this range are lost"}}
		} else {
			rp.Decision, rp.Reason = plan.DecisionStale, "it holds rows of which no replica is left"
			rp.Cause.Kind = plan.CauseOrphanRows
			pl.lose(o.Span, plan.FatePossible, plan.LossNoReplica)
			rp.Loss = plan.Loss{Certainty: plan.LossPossible,
				Notes: []string{"no record tells how old or how complete these rows are"}}
		}
		pl.create(rp, plan.Action{DeleteData: len(o.rows) == 0, Adopt: len(o.rows) > 0})
	}
}

// storeFor chooses the store for an empty region. It prefers the store of a neighbour, and a store
// where no live replica overlaps the range. When TiKV starts, it deletes the files of overlapping
// replicas without a log line.
func (pl *planner) storeFor(at int) uint64 {
	var stores []uint64
	for _, i := range []int{at - 1, at + 1} {
		if i >= 0 && i < len(pl.pieces) && pl.pieces[i].claim != nil {
			stores = append(stores, pl.pieces[i].p.StoreID)
		}
	}
	stores = append(stores, pl.StoreIDs()...)
	for _, s := range stores {
		if len(pl.inTheWay(s, pl.pieces[at])) == 0 {
			return s
		}
	}
	return stores[0]
}

// noteHole adds the problems of a region that fills a hole.
func (pl *planner) noteHole(r raftstate.Region, o orphans, asked bool) {
	hole := &problem.Hole{Start: o.Start, End: o.End, Region: r.ID, Store: o.store,
		Data: pl.DataIn(o.Start, o.End), Adopted: cluster.RowsOf(pl.in, o.rows), NotAsked: !asked}
	for _, s := range pl.StoreIDs() {
		if pl.Store(s).MendDeleted {
			hole.Undo = append(hole.Undo, pl.Store(s).DataDir)
		}
		if pl.Store(s).RegionsLost {
			hole.Lost = append(hole.Lost, s)
			pl.lacking[s] = true
		}
	}
	pl.problem(hole)
	if pl.SchemaIn(o.Start, o.End) && !slices.ContainsFunc(o.rows, func(h plan.Held) bool {
		return h.Table == 0 && pl.SchemaIn(h.Start, h.End)
	}) {
		pl.problem(&problem.LostSchema{Region: r.ID, Store: o.store})
	}
}

// inTheWay returns the live peers of a store that overlap a hole. Their data are unusable:
// otherwise the sweep would have used them for these keys.
func (pl *planner) inTheWay(store uint64, x piece) []*plan.PeerReport {
	return slices.DeleteFunc(pl.peersAt(store, x.start, x.end), func(p *plan.PeerReport) bool {
		return pl.usable(p) || pl.destroyed[p]
	})
}

// ranges are the live peers of a store, by start key.
type ranges struct {
	peers []*plan.PeerReport
	last  []int32 // the index of the peer with the last end key, of those up to an index
}

// end returns the last end key of the peers up to an index.
func (r *ranges) end(i int) raftstate.Key { return r.peers[r.last[i]].Region.EndKey }

// peersAt returns the live peers of a store that overlap a range.
func (pl *planner) peersAt(store uint64, start, end raftstate.Key) (out []*plan.PeerReport) {
	if pl.ranges == nil {
		pl.ranges = map[uint64]*ranges{}
		for _, s := range pl.StoreIDs() {
			pl.ranges[s] = &ranges{}
		}
		for i := range pl.groups {
			for _, p := range pl.groups[i].peers {
				pl.ranges[p.StoreID].peers = append(pl.ranges[p.StoreID].peers, p)
			}
		}
		for _, r := range pl.ranges {
			slices.SortFunc(r.peers, func(a, b *plan.PeerReport) int {
				return bytes.Compare(a.Region.StartKey, b.Region.StartKey)
			})
			r.last = make([]int32, len(r.peers))
			for i, p := range r.peers {
				r.last[i] = int32(i)
				if i > 0 && plan.CompareEnds(r.end(i-1), p.Region.EndKey) > 0 {
					r.last[i] = r.last[i-1]
				}
			}
		}
	}
	r := pl.ranges[store]
	i := sort.Search(len(r.last), func(i int) bool { return plan.StartBeforeEnd(start, r.end(i)) })
	for ; i < len(r.peers) && plan.StartBeforeEnd(r.peers[i].Region.StartKey, end); i++ {
		if plan.StartBeforeEnd(start, r.peers[i].Region.EndKey) {
			out = append(out, r.peers[i])
		}
	}
	return out
}

func (pl *planner) newRegion(start, end raftstate.Key, store uint64) raftstate.Region {
	return raftstate.Region{ID: pl.newID(), StartKey: start, EndKey: end, Epoch: pl.NewEpoch(),
		Peers: []raftstate.Peer{{ID: pl.newID(), StoreID: store}}}
}

// create adds a region with an empty log to the plan. a says what happens to the data.
func (pl *planner) create(rp plan.RegionPlan, a plan.Action) {
	const i, t = raftstate.InitLogIndex, raftstate.InitLogTerm
	s := plan.NewState{State: raftstate.Normal, Region: rp.New, Applied: i, AppliedTerm: t,
		Truncated: raftstate.TruncatedState{Index: i, Term: t},
		Last:      i, LastTerm: t, Commit: i, Term: t}
	a.Kind, a.RegionID, a.Reason, a.New = plan.ActionCreate, rp.ID, rp.Reason, s
	a.Commits = pl.commits[string(rp.New.StartKey)]
	pl.actions[rp.WinnerStore] = append(pl.actions[rp.WinnerStore], a)
	pl.regions = append(pl.regions, rp)
}
