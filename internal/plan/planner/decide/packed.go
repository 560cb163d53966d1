package decide

import (
	"bytes"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// Most regions of a large cluster are settled: they need no change, and are proven to lack no
// write. To save memory, their reports stay in the compact report.Packed, and the plan only counts
// them as healthy. settled.go finds the regions that are not settled. This file has the other
// reasons to unpack a region.
//
// A packed region has no RegionReplicas. Adjacent ones share one AssignedRange without a candidate.
//
// The plan must be the same as if all regions were unpacked. So if a step looks up a packed region
// by id or by key, the planner notes it in toUnpack, and starts again with that region unpacked.

// unpackRequests are the packed regions that the planner has looked for.
type unpackRequests struct {
	// mu guards regions, because eachRegion runs in parallel.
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
func unpackNamed(in report.Input, opt plan.Options) report.Input {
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

// markPacked sets packed on each range that exactly matches a run of adjacent packed regions.
// Without that flag, such a range would look like a hole: keys that no replica has.
//
// If a run borders on a hole, both lie in one larger range. markPacked then asks to unpack the
// first and the last region of the run, whose candidates will separate the two.
func (km *keyMap) markPacked() {
	for _, run := range km.Reports.Packed.Runs() {
		x := &RangesIn(km.Ranges, run.Start, run.End)[0]
		x.Packed = !x.HasReplica() && bytes.Equal(x.Start, run.Start) && bytes.Equal(x.End, run.End)
		if !x.Packed {
			km.replicas.toUnpack.add(run.First, run.Last)
		}
	}
}
