package salvage

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file finds the loss that remains after a healing: which keys of a region still lack records,
// and about how many rows are lost.
//
// Three types look alike. A rocks.Gap is the key range of an unreadable block or SST, and may touch
// many regions. A replicastate.Gap is a span in one region, with a column family; "" means any. A
// replicastate.Damage is a replicastate.Gap that the raft logs could not fill. It is Certain if
// records are known to be lost. Otherwise the damaged file may have had no record in that span.

// Damage returns the spans in which a region may still lack records; nil if there are none. Call it
// after restoreFromLogs has restored records, and FindBroken has looked for missing values.
func (h *Plan) Damage(r scan.Region) (out []replicastate.Damage) {
	region, db := r.State.Region, h.Store.DB
	all := replicastate.Gap{Start: region.StartKey, End: region.EndKey}
	// The lost part of a write-ahead log can have had any key of the region.
	if h.walOf(r) == walLost {
		out = append(out, replicastate.Damage{Span: all.Span, CF: h.onlyCFLostInWAL(r),
			Cause: replicastate.LossWAL})
	}
	// The region state or the apply state may be lost. Then nothing tells which log entries the
	// data have, so any key may lack records.
	if h.hasStateInGap(r) {
		out = append(out, replicastate.Damage{Gap: all, Cause: replicastate.LossSST})
	}
	for _, g := range db.Gaps() {
		if in, ok := rowrestore.SpanOf(g.First, g.Last).Cut(region.StartKey, region.EndKey); ok &&
			g.CF != scan.CFRaft {
			out = append(out, h.damageIn(g, in)...)
		}
	}
	// A value of RawKV has no write record, so FindBroken cannot notice its loss.
	if lost, ok := h.lostBlobs[r.ID]; ok && h.mayBeRaw(lost) {
		if in, ok := lost.Cut(region.StartKey, region.EndKey); ok {
			out = append(out, replicastate.Damage{Span: in, Cause: replicastate.LossSST})
		}
	}
	return condense(append(out, h.brokenRows(r)...))
}

// damageIn returns the damage that a gap has left in one region. Only the first element has the
// estimate of lost rows.
func (h *Plan) damageIn(g rocks.Gap, partInRegion keyrange.Span) (out []replicastate.Damage) {
	loss := h.cachedLossOf(g)
	for _, s := range loss.unrestored {
		if part, ok := s.Cut(partInRegion.Start, partInRegion.End); ok {
			d := loss.Damage
			d.Span = part
			if len(out) > 0 {
				d.Rows = 0
			}
			out = append(out, d)
		}
	}
	return out
}

// gapLoss is the loss that one rocks.Gap causes. Damage is the template for each region that the
// gap touches. It has no span yet, and its Rows are the share of one region.
type gapLoss struct {
	replicastate.Damage
	unrestored []keyrange.Span // the keys that the raft logs have not restored
}

// cachedLossOf calls lossOf once for each gap, which can touch many regions.
func (h *Plan) cachedLossOf(g rocks.Gap) *gapLoss {
	if h.gapLosses == nil {
		h.gapLosses = map[string]*gapLoss{}
	}
	id := g.CF + g.Path + string(g.First) + string(g.Last)
	if h.gapLosses[id] == nil {
		h.gapLosses[id] = h.lossOf(g)
	}
	return h.gapLosses[id]
}

// lossOf returns the keys of a gap that still lack records, and whether rows are lost for certain.
func (h *Plan) lossOf(g rocks.Gap) *gapLoss {
	mayBeRaw := h.mayBeRaw(rowrestore.SpanOf(g.First, g.Last))
	switch {
	case g.CF == scan.CFLock: // a lost lock is no lost row
		return h.possibleLoss(g, scan.CFLock)
	case g.CF == scan.CFWrite:
		return h.estimatedLoss(g, scan.CFWrite)
	case mayBeRaw: // each RawKV pair is a row
		return h.estimatedLoss(g, anyCF)
	}
	// The gap had values of transactions. After a search of the entire store, brokenRows reports
	// exactly the rows that have lost a value, and the gap adds no loss.
	if h.searchedAll {
		return &gapLoss{}
	}
	return h.possibleLoss(g, anyCF)
}

