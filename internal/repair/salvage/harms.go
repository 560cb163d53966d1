package salvage

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file tells whether a replica may still lack records after the healing, and at which keys.
// Records are lost in four ways:
//   - A part of an SST is unreadable. DB.Gaps lists the key ranges of these parts.
//   - A record is "broken", such as a version without its value, and the healing deletes it.
//   - A part of the write-ahead logs is unreadable. DB.Salvaged is then set.
//   - Titan has lost values of RawKV.

// Harms describes the damage of a region for the report.
//
// For example, a bad block of the write column family had the rows a to f, and the raft logs have
// restored a to c. Keys is then a to f, and Damage is only d to f.
func (h *Plan) Harms(r scan.Region) collect.Harm {
	return collect.Harm{
		Lacks:    h.Lacks(r),       // why records may be missing; "": the replica is intact
		Keys:     h.gapKeys(r),     // where they may be missing
		Stops:    h.Stops[r.ID],    // why TiKV would not start with the replica
		Damage:   h.Damage(r),      // the spans that the raft logs could not fill
		Doubt:    h.doubt(r),       // which kinds of records to compare with another replica
		Guessed:  h.guessed[r.ID],  // the apply state was lost, and the new one is a guess
		LockedAt: h.lockedAt[r.ID], // the deleted stale locks were written up to this log index
	}
}

// Gaps returns why a region may lack records, and at which keys. why is "" if the region is intact.
// Otherwise nil keys mean any key.
func (h *Plan) Gaps(r scan.Region) (why string, keys []replicastate.Gap) {
	if why = h.Lacks(r); why != "" {
		keys = h.gapKeys(r)
	}
	return why, keys
}

// anyCF stands for a column family that is not known.
const anyCF = ""

// gapKeys returns the spans in which a region with gaps may lack records. nil means anywhere in the
// region: the damage has no known keys.
func (h *Plan) gapKeys(r scan.Region) []replicastate.Gap {
	var anywhere []replicastate.Gap
	gaps := h.gapsWithKnownKeys(r)
	// A damaged write-ahead log can have had any key. At best its column family is known.
	if h.walOf(r) != walIntact {
		cf := h.onlyCFLostInWAL(r)
		if cf == anyCF {
			return anywhere
		}
		entireRegion := keyrange.Span{Start: r.State.Region.StartKey, End: r.State.Region.EndKey}
		gaps = append(gaps, replicastate.Gap{Span: entireRegion, CF: cf})
	}
	if h.hasStateInGap(r) || h.hasLostRawValues(r) {
		return anywhere
	}
	return condenseGaps(gaps)
}

// condenseGaps is condense for gaps.
func condenseGaps(gaps []replicastate.Gap) (out []replicastate.Gap) {
	all := make([]replicastate.Damage, len(gaps))
	for i, g := range gaps {
		all[i].Gap = g
	}
	for _, d := range condense(all) {
		out = append(out, d.Gap)
	}
	return out
}

// gapsWithKnownKeys returns the keys of a region that are in unreadable parts of SSTs, and the rows
// that lose or gain a version when their broken records are deleted.
func (h *Plan) gapsWithKnownKeys(r scan.Region) (out []replicastate.Gap) {
	d := r.State.Region
	for _, g := range h.Store.DB.Gaps() {
		s, ok := rowrestore.SpanOf(g.First, g.Last).Cut(d.StartKey, d.EndKey)
		if ok && g.CF != scan.CFRaft {
			out = append(out, replicastate.Gap{Span: s, CF: g.CF})
		}
	}
	for _, b := range h.brokenIn(r.ID) {
		if gap, ok := b.gap(d); ok && b.leavesGap() {
			out = append(out, gap)
		}
	}
	return out
}

