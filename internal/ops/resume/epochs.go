package resume

import (
	"context"
	"iter"

	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// PD may remember regions from before the repair. If such a region has a higher epoch than a
// repaired region that overlaps it, PD rejects the heartbeats of the repaired one. This file finds
// such regions. It walks the regions of PD and those of the plan together, in key order.

// countPDRegions counts the regions that PD knows, and those of them that are newer than an
// overlapping region of the repair.
func (r *run) countPDRegions(ctx context.Context, outline *undo.Outline) (known, newer int,
	err error) {
	// The plan is opened at the first call of next: as a rule, PD knows no regions.
	next, stop := iter.Pull2(outline.NewRegions())
	defer stop()
	var repaired raftstate.Region
	var more bool
	for inPD, err := range r.pd.Regions(ctx, "") {
		if err == nil && known == 0 {
			repaired, err, more = next()
		}
		pdSpan, isNewer := hexSpan{inPD.Start, inPD.End}, false
		for ; err == nil && more; repaired, err, more = next() {
			span := hexSpan{repaired.StartKey.String(), repaired.EndKey.String()}
			isNewer = isNewer || span.overlaps(pdSpan) && wouldReject(inPD, repaired)
			if span.reachesEndOf(pdSpan) {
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

// wouldReject tells whether PD would reject a repaired region that overlaps inPD
// (tikv/pd release-8.5 pkg/core/region.go PreCheckPutRegion).
func wouldReject(inPD pdclient.Region, repaired raftstate.Region) bool {
	if inPD.Epoch.Version > repaired.Epoch.Version {
		return true
	}
	return inPD.ID == repaired.ID && inPD.Epoch.ConfVer > repaired.Epoch.ConfVer
}

// hexSpan is a range of keys in hex, as PD sends them. An empty end is the end of all keys.
type hexSpan struct{ start, end string }

func (s hexSpan) endsAfter(key string) bool { return s.end == "" || key < s.end }

func (s hexSpan) overlaps(other hexSpan) bool {
	return s.endsAfter(other.start) && other.endsAfter(s.start)
}

func (s hexSpan) reachesEndOf(other hexSpan) bool {
	return s.end == "" || (other.end != "" && other.end <= s.end)
}
