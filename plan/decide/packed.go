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

// Most regions of a large cluster are settled: the plan only counts them as healthy. They stay in
// plan.Packed, and have no group. A run of them is one piece without a claim.
//
// The plan is the same as if all regions were unpacked. Loops over groups and pieces can leave the
// settled regions out. If a step looks one up by its id or by a key, the planner notes that it
// needs the region, and starts again with the region unpacked.

// needs are the packed regions that the planner has looked for.
type needs struct {
	// mu guards regions, because eachGroup runs in parallel.
	mu      sync.Mutex
	regions []uint64
}

func (n *needs) add(ids ...uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.regions = append(n.regions, ids...)
}

// unpackNamed unpacks the regions that the examination names. A mend, and the rewind of one store,
// have rules for all regions.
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
	// isSettled uses the methods of the later steps. Their structs have no groups here, and get one
	// region at a time.
	known := &input{Facts: f, opt: opt, reports: in}
	if known.completesLogs() {
		known.forgetful = findForgetful(in)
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
	var ids, active []uint64
	var spans []plan.Span // of active
	g, x := new(group), &piece{claim: new(claim)}
	for r := range in.Packed.Regions() {
		*g = group{id: r.ID, peers: r.Live}
		replicas.chooseBest(g)
		settled := isSettled(health, ends, g, x) // also sets x
		if !settled {
			ids = append(ids, r.ID)
		} else if bounds[r.ID] != 0 {
			active = append(active, r.ID)
			spans = append(spans, plan.Span{Start: bytes.Clone(x.start), End: bytes.Clone(x.end)})
		}
		newest = max(newest, newestUnapplied(r.Live))
	}
	var key []byte
	// A region may have a torn transaction if it ends before the start of a committed transaction
	// with a key in it. Unpack it for endsBefore.
	for _, t := range in.Logged {
		for _, user := range t.Keys {
			key = mvcc.EncodeBytes(key[:0], user)
			i := sort.Search(len(spans),
				func(i int) bool { return plan.StartBeforeEnd(key, spans[i].End) })
			if i < len(spans) && bounds[active[i]] < t.StartTS &&
				bytes.Compare(spans[i].Start, key) <= 0 {
				ids = append(ids, active[i])
			}
		}
	}
	return in.Unpack(ids), newest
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
	x.start, x.end, *x.claim = r.StartKey, r.EndKey, claim{region: r, g: g, p: g.best}
	return ends.completeUntil(x) == mvcc.MaxTS && !slices.ContainsFunc(r.Peers,
		func(q raftstate.Peer) bool { return ends.logDamaged[q.StoreID] })
}

// markPacked marks the pieces of the packed regions. Where such regions border on a hole, the
// planner needs the one at the border.
func (km *keyMap) markPacked() {
	for _, run := range km.reports.Packed.Runs() {
		x := &piecesIn(km.pieces, run.Start, run.End)[0]
		x.packed = x.claim == nil && bytes.Equal(x.start, run.Start) && bytes.Equal(x.end, run.End)
		if !x.packed {
			km.replicas.needs.add(run.First, run.Last)
		}
	}
}
