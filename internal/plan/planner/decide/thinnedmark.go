package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// Each store runs GC by itself. In a rewind to a T below the GC safe point, one replica may
// therefore lack versions of T that another still has. That replica is "thinned". This file marks
// its report, so that the planner treats it like a damaged replica, and fills it from the others.

// markThinned changes the report p to say that the replica may lack records at any key.
//
// A report has no field for "thinned". Two flags together have the right effect:
//   - Differs says that a comparison has found the gap, and no damaged file.
//   - Restored keeps the gap out of the loss statement, as if the raft log had filled it. The plan
//     already tells the operator that GC may have deleted rows.
//
// A replica that has other gaps does not get Restored, because that would hide their losses.
func markThinned(p *report.PeerReport) {
	if wasIntact := p.Gaps == ""; wasIntact {
		p.Gaps = "its rows at T differ from those of another replica"
		p.Restored = true
	}
	p.Differs = true
	// Extend the gaps to all keys, but leave the reported losses as they are.
	p.Damage = p.Damages() // without this list, the entire gap could count as a loss
	p.GapKeys = nil        // a gap without keys covers the entire region
}

// isThinned tells whether the only gaps of a replica are those of markThinned.
func isThinned(p *report.PeerReport) bool { return p.Differs && p.Restored }

// markLagging keeps a lagging replica from winning only because GC has thinned all others.
// farBehind are the replicas that lag too far for the examination to compare them fully.
//
// For example, stores 1 and 2 are at log index 900 and thinned, and store 3 is at 500. The planner
// prefers a replica without gaps, so it would keep store 3, and lose 400 entries. markLagging marks
// store 3 as thinned, too. The longest log then wins, and store 3 only supplies rows.
func markLagging(differences []plan.Difference, farBehind []report.RegionStore,
	peers []*report.PeerReport) {
	thinned := thinnedReplicas(differences)
	for _, d := range differences {
		isBehind := func(store uint64) bool { return slices.Contains(farBehind, d.On(store)) }
		isGoodChoice := func(store uint64) bool { return !isBehind(store) && !thinned[d.On(store)] }
		if slices.ContainsFunc(d.Stores, isGoodChoice) {
			continue
		}
		for _, store := range d.Stores {
			if !isBehind(store) {
				continue
			}
			if p := editPeer(peers, d.On(store)); p != nil {
				markThinned(p)
			}
		}
	}
}

// thinnedReplicas returns the replicas that only lack records, and have no wrong one. One such
// difference is enough: a replica that has yet to apply a split is compared once for each new
// region.
func thinnedReplicas(differences []plan.Difference) map[report.RegionStore]bool {
	thinned := map[report.RegionStore]bool{}
	for _, d := range differences {
		for _, store := range d.Damaged { // GC or damage explains why these stores differ
			if !d.Faults[store].Wrong {
				thinned[d.On(store)] = true
			}
		}
	}
	return thinned
}
