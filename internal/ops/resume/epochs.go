package resume

import (
	"context"
	"iter"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// PD may remember regions from before the repair. If such a region has a higher epoch than a
// repaired region that overlaps it, PD rejects the heartbeats of the repaired one. This file finds
// such regions. It walks the regions of PD and those of the plan together, in key order.

// countPDRegions counts the regions that PD knows, and those of them that are newer than an
// overlapping region of the repair.
func (r *run) countPDRegions(ctx context.Context, outline *plan.Plan) (known, newer int,
	err error) {
	// The plan is opened at the first call of next: as a rule, PD knows no regions.
	next, stop := iter.Pull2(newRegions(outline))
	defer stop()
	var repaired raftstate.Region
	var more bool
	for inPD, err := range r.pd.Regions(ctx, "") {
		if err == nil && known == 0 {
			repaired, err, more = next()
		}
		// PD sends keys in hex. As text, they keep their order.
		pdStart, pdEnd, isNewer := []byte(inPD.Start), []byte(inPD.End), false
		for ; err == nil && more; repaired, err, more = next() {
			start, end := []byte(repaired.StartKey.String()), []byte(repaired.EndKey.String())
			overlaps := keyrange.Overlaps(start, end, pdStart, pdEnd)
			isNewer = isNewer || overlaps && wouldReject(inPD, repaired)
			if keyrange.CompareEnds(end, pdEnd) >= 0 {
				break // stay on this region: it may overlap PD's next region, too
			}
		}
		if err != nil {
			return 0, 0, err
		}
		known++
		if isNewer {
			newer++
		}
	}
	return known, newer, nil
}

// newRegions yields the descriptors of the regions that a plan changes and keeps, in key order.
func newRegions(p *plan.Plan) iter.Seq2[raftstate.Region, error] {
	return func(yield func(raftstate.Region, error) bool) {
		for r, err := range p.AllRegions() {
			if err != nil {
				yield(raftstate.Region{}, err)
			} else if r.New.ID != 0 && !yield(r.New, nil) {
				return
			}
		}
	}
}

// wouldReject tells whether PD would reject a repaired region that overlaps inPD
// (tikv/pd release-8.5 pkg/core/region.go PreCheckPutRegion).
func wouldReject(inPD pdclient.Region, repaired raftstate.Region) bool {
	if inPD.Epoch.Version > repaired.Epoch.Version {
		return true
	}
	return inPD.ID == repaired.ID && inPD.Epoch.ConfVer > repaired.Epoch.ConfVer
}