// possibleLoss returns the unrestored keys of a gap as a loss that is not certain.
func (h *Plan) possibleLoss(g rocks.Gap, reportedCF string) *gapLoss {
	span := rowrestore.SpanOf(g.First, g.Last)
	return &gapLoss{
		Damage: replicastate.Damage{
			Gap:    replicastate.Gap{CF: reportedCF},
			Cause:  replicastate.LossSST,
			Shared: span.ManyTables(), // any of these SQL tables may have had the rows
		},
		unrestored: keyrange.Outside([]keyrange.Span{span}, h.refilled),
	}
}

// estimatedLoss is possibleLoss, unless rows are lost for certain. It then divides their estimated
// number evenly among the regions of the gap.
func (h *Plan) estimatedLoss(g rocks.Gap, reportedCF string) *gapLoss {
	loss := h.possibleLoss(g, reportedCF)
	if lostRows, certain := h.estimateLostRows(g, loss.unrestored); certain {
		touched := h.Store.RegionFinder().Touching(ikey.Key{User: g.First}, ikey.Key{User: g.Last})
		regions := int64(max(1, len(touched)))
		loss.Certain, loss.Rows = true, (lostRows+regions-1)/regions
	}
	return loss
}

// mayBeRaw tells whether the default column family may have had rows of RawKV in a span. In API V2,
// raw keys begin with 'r'. In API V1, any key may be raw if the store has raw data, or shows no
// commit of a transaction.
func (h *Plan) mayBeRaw(s keyrange.Span) bool {
	if h.Store.Ident.APIVersion == raftstate.APIV2 {
		return keyrange.Overlaps(s.Start, s.End, []byte("r"), []byte("s"))
	}
	mode, err := h.Store.RawMode()
	modeUnknown := err != nil && !errs.Unreadable(err)
	newest, _ := h.Store.NewestCommit()
	return modeUnknown || mode != scan.RawNone || newest == 0
}

// fileOf returns the MANIFEST's record of the SST of a gap; nil if there is none.
func (h *Plan) fileOf(g rocks.Gap) *manifest.FileMeta {
	for _, f := range h.Store.DB.CF(g.CF).Files() {
		if f.Number == g.Number {
			return f.FileMeta
		}
	}
	if r := h.Store.DB.Rebuilt; r != nil {
		for _, f := range r.Lost {
			if f.Number == g.Number {
				return f.FileMeta
			}
		}
	}
	return nil
}

// brokenRows returns the rows of a region that lose a record because its value is lost. Readers
// miss the row only if that record was the newest one.
func (h *Plan) brokenRows(r scan.Region) (out []replicastate.Damage) {
	for _, b := range h.brokenIn(r.ID) {
		if gap, ok := b.gap(r.State.Region); ok && !b.losesOnlyLock {
			out = append(out, replicastate.Damage{Gap: gap, Cause: replicastate.LossSST,
				Certain: b.newest,
				Rows:    int64(replicastate.Btoi(b.newest))})
		}
	}
	return out
}

// condense keeps the report of a region short. If the list is long, it merges the elements of the
// same kind and table.
func condense(all []replicastate.Damage) (out []replicastate.Damage) {
	const most = 100
	if len(all) <= limits.Of(most) {
		return all
	}
	type kind struct {
		cf                        string
		cause                     replicastate.LossCause
		certain, shared, replaced bool
		table                     int64
	}
	index := map[kind]int{}
	for _, d := range all {
		k := kind{d.CF, d.Cause, d.Certain, d.Shared, d.ReplacedAt != 0, keyrange.TableOf(d.Start)}
		i, ok := index[k]
		if !ok {
			index[k], out = len(out), append(out, d)
			continue
		}
		o := &out[i]
		o.Rows, o.ReplacedAt = o.Rows+d.Rows, max(o.ReplacedAt, d.ReplacedAt)
		o.Span = o.Hull(d.Span)
	}
	return out
}
