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
	repaired := regionCursor{outline: outline}
	defer repaired.close()
	for inPD, err := range r.pd.Regions(ctx, "") {
		if err != nil {
			return 0, 0, err
		}
		known++
		rejected, err := repaired.advanceThrough(inPD)
		if err != nil {
			return 0, 0, err
		}
		if rejected > 0 {
			newer++
		}
	}
	return known, newer, nil
}

// regionCursor reads the repaired regions of a plan in key order. It opens the plan at its first
// use, because as a rule PD knows no regions.
type regionCursor struct {
	outline *undo.Outline
	next    func() (raftstate.Region, error, bool) // nil until the plan is open
	stop    func()

	valid  bool // false after the last region
	region raftstate.Region
	span   hexSpan // of region
}

// advanceThrough moves the cursor through the repaired regions that overlap inPD, and counts those
// that PD would reject.
func (c *regionCursor) advanceThrough(inPD pdclient.Region) (rejected int, err error) {
	if err := c.openOnce(); err != nil {
		return 0, err
	}
	pdSpan := hexSpan{inPD.Start, inPD.End}
	for c.valid {
		if c.span.overlaps(pdSpan) && wouldReject(inPD, c.region) {
			rejected++
		}
		if c.span.reachesEndOf(pdSpan) {
			break // stay on this region: it may overlap PD's next region, too
		}
		if err := c.advance(); err != nil {
			return 0, err
		}
	}
	return rejected, nil
}

// openOnce puts a new cursor on the first region.
func (c *regionCursor) openOnce() error {
	if c.next != nil {
		return nil
	}
	c.next, c.stop = iter.Pull2(c.outline.NewRegions())
	return c.advance()
}

func (c *regionCursor) advance() error {
	region, err, valid := c.next()
	if err != nil {
		return err
	}
	c.region, c.valid = region, valid
	c.span = hexSpan{region.StartKey.String(), region.EndKey.String()}
	return nil
}

func (c *regionCursor) close() {
	if c.stop != nil {
		c.stop()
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

// hexSpan is a range of keys in hex, as PD sends them. An empty end is the end of all keys.
type hexSpan struct{ start, end string }

func (s hexSpan) endsAfter(key string) bool { return s.end == "" || key < s.end }

func (s hexSpan) overlaps(other hexSpan) bool {
	return s.endsAfter(other.start) && other.endsAfter(s.start)
}

func (s hexSpan) reachesEndOf(other hexSpan) bool {
	return s.end == "" || (other.end != "" && other.end <= s.end)
}
