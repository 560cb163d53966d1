package decide

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"sync"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Most regions of a large cluster are settled: they need no change, and are proven to lack no
// write. To save memory, their reports stay in the compact plan.Packed, and the plan only counts
// them as healthy. This file chooses the regions to unpack.
//
// An unpacked region has a group: its surviving replicas. The planner also divides the key space
// into pieces, each with the claim of the replica that will serve it. A packed region has no group,
// and adjacent packed regions share one piece without a claim.
//
// The plan must be the same as if all regions were unpacked. So if a step looks up a packed region
// by id or by key, the planner notes it in toUnpack, and starts again with that region unpacked.

// unpackRequests are the packed regions that the planner has looked for.
type unpackRequests struct {
	// mu guards regions, because eachGroup runs in parallel.
	mu      sync.Mutex
	regions []uint64
}

func (n *unpackRequests) add(ids ...uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.regions = append(n.regions, ids...)
}

// unpackNamed unpacks the regions for which opt names a fault, such as replicas that differ or that
// cannot apply their log. For a mend, or the rewind of a single store, it unpacks all regions:
// these repairs have rules for each one.
func unpackNamed(in plan.Input, opt plan.Options) plan.Input {
	rewindsOneStore := opt.ToTS != 0 && len(in.Stores) == 1
	if opt.Mend != nil || rewindsOneStore {
		return in.UnpackAll()
	}
	var ids []uint64
	for _, d := range opt.Examination.Differences {
		ids = append(ids, d.Region)
		for _, parent := range d.Unsplit {
			ids = append(ids, parent)
		}
	}
	for _, p := range opt.Examination.Ingests {
		ids = append(ids, p.Region)
	}
	for _, at := range slices.Concat(opt.Unreadable, opt.Stuck) {
		ids = append(ids, at.Region)
	}
	return in.Unpack(ids)
}

// unpackUnsettled unpacks the regions that are not settled. It also returns the newest commit_ts in
// the unapplied entries of all packed regions.
func unpackUnsettled(f *cluster.Facts, in plan.Input, opt plan.Options) (_ plan.Input,
	newest mvcc.TS) {
	if in.Packed.Len() == 0 {
		return in, 0
	}
	// isSettled applies the tests of the planner's later steps to one region at a time. Build just
	// enough of their state for that.
	known := &input{Facts: f, opt: opt, reports: in}
	if known.completesLogs() {
		known.storeLostEntries = findStoresThatLostEntries(in)
	}
	replicas := &replicaSet{input: known}
	health, ends := newDiagnosis(replicas, nil), newLogEnds(replicas, nil)
	// A Bound is at or above every timestamp of a replica. Keep the lowest of each region.
	bounds := map[uint64]mvcc.TS{}
	for _, a := range in.Activity {
		if a.Bound != 0 {
			bounds[a.RegionID] = min(cmp.Or(bounds[a.RegionID], a.Bound), a.Bound)
		}
	}
	var toUnpack []uint64
	// The settled regions that have a bound, and their ranges, in key order.
	var settledIDs []uint64
	var settledSpans []plan.Span
	g, x := new(group), &piece{claim: new(claim)}
	for r := range in.Packed.Regions() {
		*g = group{id: r.ID, peers: r.Live}
		replicas.chooseBest(g)
		settled := isSettled(health, ends, g, x) // also sets x
		if !settled {
			toUnpack = append(toUnpack, r.ID)
		} else if bounds[r.ID] != 0 {
			settledIDs = append(settledIDs, r.ID)
			settledSpans = append(settledSpans,
				plan.Span{Start: bytes.Clone(x.start), End: bytes.Clone(x.end)})
		}
		newest = max(newest, newestUnapplied(r.Live))
	}
	var key []byte
	// A region that looks settled may still be part of a torn transaction. Say a raft log shows a
	// committed transaction with start_ts 100, and a key in a region whose bound is 90. A replica
	// of that region cannot have the key. Unpack the region, so that findEarlyTears examines it.
	for _, t := range in.Logged {
		for _, user := range t.Keys {
			key = mvcc.EncodeBytes(key[:0], user)
			i := sort.Search(len(settledSpans),
				func(i int) bool { return plan.StartBeforeEnd(key, settledSpans[i].End) })
			if i < len(settledSpans) && bounds[settledIDs[i]] < t.StartTS &&
				bytes.Compare(settledSpans[i].Start, key) <= 0 {
				toUnpack = append(toUnpack, settledIDs[i])
			}
		}
	}
	return in.Unpack(toUnpack), newest
}

// isSettled tells whether a packed region needs no change, and is proven to lack nothing. If so, it
// has set x to the piece of the region. The caller reuses x, to save an allocation for each region.
func isSettled(health *diagnosis, ends *logEnds, g *group, x *piece) bool {
	if g.best == nil || !health.replicasAgree(g) || health.DeletedInPD(g.id) ||
		ends.hasMinorityCommit(g) {
		return false
	}
	if health.rewinds() && !health.isReadyForRewind(g) {
		return false
	}
	r := g.best.Region
	x.start, x.end, *x.claim = r.StartKey, r.EndKey, claim{region: r, group: g, replica: g.best}
	// The best replica must have all committed entries, of any time (MaxTS). And no peer may be on
	// a store whose raft logs can lack entries.
	return ends.completeUntil(x) == mvcc.MaxTS && !slices.ContainsFunc(r.Peers,
		func(q raftstate.Peer) bool { return ends.logDamaged[q.StoreID] })
}

// markPacked tells the pieces of packed regions from holes: keys that no replica has. Neither has a
// claim. It sets packed on each such piece that exactly matches a run of adjacent packed regions.
//
// If a run borders on a hole, both lie in one larger piece. markPacked then asks to unpack the
// first and the last region of the run, whose claims will separate the two.
func (km *keyMap) markPacked() {
	for _, run := range km.reports.Packed.Runs() {
		x := &piecesIn(km.pieces, run.Start, run.End)[0]
		x.packed = !x.hasReplica() && bytes.Equal(x.start, run.Start) && bytes.Equal(x.end, run.End)
		if !x.packed {
			km.replicas.toUnpack.add(run.First, run.Last)
		}
	}
}