// Lacks returns why the data of a region may lack records that it has applied; "" if they are
// intact.
func (h *Plan) Lacks(r scan.Region) string {
	if h.hasUnreadableRows(r) {
		return "some of its rows cannot be read"
	}
	lost := h.countLostVersions(r)
	switch {
	case h.hasStateInGap(r):
		return "its records may be old"
	case h.hasLostRawValues(r):
		return "values of RawKV cannot be read"
	case lost > 0:
		return humanize.Plural(lost, "value of it is missing", "values of it are missing")
	case h.walOf(r) != walIntact:
		return "it may be missing writes of the damaged write-ahead log"
	}
	return ""
}

// hasUnreadableRows tells whether an unreadable part of an SST overlaps a region.
func (h *Plan) hasUnreadableRows(r scan.Region) bool {
	lower, upper := r.Bounds()
	return slices.ContainsFunc(h.Store.DB.Gaps(), func(g rocks.Gap) bool {
		return g.CF != scan.CFRaft && string(g.First) < string(upper) &&
			string(g.Last) >= string(lower)
	})
}

// countLostVersions counts the broken records of a region whose data are lost. A lock that can be
// committed or rolled back loses no data, so it alone leaves the replica intact.
func (h *Plan) countLostVersions(r scan.Region) (lost int) {
	for _, b := range h.brokenIn(r.ID) {
		if !b.losesOnlyLock {
			lost++
		}
	}
	return lost
}

// intactPredicate returns a function that tells whether a region has lost no record. Such a replica
// must not change, or it would differ from the others.
func (h *Plan) intactPredicate() func(region uint64) bool {
	known := map[uint64]bool{}
	return func(region uint64) bool {
		if _, ok := known[region]; !ok {
			r, ok := h.Store.Region(region)
			known[region] = ok && r.Live() && h.Lacks(r) == ""
		}
		return known[region]
	}
}

// hasLostRawValues tells whether Titan has lost values of a region that may be RawKV pairs. No
// write record points to such a value, so FindBroken does not notice its loss.
func (h *Plan) hasLostRawValues(r scan.Region) bool {
	lost, ok := h.lostBlobs[r.ID]
	return ok && h.mayBeRaw(lost)
}

// hasStateInGap tells whether the newest region state or apply state of a region may be lost. That
// is so if a damaged SST may have had one of them.
//
// It is also so if PD or another store had to give the descriptor back (Store.Restored). The
// exception is a store whose write-ahead logs have a hole (Salvaged): walOf covers that loss.
func (h *Plan) hasStateInGap(r scan.Region) bool {
	if h.isInGap(raftstate.RegionStateKey(r.ID)) || h.isInGap(raftstate.ApplyStateKey(r.ID)) {
		return true
	}
	return !h.Store.DB.Salvaged && slices.Contains(h.Store.Restored, r.ID)
}

// isInGap tells whether a damaged SST may have had the newest record of a key of the raft column
// family. It has not if TiKV has written the key again.
func (h *Plan) isInGap(key []byte) bool {
	db := h.Store.DB
	cf := db.CF(scan.CFRaft)
	if cf.GapAt(key) == nil {
		return false
	}
	p, err := cf.NewPass(key, append(bytes.Clone(key), 0))
	if err != nil {
		return true
	}
	// Find the sequence number of the newest record that TiKV has written.
	written := uint64(0)
	for ; p.Valid() && written == 0; p.Next() {
		if p.Seq() <= lastSeqOfTiKV(db) {
			written = p.Seq()
		}
	}
	if err := p.Close(); err != nil {
		return true
	}
	return slices.ContainsFunc(db.Gaps(), func(g rocks.Gap) bool {
		if g.CF != scan.CFRaft || bytes.Compare(key, g.First) < 0 ||
			bytes.Compare(key, g.Last) > 0 {
			return false
		}
		// The SST may have had a newer record, unless the original MANIFEST shows only older ones.
		f := h.fileOf(g)
		return f == nil || db.Rebuilt != nil || written <= f.LargestSeq
	})
}

// lastSeqOfTiKV returns the last sequence number that TiKV has written. Higher ones belong to the
// records that this repair has added to the view.
func lastSeqOfTiKV(db *rocks.DB) uint64 { return db.LastSeq - db.Overlaid() }
