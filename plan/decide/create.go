package decide

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file plans new regions, for keys that no existing region can keep. A hole is a piece of the
// key space of which no store has a usable replica.

// createFrom creates a new region for keys that only a replica of another region has. The data stay
// on the store of that replica.
func (cp *changePlanner) createFrom(x piece) {
	r := cp.newRegion(x.start, x.end, x.p.StoreID)
	why := fmt.Sprintf("store %d has these keys, as a part of region %d", x.p.StoreID, x.g.id)
	rp := plan.RegionPlan{ID: r.ID, Range: cp.rangeOf(r), Decision: plan.DecisionStale, Reason: why,
		New: r, Cause: plan.Cause{Kind: plan.CauseOldReplica},
		WinnerStore: x.p.StoreID, KeptStores: []uint64{x.p.StoreID},
		Loss: plan.Loss{Certainty: plan.LossPossible}}
	o := cp.replicas.follow(x.p)
	join := cp.joinAndNote(&rp, x.p, o, x.span(), cp.findRowSources(x.p, o, x.span()))
	cp.noteStale(&rp, x.g, &x)
	if rp.Decision == plan.DecisionSplitOff {
		rp.Cause.Kind = plan.CauseNeighbour
	}
	cp.create(rp, plan.Action{Join: join})
}

// fillHole creates regions for keys of which no survivor has a usable replica. They adopt the rows
// that stores still hold there. Without such rows, the region is empty.
func (cp *changePlanner) fillHole(at int) {
	x := cp.keys.pieces[at]
	all, answered := cp.findOrphans(x)
	cp.effects.adopted[string(x.start)] = all
	if len(all) == 0 {
		all = []orphans{{Span: plan.Span{Start: x.start, End: x.end}, store: cp.storeFor(at)}}
	}
	for _, o := range all {
		for _, p := range cp.peersInTheWay(o.store, piece{start: o.Start, end: o.End}) {
			cp.destroyPeer(p, "its data cannot be used, and a new region takes its keys",
				withoutPeerOn(p.Region, p.StoreID))
		}
		r := cp.newRegion(o.Start, o.End, o.store)
		cp.noteHole(r, o, answered)
		rp := plan.RegionPlan{ID: r.ID, Range: cp.rangeOf(r), New: r, WinnerStore: o.store,
			KeptStores: []uint64{o.store}}
		if len(o.rows) == 0 {
			rp.Decision, rp.Reason = plan.DecisionCreate, "no survivor holds these keys"
			rp.Cause.Kind = plan.CauseNoReplica
			cp.notes.lose(o.Span, plan.FateLost, plan.LossNoReplica)
			rp.Loss = plan.Loss{Certainty: plan.LossCertain,
				Notes: []string{"all data of this range are lost"}}
		} else {
			rp.Decision, rp.Reason = plan.DecisionStale, "it holds rows of which no replica is left"
			rp.Cause.Kind = plan.CauseOrphanRows
			cp.notes.lose(o.Span, plan.FatePossible, plan.LossNoReplica)
			rp.Loss = plan.Loss{Certainty: plan.LossPossible,
				Notes: []string{"no record tells how old or how complete these rows are"}}
		}
		cp.create(rp, plan.Action{DeleteData: len(o.rows) == 0, Adopt: len(o.rows) > 0})
	}
}

// storeFor chooses the store for an empty region. It prefers the store of a neighbour, and a store
// where no live replica overlaps the range. When TiKV starts, it deletes the files of overlapping
// replicas without a log line.
func (cp *changePlanner) storeFor(at int) uint64 {
	var stores []uint64
	for _, i := range []int{at - 1, at + 1} {
		if i >= 0 && i < len(cp.keys.pieces) && cp.keys.pieces[i].claim != nil {
			stores = append(stores, cp.keys.pieces[i].p.StoreID)
		}
	}
	stores = append(stores, cp.StoreIDs()...)
	for _, s := range stores {
		if len(cp.peersInTheWay(s, cp.keys.pieces[at])) == 0 {
			return s
		}
	}
	return stores[0]
}

