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
	// If before had to leave its requested mode to salvage, this recovery must allow that, too.
	if before == nil || len(before.files) == 0 || len(files) < len(before.files) ||
		before.requestedMode != r.requestedMode ||
		(before.mode != before.requestedMode && !r.salvage) {
		return false, nil
	}
	// The old files must come first in the listing, and only append files may follow them.
	known, reports := slices.Clone(before.files), slices.Clone(before.report.Files)
	added := files[len(known):]
	for i, now := range files[:len(known)] {
		was, rep := &known[i], &reports[i]
		followed := i == len(known)-1 && len(added) > 0
		switch {
		case now.path != was.path, followed && added[0].queue != Append:
			return false, nil
		case followed && was.queue == Append && rep.Stop != "":
			// An edit truncates the last file before it adds one.
			if cut, err := endsAtValid(r.fs, now, *was, *rep); !cut {
				return false, err
			}
			was.size, was.modTime = now.size, now.modTime
			rep.Size, rep.Stop, rep.Tail, rep.Behind = now.size, "", TailNone, 0
		case now.size != was.size || !now.modTime.Equal(was.modTime):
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
func endsAtValid(fs base.FS, now, was logFile, rep FileReport) (bool, error) {
	// After a torn batch, the engine verifies the entries of the batch before it.
	if now.size != rep.Valid || rep.Torn || rep.BadHeader != "" || rep.Batches == 0 {
		return false, nil
	}
	f, err := fs.Open(now.path)
	if err != nil {
		return false, base.IO("open", now.path, err)
	}
	defer f.Close()
	b := new(batch)
	err = readBatch(newWindow(f, now.path, now.size), was.lastBatch,
		signature(was.version, was.seq), b)
	if errors.As(err, new(*badBatch)) || errors.As(err, new(*badHeader)) {
		return false, nil
	}
	return err == nil && b.end() == now.size, err
}
