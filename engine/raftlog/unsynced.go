package raftlog

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// raft-engine drops the end of a queue's last file from the first bytes that do not decode. This
// file tells whether these bytes were synced, and so are damaged. The engine leaves such an end by
// itself, too:
//
//   - On a full disk it begins a new file, and cannot write the header.
//   - A power cut saves any pages of the batches that were not synced yet. The other pages keep
//     their former content: zeros, or the batches of a recycled file.

// IsCutShort tells whether the file has, or should have, more than the engine reads: a header, the
// entries of its last batch, or intact batches after Valid. Only Lost says that this is damage.
func (f *FileReport) IsCutShort() bool { return f.BadHeader != "" || f.Torn || f.Behind > 0 }

// examineEnd sets Behind and Lost for the last file of a queue, whose scan has stopped early.
func (r *recovery) examineEnd(lf *logFile, scanned *fileScan, report *FileReport) error {
	f, err := r.fs.Open(lf.path)
	if err != nil {
		return errs.IO("open", lf.path, err)
	}
	defer f.Close()
	w := newWindow(f, lf.path, lf.size)
	versions := []uint64{lf.version}
	if scanned.badHead != nil {
		versions = []uint64{2, 1}
	}
	var sig uint32
	for _, version := range versions {
		sig = signature(version, lf.seq)
		if report.Behind, err = findIntactBatchAfter(w, sig, report.Valid); err != nil {
			return err
		} else if report.Behind > 0 {
			break
		}
	}
	if !report.IsCutShort() || lf.size == 0 {
		return nil
	}
	if !r.mayBeRecycled(lf) {
		// The bad bytes end at the next intact batch, with the torn batch, or with the header.
		end := max(report.Behind, scanned.tornEnd, int64(headerLenV2))
		blank, err := hasBlankSector(w, report.Valid, end)
		if report.Lost = !blank; err != nil || report.Lost {
			return err
		}
	}
	if lf.queue == Append && report.Behind > 0 {
		report.Lost, err = writesGroupTwice(w, sig, report.Behind)
	}
	return err
}

// mayBeRecycled tells whether a file may have had other content than zeros. The engine recycles
// only append files of version 2, and takes the first of them first.
func (r *recovery) mayBeRecycled(lf *logFile) bool {
	for _, first := range r.listed {
		if first.queue == Append {
			return lf.queue == Append && lf.version != 1 && first.seq != 1
		}
	}
	return false
}

// hasBlankSector is fsys.HasBlankSector for the bytes of a file between two offsets.
func hasBlankSector(w *window, from, end int64) (bool, error) {
	b, err := w.get(from, int(min(end, w.size, from+longestBatch)-from))
	return fsys.HasBlankSector(b, from), err
}

// writesGroupTwice tells whether two of the intact batches from off on have entries or a state of
// the same region. TiKV syncs such a batch before it writes the region again. So the first of the
// two was synced, and with it all bytes before it.
func writesGroupTwice(w *window, sig uint32, off int64) (bool, error) {
	firstWrite := map[uint64]int64{} // the offset of its batch, by group
	for b := new(batch); ; off = b.end() {
		err := readBatch(w, off, sig, b)
		if errors.As(err, new(*badBatch)) || errors.As(err, new(*badHeader)) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		for _, it := range b.items {
			if it.op != opEntries && it.op != opPut {
				continue
			}
			if at, seen := firstWrite[it.group]; seen && at != off {
				return true, nil
			}
			firstWrite[it.group] = off
		}
	}
}
