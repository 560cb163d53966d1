package lostfiles

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// This file finds the holes in a store's series of write-ahead logs. wals.go tries to fill them.

// replay reads the write-ahead logs that st needs, also after damage, and keeps no records. It
// returns the report, and the wal.Witness: the MANIFEST's evidence of logs and ingested SSTs. The
// witness is nil if ldb repair has written the MANIFEST.
func (s *search) replay(fs fsys.FS, db database, st *manifest.State) (*wal.Report, *wal.Witness,
	error) {
	names, err := fs.List(db.dir)
	if err != nil {
		return nil, nil, errs.IO("list", db.dir, err)
	}
	in := st.ReplayInput(db.walDir)
	in.Witness, in.Salvage = st.Witness(names), true
	rep, err := wal.Replay(fs, in, func(wal.Record) error { return nil })
	return rep, in.Witness, err
}

// hole is a run of write-ahead logs that are missing or damaged.
type hole struct {
	// left and right are the intact logs around the hole; nil if there is none on that side.
	left, right *wal.LogReport
	// numbers are the log numbers that are known to be in the hole, ascending.
	numbers []uint64
	// damagedSizes has the bytes that are left of each damaged log, by number. A replacement must
	// not be shorter.
	damagedSizes map[uint64]int64
}

// findHoles returns the holes before, between and after the intact logs of a replay.
func findHoles(rep *wal.Report, st *manifest.State) (out []*hole) {
	hasProblem := map[uint64]bool{} // by log number; the problems also name the missing logs
	for _, p := range rep.Problems {
		hasProblem[p.Log] = true
	}
	damagedSizes := map[uint64]int64{}
	var intact []*wal.LogReport
	for _, l := range rep.Logs {
		switch {
		case l.Skipped: // obsolete
		case needsReplacement(l, st, hasProblem[l.Number]):
			damagedSizes[l.Number] = l.Size - l.Zeros
		default:
			intact = append(intact, l)
		}
	}
	suspects := slices.AppendSeq(slices.Collect(maps.Keys(hasProblem)), maps.Keys(damagedSizes))
	slices.Sort(suspects)
	suspects = slices.Compact(suspects)

	var left *wal.LogReport
	for _, right := range append(intact, nil) {
		h := &hole{left: left, right: right, damagedSizes: damagedSizes}
		for _, n := range suspects {
			if h.has(n) {
				h.numbers = append(h.numbers, n)
			}
		}
		// An intact log can have a problem, too, such as missing sequence numbers after it.
		leftHasProblem := left != nil && hasProblem[left.Number]
		if len(h.numbers) > 0 || leftHasProblem {
			out = append(out, h)
		}
		left = right
	}
	return out
}

// needsReplacement tells whether a log is empty, shorter than the MANIFEST says, or damaged.
func needsReplacement(l *wal.LogReport, st *manifest.State, hasProblem bool) bool {
	syncedSize, tracked := st.WALs[l.Number]
	short := tracked && syncedSize != wal.NoSyncedSize && syncedSize > uint64(l.Size)
	// A torn end is normal after a crash, unless the replay has found a problem in this log.
	damaged := slices.ContainsFunc(l.Damage, func(d *wal.Damage) bool {
		return !d.Torn() || hasProblem
	})
	return l.Records == 0 || short || damaged
}

// has tells whether a log of this number is in the hole.
func (h *hole) has(n uint64) bool {
	return (h.left == nil || n > h.left.Number) && (h.right == nil || n < h.right.Number)
}
