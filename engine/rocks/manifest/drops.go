package manifest

import (
	"cmp"
	"slices"
	"time"
)

// TiKV deletes a large key range, such as a dropped SQL table, by removing its SSTs with
// DeleteFilesInRange. That leaves no tombstone for these records, only an edit in the MANIFEST.
// This file collects such edits, and dates them roughly by the flushes and ingests around them.

// Drop is an edit that deletes SSTs and adds none. DeleteFilesInRange writes such an edit, and so
// does a compaction whose output is empty.
type Drop struct {
	CF    uint32
	Files []*FileMeta
	// Top is the lowest level number of the files. DeleteFilesInRange takes no file from level 0,
	// and a compaction takes its tombstones from above the last level.
	Top int

	// edit lets noteDrop put the files of one edit into one Drop.
	edit *Edit
}

// tick is a flush or an ingest. Edits have no time, but the SSTs of these two have one.
type tick struct {
	at    time.Time
	seq   uint64 // LastSeq after the edit
	drops int    // the number of earlier drops
}

// noteDrop records a file that e deletes, if e is a Drop. It ignores an edit with a LogNumber, such
// as that of a repair.
func (p *editTrail) noteDrop(e *Edit, f liveFile) {
	if len(e.NewFiles) > 0 || e.LogNumber != nil {
		return
	}
	if n := len(p.drops); n == 0 || p.drops[n-1].edit != e {
		p.drops = append(p.drops, Drop{CF: e.CF, Top: f.level, edit: e})
	}
	d := &p.drops[len(p.drops)-1]
	d.Files, d.Top = append(d.Files, f.file), min(d.Top, f.level)
}

// noteTime adds a tick if e is a flush or an ingest with a known time. It also notes a column
// family that e creates. A compaction gives no tick: it may have begun hours before its edit, and a
// file that only changes its level keeps its time.
func (p *editTrail) noteTime(s *State, e *Edit) {
	if e.AddCF != nil {
		p.created = append(p.created, e.CF)
	}
	if len(e.DeletedFiles) > 0 || len(e.NewFiles) == 0 {
		return
	}
	if at := e.NewFiles[0].File.Created(); !at.IsZero() {
		p.clock = append(p.clock, tick{at, s.LastSeq, len(p.drops)})
	}
}

// Created returns when the SST was written; zero if that is not known. RocksDB 6.4 stores no time.
// A flush of recovered write-ahead logs has its time only in OldestAncesterTime.
func (f *FileMeta) Created() time.Time {
	if at := cmp.Or(f.FileCreationTime, f.OldestAncesterTime); at != 0 {
		return time.Unix(int64(at), 0)
	}
	return time.Time{}
}

// Since is what a MANIFEST shows of one column family after some time, by the clock of its machine.
type Since struct {
	// Drops may have been made after that time.
	Drops []Drop
	// Seq: the records up to this sequence number were written before that time.
	Seq uint64
	// Complete: the MANIFEST has all edits since. RocksDB begins a new MANIFEST at each start.
	Complete bool
}

// Since returns the drops of a column family that follow the last flush or ingest before t.
func (s *State) Since(cf uint32, t time.Time) Since {
	// Without a tick before t, all drops count. They are complete if this MANIFEST has seen the
	// creation of the family, unless ldb repair has written it.
	out := Since{Complete: slices.Contains(s.trail.created, cf) && !s.Repaired()}
	drops := s.trail.drops
	for _, c := range s.trail.clock {
		if c.at.Unix() >= t.Unix() {
			break
		}
		drops, out.Seq, out.Complete = s.trail.drops[c.drops:], c.seq, true
	}
	for _, d := range drops {
		if d.CF == cf {
			out.Drops = append(out.Drops, d)
		}
	}
	return out
}
