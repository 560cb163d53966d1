package salvage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// An unreadable part of an SST does not tell how many rows it had. This file estimates that number
// from the properties of the SST, or of similar ones.

// estimateLostRows tells whether a gap has lost rows for certain, and if so, about how many.
// unrestored are the parts of the gap that the raft logs could not fill.
func (h *Plan) estimateLostRows(g rocks.Gap, unrestored []keyrange.Span) (lost int64,
	certain bool) {
	file := h.fileOf(g)
	if file == nil || len(unrestored) == 0 {
		return 0, false
	}
	// Only the first and the last key of the gap are known to have been in the file. If the raft
	// logs have restored both ends, the rest may have been empty.
	span := rowrestore.SpanOf(g.First, g.Last)
	firstKeyLost := bytes.Equal(unrestored[0].Start, span.Start)
	lastKeyLost := bytes.Equal(unrestored[len(unrestored)-1].End, span.End)
	if !firstKeyLost && !lastKeyLost {
		return 0, false
	}
	restored := h.countRestoredRows(g)
	if rows, blocks := rowsOf(h.Store.DB.CF(g.CF), file); rows > 0 {
		// The file opens, so the gap is taken to be one average block. But a block of long rows has
		// only a few, and those from the raft logs may be all.
		return max(1, rows/blocks), restored == 0
	}
	// This estimate can be double the true number. So if the raft logs have restored more than half
	// of it, they may have restored all rows.
	lost = h.estimateRows(g, file) - restored
	return lost, lost >= restored
}

// countRestoredRows counts the rows in a gap that have got a record back from the raft logs.
// After an error, it returns an upper bound: the number of all restored records.
func (h *Plan) countRestoredRows(g rocks.Gap) (n int64) {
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
		if p.Kind() == ikey.KindPut && p.Seq() > lastSeqOfTiKV(db) &&
			!bytes.Equal(row, last) {
			n, last = n+1, append(last[:0], row...)
		}
	}
	if cmp.Or(p.Err(), p.Close()) != nil {
		return h.Restored
	}
	return n
}

// estimateRows estimates the rows of a gap that is all of the SST f; 0: unknown. That is the size
// of f, times the rows per byte of other SSTs in its column family.
func (h *Plan) estimateRows(g rocks.Gap, f *manifest.FileMeta) int64 {
	const samples = 16
	cf := h.Store.DB.CF(g.CF)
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