// noteHole adds the problem Hole for the new region r. It names the stores that may explain the
// hole: a mend has deleted replicas there and can be undone, or region records are lost. answered
// is false if the stores have yet to count their rows.
//
// If the hole has keys of TiDB's schema, and r adopts no rows there, noteHole also adds LostSchema.
func (cp *changePlanner) noteHole(r raftstate.Region, o orphans, answered bool) {
	hole := &problem.Hole{Start: o.Start, End: o.End, Region: r.ID, Store: o.store,
		Data: cp.DataIn(o.Start, o.End), Adopted: cluster.RowsOf(cp.reports, o.rows),
		NotAsked: !answered}
	for _, s := range cp.StoreIDs() {
		if cp.Store(s).MendDeleted {
			hole.Undo = append(hole.Undo, cp.Store(s).DataDir)
		}
		if cp.Store(s).RegionsLost {
			hole.Lost = append(hole.Lost, s)
			cp.effects.lacking[s] = true
		}
	}
	cp.notes.addProblem(hole)
	inSchema := func(h plan.Held) bool { return h.Table == 0 && cp.SchemaIn(h.Start, h.End) }
	if cp.SchemaIn(o.Start, o.End) && !slices.ContainsFunc(o.rows, inSchema) {
		cp.notes.addProblem(&problem.LostSchema{Region: r.ID, Store: o.store})
	}
}

// peersInTheWay returns the live peers of a store that overlap a hole. Their data are unusable:
// otherwise divideKeys would have used them for these keys.
func (cp *changePlanner) peersInTheWay(store uint64, x piece) []*plan.PeerReport {
	return slices.DeleteFunc(cp.peersAt(store, x.start, x.end), func(p *plan.PeerReport) bool {
		return cp.replicas.isUsable(p) || cp.effects.destroyed[p]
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
func (cp *changePlanner) peersAt(store uint64, start, end raftstate.Key) (out []*plan.PeerReport) {
	// The first call sorts the peers of each store by start key. Peers can overlap, so their end
	// keys are not sorted. The search uses r.end(i) instead, the highest end key up to peer i.
	if cp.ranges == nil {
		cp.ranges = map[uint64]*ranges{}
		for _, s := range cp.StoreIDs() {
			cp.ranges[s] = &ranges{}
		}
		for i := range cp.replicas.groups {
			for _, p := range cp.replicas.groups[i].peers {
				cp.ranges[p.StoreID].peers = append(cp.ranges[p.StoreID].peers, p)
			}
		}
		for _, r := range cp.ranges {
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
	r := cp.ranges[store]
	i := sort.Search(len(r.last), func(i int) bool { return plan.StartBeforeEnd(start, r.end(i)) })
	for ; i < len(r.peers) && plan.StartBeforeEnd(r.peers[i].Region.StartKey, end); i++ {
		if plan.StartBeforeEnd(start, r.peers[i].Region.EndKey) {
			out = append(out, r.peers[i])
		}
	}
	return out
}

func (cp *changePlanner) newRegion(start, end raftstate.Key, store uint64) raftstate.Region {
	return raftstate.Region{ID: cp.newID(), StartKey: start, EndKey: end, Epoch: cp.NewEpoch(),
		Peers: []raftstate.Peer{{ID: cp.newID(), StoreID: store}}}
}

// create adds a region with an empty log to the plan. a says what happens to the data.
func (cp *changePlanner) create(rp plan.RegionPlan, a plan.Action) {
	const i, t = raftstate.InitLogIndex, raftstate.InitLogTerm
	s := plan.NewState{State: raftstate.Normal, Region: rp.New, Applied: i, AppliedTerm: t,
		Truncated: raftstate.TruncatedState{Index: i, Term: t},
		Last:      i, LastTerm: t, Commit: i, Term: t}
	a.Kind, a.RegionID, a.Reason, a.New = plan.ActionCreate, rp.ID, rp.Reason, s
	a.Commits = cp.commits[string(rp.New.StartKey)]
	cp.addAction(rp.WinnerStore, a)
	cp.changes.regions = append(cp.changes.regions, rp)
}

// newID returns an unused id. It is far above all ids that PD may allocate after its restart. The
// next steps for PD use the same margin.
func (cp *changePlanner) newID() uint64 {
	if cp.changes.lastID == 0 {
		cp.changes.lastID = cp.MaxID() + restart.IDMargin
	}
	cp.changes.lastID++
	return cp.changes.lastID
}
