package heal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file finds the loss that remains after a healing: which keys of a region still lack records,
// and about how many rows are lost.
//
// Three types look alike. A rocks.Gap is the key range of an unreadable block or SST, and may touch
// many regions. A plan.Gap is a span in one region, with a column family; "" means any. A
// plan.Damage is a plan.Gap that the raft logs could not fill. It is Certain if records are known
// to be lost. Otherwise the damaged file may have had no record in that span.

// Damage returns the spans in which a region may still lack records; nil if there are none. Call it
// after FromLogs has restored records, and FindBroken has looked for missing values.
func (h *Healing) Damage(r scan.Region) (out []plan.Damage) {
	region, db := r.State.Region, h.Store.DB
	all := plan.Gap{Span: plan.Span{Start: region.StartKey, End: region.EndKey}}
	// The lost part of a write-ahead log can have had any key of the region.
	if h.walOf(r) == walLost {
		out = append(out, plan.Damage{Gap: plan.Gap{Span: all.Span, CF: h.onlyCFLostInWAL(r)},
			Cause: plan.LossWAL})
	}
	// The region state or the apply state may be lost. Then nothing tells which log entries the
	// data have, so any key may lack records.
	if h.hasStateInGap(r) {
		out = append(out, plan.Damage{Gap: all, Cause: plan.LossSST})
	}
	for _, g := range db.Gaps() {
		if in, ok := rows.SpanOf(g.First, g.Last).Cut(region.StartKey, region.EndKey); ok &&
			g.CF != scan.CFRaft {
			out = append(out, h.damageIn(g, in)...)
		}
	}
	// A value of RawKV has no write record, so FindBroken cannot notice its loss.
	if lost, ok := h.lostBlobs[r.ID]; ok && h.mayBeRaw(lost) {
		if in, ok := lost.Cut(region.StartKey, region.EndKey); ok {
			out = append(out, plan.Damage{Gap: plan.Gap{Span: in}, Cause: plan.LossSST})
		}
	}
	return condense(append(out, h.brokenRows(r)...))
}

// noteLostBlob notes a key whose value in a Titan blob file is lost. lostBlobs has one span for
// each region, from its first such key to its last. The keys must come in ascending order.
func (h *Healing) noteLostBlob(region uint64, key []byte) {
	s := rows.SpanOf(key, key)
	if first, ok := h.lostBlobs[region]; ok {
		s.Start = first.Start
	} else if h.lostBlobs == nil {
		h.lostBlobs = map[uint64]plan.Span{}
	}
	h.lostBlobs[region] = s
}

