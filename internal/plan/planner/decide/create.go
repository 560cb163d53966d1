package decide

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// After a repair, each key must belong to a region. A hole is an AssignedRange for which no store
// has a usable replica.
//
// This file plans new regions for the ranges that no existing region can keep. Each new region has
// a new id, one peer, and an empty raft log.

// createFrom creates a region for the range x, whose keys only a replica of another region has. The
// rows stay on the store of that replica.
//
// For example, region 7 has split [a, z) at m, and kept [m, z). The region of [a, m) is lost, but a
// lagging replica of region 7 still has these keys. They become a new region on its store.
func (cp *changePlanner) createFrom(x AssignedRange) {
	replica, oldRegion := x.Replica, x.Survivors
	r := cp.newRegion(x.Start, x.End, replica.StoreID)
	why := fmt.Sprintf("store %d has these keys, as a part of region %d", replica.StoreID,
		oldRegion.id)
	rp := plan.RegionPlan{ID: r.ID, Range: cp.rangeOf(r), Decision: plan.DecisionStale, Reason: why,
		New: r, Cause: plan.Cause{Kind: plan.CauseOldReplica},
		WinnerStore: replica.StoreID, KeptStores: []uint64{replica.StoreID},
		Loss: plan.RegionLoss{Certainty: loss.Possible}}
	// If the replica may lack rows even after it has applied its log, take them from other
	// replicas.
	afterLog := cp.replicas.follow(replica)
	join := cp.joinAndNote(&rp, replica, afterLog, x.Span(),
		cp.findRowSources(replica, afterLog, x.Span()))
	// Report the replica if it is out of date. noteStale may change rp.Decision.
	cp.noteStale(&rp, oldRegion, &x)
	if rp.Decision == plan.DecisionSplitOff {
		rp.Cause.Kind = plan.CauseNeighbour
	}
	cp.create(rp, plan.Action{Join: join})
}

// fillHole creates regions for the hole with the index at in cp.keys.ranges.
//
// Stores may still have rows in a hole, for example because a region record is lost. These rows are
// orphans. findOrphans divides the hole among such stores, and each part becomes a region that
// adopts the rows of its store. A hole without orphans becomes one empty region.
func (cp *changePlanner) fillHole(at int) {
	hole := cp.keys.Ranges[at]
	parts, answered := cp.findOrphans(hole)
	cp.effects.adopted[string(hole.Start)] = parts
	if len(parts) == 0 {
		parts = []orphans{{Start: hole.Start, End: hole.End, store: cp.storeFor(at)}}
	}
	for _, part := range parts {
		for _, p := range cp.peersInTheWay(part.store, AssignedRange{Start: part.Start,
			End: part.End}) {
			cp.destroyPeer(p, "its data cannot be used, and a new region takes its keys",
				withoutPeerOn(p.Region, p.StoreID))
		}
		r := cp.newRegion(part.Start, part.End, part.store)
		cp.noteHole(r, part, answered)
		rp := plan.RegionPlan{ID: r.ID, Range: cp.rangeOf(r), New: r, WinnerStore: part.store,
			KeptStores: []uint64{part.store}}
		if len(part.rows) == 0 {
			rp.Decision, rp.Reason = plan.DecisionCreate, "no survivor holds these keys"
			rp.Cause.Kind = plan.CauseNoReplica
			cp.notes.Lose(part.Span, plan.FateLost, replicastate.LossNoReplica)
			rp.Loss = plan.RegionLoss{Certainty: loss.Certain,
				Notes: []string{"all data of this range are lost"}}
		} else {
			rp.Decision, rp.Reason = plan.DecisionStale, "it holds rows of which no replica is left"
			rp.Cause.Kind = plan.CauseOrphanRows
			cp.notes.Lose(part.Span, plan.FatePossible, replicastate.LossNoReplica)
			rp.Loss = plan.RegionLoss{Certainty: loss.Possible,
				Notes: []string{"no record tells how old or how complete these rows are"}}
		}
		cp.create(rp, plan.Action{DeleteData: len(part.rows) == 0, Adopt: len(part.rows) > 0})
	}
}

