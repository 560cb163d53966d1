package wal

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// A power cut saves any pages of the records that were not synced yet. The other pages read as
// zeros. RocksDB stops at the first of them, and opens with an earlier state, as after a torn end.
// But ddrescue leaves zeros, too, and RocksDB does not record most syncs. So only the caller can
// know that no synced record is among the dropped ones.

// MayBeUnsynced tells whether a power cut explains all problems of a replay without Salvage. The
// replayed records then have no hole. in is the input of that replay.
//
// passesTornEnd is for RocksDB before 6.16. Unlike Replay, it continues with the next WAL after a
// torn end, and so opens with a hole.
func (r *Report) MayBeUnsynced(fs fsys.FS, in ReplayInput, passesTornEnd bool) (bool, error) {
	kinds := []ProblemKind{MidCorruption, TailCorruption, DroppedWAL, SilentLoss}
	isOtherKind := func(p *Problem) bool { return !slices.Contains(kinds, p.Kind) }
	if r.SkipsRecords || slices.ContainsFunc(r.Problems, isOtherKind) {
		return false, nil
	}
	for i, l := range r.Logs {
		if len(l.Damage) == 0 {
			continue
		}
		isDropped := func(later *LogReport) bool { return later.DroppedBatches > 0 }
		if last := l.fatalDamage(); passesTornEnd && last != nil && last.Kind.Torn() &&
			slices.ContainsFunc(r.Logs[i+1:], isDropped) {
			return false, nil
		}
		// RocksDB syncs all older WALs before a flush, and may record their sizes.
		d := l.Damage[0]
		synced, tracked := in.Tracked[l.Number]
		if len(in.Ahead(l.Number)) > 0 ||
			tracked && synced != NoSyncedSize && synced > uint64(d.Offset) {
			return false, nil
		}
		if d.Torn() || d.Kind == ZeroGap || d.Kind == ZeroInFragment {
			continue
		}
		if blank, err := d.hasBlankSector(fs); err != nil || !blank {
			return false, err
		}
	}
	return true, nil
}

// hasBlankSector tells whether the unreadable bytes have only zeros in one sector.
func (d *Damage) hasBlankSector(fs fsys.FS) (bool, error) {
	f, err := fs.Open(d.Path)
	if err != nil {
		return false, errs.IO("open", d.Path, err)
	}
	defer f.Close()
	// A fragmented record begins in earlier blocks, but its bad part is in the last one.
	from := max(d.Offset, d.Offset+d.Bytes-BlockSize)
	b := make([]byte, d.Offset+d.Bytes-from)
	err = fsys.ReadFullAt(f, d.Path, b, from)
	return fsys.HasBlankSector(b, from), err
}

// DropUnsynced takes the problems for a torn end. Call it only after MayBeUnsynced.
func (r *Report) DropUnsynced() { r.Problems, r.TornTail = nil, true }