// damageIn returns the damage that a gap has left in one region. in is the part of the gap inside
// that region. Only the first element has the estimate of lost rows.
func (h *Healing) damageIn(g rocks.Gap, in plan.Span) (out []plan.Damage) {
	// A gap can touch many regions, so its cost is cached.
	id := g.CF + g.Path + string(g.First) + string(g.Last)
	c := h.gapLosses[id]
	if c == nil {
		c = h.lossOf(g)
		if h.gapLosses == nil {
			h.gapLosses = map[string]*gapLoss{}
		}
		h.gapLosses[id] = c
	}
	for _, s := range c.unrestored {
		if part, ok := s.Cut(in.Start, in.End); ok {
			d := c.Damage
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
	plan.Damage
	unrestored []plan.Span // the keys that the raft logs have not restored
}

// lossOf returns the keys of a gap that still lack records. If rows are lost for certain, it
// estimates their number, and divides it evenly among the regions of the gap.
func (h *Healing) lossOf(g rocks.Gap) *gapLoss {
	gapSpan := rows.SpanOf(g.First, g.Last)
	// Shared means that the gap covers several SQL tables, and any of them may have had the rows.
	cost := &gapLoss{Damage: plan.Damage{Cause: plan.LossSST, Shared: gapSpan.ManyTables()},
		unrestored: plan.Outside([]plan.Span{gapSpan}, h.refilled)}
	// Only lost write records and lost raw pairs go on to the estimate of rows. A lost lock is no
	// lost row. The cases with !raw are gaps in the values of transactions, in the default column
	// family. brokenRows counts those rows exactly.
	switch raw := h.mayBeRaw(gapSpan); {
	case g.CF == scan.CFLock:
		cost.CF = g.CF
		return cost
	case g.CF == scan.CFWrite:
		cost.CF = g.CF
	case !raw && h.searchedAll: // FindBroken has found each row that has lost its value
		return &gapLoss{}
	case !raw:
		return cost
	}
	// Only the first and the last key of the gap are known to have been in the file. If the raft
	// logs have restored both ends, the rest may have been empty, and no loss is certain.
	file := h.fileOf(g)
	if file == nil || len(cost.unrestored) == 0 {
		return cost
	}
	firstKeyLost := bytes.Equal(cost.unrestored[0].Start, gapSpan.Start)
	lastKeyLost := bytes.Equal(cost.unrestored[len(cost.unrestored)-1].End, gapSpan.End)
	if !firstKeyLost && !lastKeyLost {
		return cost
	}
	// The estimate can be twice too high. So if the raft logs have restored more than half of it,
	// they may have restored all rows, and the loss is not certain.
	restored := h.countRestoredRows(g)
	lostRows := h.estimateRows(g, file) - restored
	if lostRows < restored {
		return cost
	}
	touched := h.Store.RegionFinder().Touching(ikey.Key{User: g.First}, ikey.Key{User: g.Last})
	regions := int64(max(1, len(touched)))
	cost.Certain, cost.Rows = true, (lostRows+regions-1)/regions
	return cost
}

// countRestoredRows counts the rows in a gap that have got a record back from the raft logs. Such
// records are in the overlay, and so have the last db.Overlaid sequence numbers. After an error, it
// returns an upper bound: the number of all restored records.
func (h *Healing) countRestoredRows(g rocks.Gap) (n int64) {
	db := h.Store.DB
	if h.Restored == 0 {
		return 0
	}
	p, err := db.CF(g.CF).NewPass(g.First, append(bytes.Clone(g.Last), 0))
	if err != nil {
		return h.Restored
	}
	var last []byte
	for ; p.Valid(); p.Next() {
		row, _ := mvcc.RowBorder(p.User())
		if p.Kind() == ikey.KindPut && p.Seq() > db.LastSeq-db.Overlaid() &&
			!bytes.Equal(row, last) {
			n, last = n+1, append(last[:0], row...)
		}
	}
	if cmp.Or(p.Err(), p.Close()) != nil {
		return h.Restored
	}
	return n
}

// mayBeRaw tells whether the default column family may have had rows of RawKV in a span. In API V2,
// raw keys begin with 'r'. In API V1, any key may be raw if the store has raw data, or shows no
// commit of a transaction.
func (h *Healing) mayBeRaw(s plan.Span) bool {
	if h.Store.Ident.APIVersion == raftstate.APIV2 {
		return plan.Overlaps(s.Start, s.End, []byte("r"), []byte("s"))
	}
	mode, err := h.Store.RawMode()
	modeUnknown := err != nil && !base.Unreadable(err)
	newest, _ := h.Store.NewestCommit()
	return modeUnknown || mode != scan.RawNone || newest == 0
}

// fileOf returns the MANIFEST's record of the SST of a gap; nil if there is none.
func (h *Healing) fileOf(g rocks.Gap) *manifest.FileMeta {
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

// estimateRows estimates the rows of a gap in the SST f; 0: unknown. If f opens, the gap is taken
// to be one average block. If the gap is all of f, the estimate is the size of f, times the rows
// per byte of other SSTs in its column family.
func (h *Healing) estimateRows(g rocks.Gap, f *manifest.FileMeta) int64 {
	const samples = 16
	cf := h.Store.DB.CF(g.CF)
	if n, blocks := rowsOf(cf, f); n > 0 {
		return max(1, n/blocks)
	}
	if !bytes.Equal(g.First, f.Smallest.User) || !bytes.Equal(g.Last, f.Largest.User) {
		return 0
	}
	// The SSTs of a similar size have a similar share of metadata and of old versions.
	others := slices.Clone(cf.Files())
	distance := func(o rocks.LevelFile) int64 {
		return max(int64(o.Size), int64(f.Size)) - min(int64(o.Size), int64(f.Size))
	}
	slices.SortStableFunc(others, func(a, b rocks.LevelFile) int {
		return cmp.Compare(distance(a), distance(b))
	})
	var count, size float64
	for _, o := range others[:min(samples, len(others))] {
		if n, _ := rowsOf(cf, o.FileMeta); n > 0 {
			count, size = count+float64(n), size+float64(o.Size)
		}
	}
	return int64(count * float64(f.Size) / max(size, 1))
}

// rowsOf returns the rows and the data blocks of an SST; 0, 0 if it does not open.
func rowsOf(cf *rocks.CF, f *manifest.FileMeta) (n, blocks int64) {
	t, done, err := cf.Table(f)
	if err != nil {
		return 0, 0
	}
	p := t.Props()
	n, blocks = int64(p.NumEntries-min(p.NumDeletions, p.NumEntries)), int64(t.Blocks())
	if v := p.All[mvcc.PropNumRows]; len(v) == 8 && cf.Meta.Name == scan.CFWrite {
		n = int64(binary.BigEndian.Uint64([]byte(v)))
	}
	if err := done(); err != nil || blocks == 0 {
		return 0, 0
	}
	return n, blocks
}

// brokenRows returns the rows of a region that lose a record because its value is lost. Readers
// miss the row only if that record was the newest one.
func (h *Healing) brokenRows(r scan.Region) (out []plan.Damage) {
	d := r.State.Region
	for _, b := range h.broken {
		if b.region != r.ID || b.losesOnlyLock {
			continue
		}
		if s, ok := rows.SpanOf(b.rowKey, b.rowKey).Cut(d.StartKey, d.EndKey); ok {
			out = append(out, plan.Damage{Gap: plan.Gap{Span: s}, Cause: plan.LossSST,
				Certain: b.newest, Rows: int64(plan.Btoi(b.newest))})
		}
	}
	return out
}

// condense keeps the report of a region short. If the list is long, it merges the elements of the
// same kind and table.
func condense(all []plan.Damage) (out []plan.Damage) {
	const most = 100
	if len(all) <= most {
		return all
	}
	type kind struct {
		cf              string
		cause           plan.LossCause
		certain, shared bool
		table           int64
	}
	index := map[kind]int{}
	for _, d := range all {
		k := kind{d.CF, d.Cause, d.Certain, d.Shared, plan.TableOf(d.Start)}
		i, ok := index[k]
		if !ok {
			index[k], out = len(out), append(out, d)
			continue
		}
		o := &out[i]
		o.Rows += d.Rows
		if bytes.Compare(d.Start, o.Start) < 0 {
			o.Start = d.Start
		}
		if plan.CompareEnds(d.End, o.End) > 0 {
			o.End = d.End
		}
	}
	return out
}