// storeFor chooses the store for an empty region. It prefers the store of a neighbour, and a store
// where no live replica overlaps the range. When TiKV starts, it deletes the files of overlapping
// replicas without a log line.
func (cp *changePlanner) storeFor(at int) uint64 {
	var stores []uint64
	for _, i := range []int{at - 1, at + 1} {
		if i >= 0 && i < len(cp.keys.Ranges) && cp.keys.Ranges[i].HasReplica() {
			stores = append(stores, cp.keys.Ranges[i].Replica.StoreID)
		}
	}
	stores = append(stores, cp.StoreIDs()...)
	for _, s := range stores {
		if len(cp.peersInTheWay(s, cp.keys.Ranges[at])) == 0 {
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
		Data: cp.DataIn(o.Start, o.End), Adopted: clusterinfo.RowsOf(cp.Reports, o.rows),
		NotAsked: !answered}
	for _, s := range cp.StoreIDs() {
		if cp.Store(s).MendDeleted {
			// An undo of that mend may bring a replica back.
			hole.Undo = append(hole.Undo, cp.Store(s).DataDir)
		}
		if cp.Store(s).RegionsLost {
			hole.Lost = append(hole.Lost, s)
			cp.effects.StoreLacksRecords[s] = true
		}
	}
	cp.notes.AddProblem(hole)
	// The keys of TiDB's schema belong to no table, so their Table is 0.
	inSchema := func(h report.Held) bool { return h.Table == 0 && cp.SchemaIn(h.Start, h.End) }
	if cp.SchemaIn(o.Start, o.End) && !slices.ContainsFunc(o.rows, inSchema) {
		cp.notes.AddProblem(&problem.LostSchema{Region: r.ID, Store: o.store})
	}
}

// peersInTheWay returns the live peers of a store that overlap a hole. Their data are unusable:
// otherwise divideKeys would have used them for these keys.
func (cp *changePlanner) peersInTheWay(store uint64, x AssignedRange) []*report.PeerReport {
	return slices.DeleteFunc(cp.peersAt(store, x.Start, x.End), func(p *report.PeerReport) bool {
		return cp.replicas.IsUsable(p) || cp.effects.Deleted[p]
	})
}

// peerIndex is an index for peersAt. It has the live peers of one store, sorted by start key.
type peerIndex struct {
	peers []*report.PeerReport
	last  []int32 // last[i] is the index of the peer with the highest end key in peers[:i+1]
}

// end returns the highest end key in peers[:i+1].
func (r *peerIndex) end(i int) raftstate.Key { return r.peers[r.last[i]].Region.EndKey }

// peersAt returns the live peers of a store that overlap a range.
func (cp *changePlanner) peersAt(store uint64, start,
	end raftstate.Key) (out []*report.PeerReport) {
	// The first call sorts the peers of each store by start key. Peers can overlap, so their end
	// keys are not sorted. The search uses r.end(i) instead, the highest end key up to peer i.
	if cp.peersByKey == nil {
		cp.peersByKey = map[uint64]*peerIndex{}
		for _, s := range cp.StoreIDs() {
			cp.peersByKey[s] = &peerIndex{}
		}
		for i := range cp.replicas.Regions {
			for _, p := range cp.replicas.Regions[i].Peers {
				cp.peersByKey[p.StoreID].peers = append(cp.peersByKey[p.StoreID].peers, p)
			}
		}
		for _, r := range cp.peersByKey {
			slices.SortFunc(r.peers, func(a, b *report.PeerReport) int {
				return bytes.Compare(a.Region.StartKey, b.Region.StartKey)
			})
			r.last = make([]int32, len(r.peers))
			for i, p := range r.peers {
				r.last[i] = int32(i)
				if i > 0 && keyrange.CompareEnds(r.end(i-1), p.Region.EndKey) > 0 {
					r.last[i] = r.last[i-1]
				}
			}
		}
	}
	r := cp.peersByKey[store]
	i := sort.Search(len(r.last), func(i int) bool {
		return keyrange.StartBeforeEnd(start,
			r.end(i))
	})
	for ; i < len(r.peers) && keyrange.StartBeforeEnd(r.peers[i].Region.StartKey, end); i++ {
		if keyrange.StartBeforeEnd(start, r.peers[i].Region.EndKey) {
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
	a.Commits = cp.locksToCommit[string(rp.New.StartKey)]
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
