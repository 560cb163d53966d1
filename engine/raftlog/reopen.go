package raftlog

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// resume lets Open skip the files of raft-engine that it has replayed before. For example, a repair
// reads the files 1 to 9, adds file 10, and opens the directory again to verify it. resume copies
// the state after file 9 from the earlier Engine, so that only file 10 is replayed. files
// is the present listing of the directory.
//
// It returns false and changes nothing unless a full replay would have the same result. The old
// files must be unchanged, except that the last one may have lost its unreadable tail.
func (r *recovery) resume(before *Engine, files []logFile) (resumed bool, err error) {
	if before == nil || len(before.files) == 0 || len(files) < len(before.files) {
		return false, nil
	}
	if before.requestedMode != r.requestedMode {
		return false, nil
	}
	// A salvage can fall back to a more tolerant recovery mode than the requested one. Only another
	// salvage may reuse such a state.
	if before.mode != before.requestedMode && !r.salvage {
		return false, nil
	}
	// The old files must come first in the listing, and only append files may follow them.
	known, reports := slices.Clone(before.files), slices.Clone(before.report.Files)
	added := files[len(known):]
	for i, listed := range files[:len(known)] {
		old, rep := &known[i], &reports[i]
		precedesAdded := i == len(known)-1 && len(added) > 0
		switch {
		case listed.path != old.path:
			return false, nil
		case precedesAdded && added[0].queue != Append:
			return false, nil
		case precedesAdded && old.queue == Append && rep.Stop != "":
			// The earlier replay stopped before the end of this file (rep.Stop has the reason). An
			// edit cuts such a tail off before it adds a file. Verify that, and record a clean end.
			if cut, err := endsAtValid(r.fs, listed, *old, *rep); err != nil || !cut {
				return false, err
			}
			old.size, old.modTime = listed.size, listed.modTime
			rep.Size, rep.Stop, rep.Tail, rep.Behind, rep.Lost = listed.size, "", TailNone, 0, false
		case listed.size != old.size || !listed.modTime.Equal(old.modTime):
			return false, nil
		}
	}
	r.mode, r.files = before.mode, known
	r.blocks, r.isResumed = slices.Clip(before.blocks), true
	r.kept.inherit(&before.kept)
	r.report.Files, r.report.DroppedAtomic = reports, before.report.DroppedAtomic
	// Copy the state of each raft group. The replay keeps the append queue and the rewrite queue
	// apart, but before.groups has them merged. byQueue still has both parts of each group with
	// data in the rewrite queue. All other groups come from the append queue alone.
	for id, g := range before.groups {
		if q, ok := before.byQueue[id]; ok {
			r.rewritten[id], g = q.rewritten.clone(), q.appended
		}
		if g != nil {
			r.appended[id] = g.clone()
		}
	}
	// past indexes the compacted entries that are still in the files. It covers only the old files.
	if len(added) == 0 {
		r.past = before.past.withEngine(r.Engine)
	}
	return true, nil
}

// HasSameLog tells whether the entries of a region are the same bytes of the same files as in
// before, which was the Options.Before of e.
func (e *Engine) HasSameLog(before *Engine, region uint64) bool {
	now, old := e.groups[region], before.groups[region]
	return e.isResumed && now != nil && old != nil && now.first == old.first &&
		slices.Equal(now.entries, old.entries)
}

// endsAtValid tells whether a file has lost the bytes after its last good batch, and nothing else.
// It reads that batch back.
func endsAtValid(fs fsys.FS, listed, old logFile, rep FileReport) (bool, error) {
	// rep.Valid is the offset after the last good batch. If a torn batch was cut off, a full replay
	// would verify the entries of the batch that is now the last. So its result could differ.
	if listed.size != rep.Valid || rep.Torn || rep.BadHeader != "" || rep.Batches == 0 {
		return false, nil
	}
	f, err := fs.Open(listed.path)
	if err != nil {
		return false, errs.IO("open", listed.path, err)
	}
	defer f.Close()
	b := new(batch)
	err = readBatch(newWindow(f, listed.path, listed.size), old.lastBatch,
		signature(old.version, old.seq), b)
	if errors.As(err, new(*badBatch)) || errors.As(err, new(*badHeader)) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return b.end() == listed.size, nil
}
