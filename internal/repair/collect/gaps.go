package collect

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file tells the planner which replicas may lack records. c.gaps gathers that by region, from
// three causes:
//   - An earlier run of mend has kept a damaged replica: loadMendGaps.
//   - The store is not healed, and has unreadable SSTs: findUnreadableRegions.
//   - This run has healed damaged files: addHarm in harm.go.
//
// At the end, reportGaps copies the result into the report of the replica.

// replicaGaps says why and where one replica may lack records. The zero value means intact.
type replicaGaps struct {
	reason     string             // for the operator; a later cause replaces it
	keys       []replicastate.Gap // empty if the keys are unknown
	mendReason string             // the reason that an earlier mend has left, if any
}

func (g replicaGaps) isIntact() bool      { return g.reason == "" }
func (g replicaGaps) mayLackAnyKey() bool { return !g.isIntact() && len(g.keys) == 0 }

// isOnlyFromMend tells whether there is no new damage, which would have replaced the reason.
func (g replicaGaps) isOnlyFromMend() bool { return g.reason == g.mendReason }

// loadMendGaps reads from the undo files which replicas earlier runs of mend have kept with gaps,
// and whether they have deleted replicas. After a mend the files look intact, so only the undo
// files tell.
func (c *collector) loadMendGaps(repairs []*journal.Tx) error {
	mended, err := c.store.Mended(repairs)
	if err != nil {
		return err
	}
	c.gaps = map[uint64]replicaGaps{}
	for region, reason := range mended.Gaps {
		c.gaps[region] = replicaGaps{reason: reason, mendReason: reason}
	}
	unchangedSinceMend := mended.After == c.head.Fingerprint
	if unchangedSinceMend { // otherwise the details no longer hold
		c.mendDetails = mended.Kept
	}
	// Tell the planner if undo may bring back replicas that a mend has deleted. Deleted has the
	// store's fingerprint after each such mend.
	if slices.ContainsFunc(mended.Deleted, c.mayBeUnchangedSince) {
		c.head.MendDeleted = true
	}
	return nil
}

func (c *collector) mayBeUnchangedSince(earlier replicastate.Fingerprint) bool {
	var unknown replicastate.Fingerprint
	return earlier == unknown || earlier == c.head.Fingerprint
}

// findUnreadableRegions finds the regions that may have rows in a part of an SST that cannot be
// read.
func (c *collector) findUnreadableRegions() {
	for _, unreadable := range c.store.DB.Gaps() {
		if !slices.Contains(rowrestore.Families, unreadable.CF) {
			continue
		}
		keys := replicastate.Gap{Span: rowrestore.SpanOf(unreadable.First, unreadable.Last)}
		// A gap in the default column family is reported with an empty CF, which means all
		// families. It is not known here which write records and locks point to the lost values.
		if unreadable.CF != scan.CFDefault {
			keys.CF = unreadable.CF
		}
		first, last := ikey.Key{User: unreadable.First}, ikey.Key{User: unreadable.Last}
		for _, region := range c.finder.Touching(first, last) {
			c.addUnreadableKeys(region, keys, unreadable.Err)
		}
	}
}

func (c *collector) addUnreadableKeys(region uint64, keys replicastate.Gap, cause error) {
	gaps := c.gaps[region]
	if !gaps.mayLackAnyKey() { // do not narrow "any key" to these keys
		gaps.keys = append(gaps.keys, keys)
	}
	gaps.reason = "some of its rows cannot be read: " + errs.Reason(cause)
	c.gaps[region] = gaps
}

// reportGaps copies the gaps of a replica into p, its report.
func (c *collector) reportGaps(p *report.PeerReport) {
	gaps := c.gaps[p.RegionID]
	if gaps.isIntact() {
		return
	}
	p.Gaps = gaps.reason
	if !gaps.isOnlyFromMend() {
		p.GapKeys = gaps.keys
		return
	}
	p.Mended = true
	details := c.mendDetails[p.RegionID] // empty if the store has changed since the mend
	p.GapKeys, p.Damage = details.GapKeys, details.Damage
	p.Restored, p.Doubt = details.Restored, details.Doubt
}
