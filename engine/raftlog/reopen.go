package raftlog

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// resume copies the state of before, an Engine that has read the same directory earlier, so that
// Open only replays the newer files. That makes it cheap to verify an edit. files is the present
// listing.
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
	// If before had to leave its requested mode to salvage, this recovery must allow that, too.
	if before.mode != before.requestedMode && !r.salvage {
		return false, nil
	}
	// The old files must come first in the listing, and only append files may follow them.
	known, reports := slices.Clone(before.files), slices.Clone(before.report.Files)
	added := files[len(known):]
	for i, listed := range files[:len(known)] {
		old, rep := &known[i], &reports[i]
		followed := i == len(known)-1 && len(added) > 0
		switch {
		case listed.path != old.path:
			return false, nil
		case followed && added[0].queue != Append:
			return false, nil
		case followed && old.queue == Append && rep.Stop != "":
			// An edit truncates the last file before it adds one.
			if cut, err := endsAtValid(r.fs, listed, *old, *rep); err != nil || !cut {
				return false, err
			}
			old.size, old.modTime = listed.size, listed.modTime
			rep.Size, rep.Stop, rep.Tail, rep.Behind = listed.size, "", TailNone, 0
		case listed.size != old.size || !listed.modTime.Equal(old.modTime):
			return false, nil
		}
	}
	r.mode, r.files = before.mode, known
	r.blocks, r.cache = slices.Clip(before.blocks), before.cache
	r.report.Files, r.report.DroppedAtomic = reports, before.report.DroppedAtomic
	// The replay needs the two queues apart. byQueue has both parts of each group with data in the
	// rewrite queue. All other groups come from the append queue alone.
	for id, g := range before.groups {
		if q, ok := before.byQueue[id]; ok {
			r.rewritten[id], g = q.rewritten.clone(), q.appended
		}
		if g != nil {
			r.appended[id] = g.clone()
		}
	}
	if len(added) == 0 {
		r.past = before.past.withEngine(r.Engine)
	}
	return true, nil
}

// endsAtValid tells whether a file has lost the bytes after its last good batch, and nothing else.
// It reads that batch back.
func endsAtValid(fs base.FS, listed, old logFile, rep FileReport) (bool, error) {
	// After a torn batch, the engine verifies the entries of the batch before it.
	if listed.size != rep.Valid || rep.Torn || rep.BadHeader != "" || rep.Batches == 0 {
		return false, nil
	}
	f, err := fs.Open(listed.path)
	if err != nil {
		return false, base.IO("open", listed.path, err)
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
