package decide

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Most regions of a large cluster are settled: they need no change, and are proven to lack no
// write. Their reports can stay packed, which saves memory. This file finds the other regions
// before the planner starts, and unpacks them.

// unpackUnsettled unpacks the regions that are not settled. The same pass finds the newest
// commit_ts in the unapplied entries of all packed regions, and the settled regions with a bound.
func unpackUnsettled(f *clusterinfo.Info, reports report.Input, opt plan.Options) (_ report.Input,
	newest mvcc.TS, settled []boundedRegion) {
	if reports.Packed.Len() == 0 {
		return reports, 0, nil
	}
	tester := newSettledTester(f, reports, opt)
	bounds := lowestTimestampBounds(reports)
	var unsettled []uint64
	g := new(RegionReplicas) // reused, to save an allocation for each region
	for r := range reports.Packed.Regions() {
		*g = RegionReplicas{id: r.ID, Peers: r.Live}
		tester.replicas.chooseBest(g)
		if !tester.isSettled(g) {
			unsettled = append(unsettled, r.ID)
		} else if bound := bounds[r.ID]; bound != 0 {
			settled = append(settled, newBoundedRegion(g, bound))
		}
		newest = max(newest, newestUnapplied(r.Live))
	}
	mayBePartial := regionsLackingLoggedKeys(settled, reports.Logged)
	return reports.Unpack(append(unsettled, mayBePartial...)), newest, settled
}

// settledTester applies the tests of the planner's later steps to one region at a time.
type settledTester struct {
	replicas *replicaSet    // chooses the best replica
	health   *clusterHealth // tells whether the region needs a change
	ends     *logEnds       // tells whether the best replica has all committed entries

	// hasAllCommitted reuses these, to save allocations for each region.
	scratchCandidate candidateRange
	scratchRange     AssignedRange
}

func newSettledTester(f *clusterinfo.Info, reports report.Input, opt plan.Options) *settledTester {
	in := &Input{Info: f, Opt: opt, Reports: reports}
	if in.completesLogs() { // this input skips the step completeLogs, which sets the field
		in.storeLostEntries = findStoresThatLostEntries(reports)
	}
	replicas := &replicaSet{Input: in}
	var noKeyMap *keyMap // the tests of a single region need none
	return &settledTester{replicas: replicas, health: newClusterHealth(replicas, noKeyMap),
		ends: newLogEnds(replicas, noKeyMap)}
}

// isSettled tells whether the region with the replicas g needs no change, and is proven to lack
// nothing.
func (t *settledTester) isSettled(g *RegionReplicas) bool {
	if g.best == nil || !t.health.replicasAgree(g) || t.health.DeletedInPD(g.id) ||
		t.ends.hasMinorityCommit(g) {
		return false
	}
	if t.health.Rewinds() && !t.health.isReadyForRewind(g) {
		return false
	}
	mayLackEntries := func(q raftstate.Peer) bool { return t.ends.logDamaged[q.StoreID] }
	return t.hasAllCommitted(g) && !slices.ContainsFunc(g.best.Region.Peers, mayLackEntries)
}

// hasAllCommitted tells whether the best replica is proven to have all committed entries.
func (t *settledTester) hasAllCommitted(g *RegionReplicas) bool {
	// CompleteUntil takes an AssignedRange. Make one in which the best replica serves all its keys.
	r := g.best.Region
	t.scratchCandidate = candidateRange{region: r, Survivors: g, Replica: g.best}
	t.scratchRange = AssignedRange{Start: r.StartKey, End: r.EndKey,
		candidateRange: &t.scratchCandidate}
	return t.ends.CompleteUntil(&t.scratchRange) == mvcc.MaxTS
}

// boundedRegion is a region in which some replica has no timestamp above bound.
type boundedRegion struct {
	keyrange.Span
	id    uint64
	bound mvcc.TS
}

func newBoundedRegion(g *RegionReplicas, bound mvcc.TS) boundedRegion {
	r := g.best.Region
	keys := keyrange.Span{Start: bytes.Clone(r.StartKey), End: bytes.Clone(r.EndKey)}
	return boundedRegion{id: g.id, Span: keys, bound: bound}
}

// lowestTimestampBounds returns the bound for each boundedRegion, by region id. A region is missing
// if none of its replicas reports a bound.
func lowestTimestampBounds(reports report.Input) map[uint64]mvcc.TS {
	bounds := map[uint64]mvcc.TS{}
	for _, a := range reports.Activity {
		if a.Bound != 0 {
			bounds[a.RegionID] = min(cmp.Or(bounds[a.RegionID], a.Bound), a.Bound)
		}
	}
	return bounds
}

// regionsLackingLoggedKeys returns the regions that look settled, but may be part of a partial
// transaction. regions must be in key order.
//
// Say a raft log shows a committed transaction with start_ts 100, and a key in a region whose bound
// is 90. A replica of that region cannot have the key, so findEarlyMissing must examine the region.
func regionsLackingLoggedKeys(regions []boundedRegion, logged []*report.LoggedTxn) (ids []uint64) {
	var encoded []byte
	for _, committed := range logged {
		for _, key := range committed.Keys {
			encoded = mvcc.EncodeBytes(encoded[:0], key)
			if r := keyrange.At(regions, encoded); r != nil && r.bound < committed.StartTS {
				ids = append(ids, r.id)
			}
		}
	}
	return ids
}
