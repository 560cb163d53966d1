package manifest

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// editTrail keeps facts about the sequence of edits in a MANIFEST that the final version no longer
// shows. State.apply adds each edit.
//
// A MANIFEST begins with a snapshot of the version, whose edits have no NextFileNumber. The later
// edits are called changes here.
type editTrail struct {
	changes int         // number of changes so far
	from    uint64      // LastSeq after the first change
	removed bool        // the first change is that of ldb unsafe_remove_sst_file
	logs    []logNumber // of each edit that has one, in order
	ingests []uint64    // LastSeq after each ingested SST
	created []uint32    // the column families that a change has added
	clock   []tick      // the flushes and ingests whose time is known
	drops   []Drop      // the edits that only delete SSTs
}

// logNumber is the LogNumber of one edit.
type logNumber struct {
	log      uint64
	cf       uint32
	snapshot bool
	seq      uint64 // LastSeq after the edit
}

// note remembers an edit that s has just applied.
func (p *editTrail) note(s *State, e *Edit) {
	snapshot := e.NextFileNumber == nil
	if !snapshot {
		p.changes++
		if p.changes == 1 {
			p.from, p.removed = s.LastSeq, isUnsafeRemove(e)
		}
		p.noteTime(s, e)
	}
	switch {
	case e.LogNumber != nil:
		p.logs = append(p.logs, logNumber{*e.LogNumber, e.CF, snapshot, s.LastSeq})
	case !snapshot && len(e.DeletedFiles) == 0: // neither a flush nor a compaction: an ingest
		for range e.NewFiles {
			p.ingests = append(p.ingests, s.LastSeq)
		}
	}
}

// FlushedAt returns the last sequence number at the last flush of a column family, or a later one.
func (s *State) FlushedAt(cf uint32) uint64 {
	for _, l := range slices.Backward(s.trail.logs) {
		if l.cf == cf && !l.snapshot {
			return l.seq
		}
	}
	if s.trail.changes == 0 {
		return s.LastSeq
	}
	return s.trail.from
}

// isUnsafeRemove tells whether the first change of a MANIFEST is that of ldb
// unsafe_remove_sst_file. When RocksDB opens a database, its first change has a LogNumber.
func isUnsafeRemove(first *Edit) bool {
	return len(first.DeletedFiles) == 1 && len(first.NewFiles) == 0 && first.LogNumber == nil
}

// Tampered tells whether ldb unsafe_remove_sst_file has made the MANIFEST, and no RocksDB has
// opened the database since.
func (s *State) Tampered() bool { return s.trail.removed }

func (p editTrail) clone() editTrail {
	p.logs, p.ingests = slices.Clip(p.logs), slices.Clip(p.ingests)
	p.created, p.clock, p.drops = slices.Clip(p.created), slices.Clip(p.clock), slices.Clip(p.drops)
	return p
}

// Repaired tells whether RocksDB's own repair (ldb repair) has made the MANIFEST, and no RocksDB
// has opened the database since: there are SSTs, and no log numbers.
func (s *State) Repaired() bool {
	return !slices.ContainsFunc(s.CFs, func(cf *CF) bool { return cf.LogNumber > 0 }) &&
		slices.ContainsFunc(s.CFs, func(cf *CF) bool { return len(cf.files) > 0 })
}

// Witness returns what the MANIFEST shows about WALs that it does not track. names are the files
// of the database's directory.
func (s *State) Witness(names []string) *wal.Witness {
	if s.Repaired() {
		return nil
	}
	w := &wal.Witness{From: s.trail.from, Ingests: s.trail.ingests,
		// TiKV's first write is to the default family, so that family needs the first WAL.
		Exact: s.MinLogToKeep > 0 || s.CFs[0].LogNumber == 0}
	for _, name := range names {
		// RocksDB writes a new MANIFEST when it opens, then a WAL, and then OPTIONS.
		kind, n, ok := ParseFileName(name)
		writtenAfterManifest := ok && kind == FileOptions && n > s.Number
		if !writtenAfterManifest {
			continue
		}
		if w.Opened == 0 || n < w.Opened {
			w.Opened = n
		}
	}
	// A flush sets the LogNumber of one family to a WAL that exists. A recovery or a repair sets
	// that of all families to a number that may be no WAL's. Only the lowest LogNumber can be of
	// that kind. So it counts as a WAL only if changes gave it to some families, but not to all.
	lowest := s.lowestLog()
	given := map[uint32]bool{}
	for _, l := range s.trail.logs {
		if l.log > lowest {
			w.Logs = append(w.Logs, l.log)
		} else if l.log == lowest && !l.snapshot {
			given[l.cf] = true
		}
	}
	if len(given) > 0 && len(given) < len(s.CFs) {
		w.Logs = append(w.Logs, lowest)
	}
	if s.MinLogToKeep > lowest {
		w.Logs = append(w.Logs, s.MinLogToKeep)
	}
	slices.Sort(w.Logs)
	w.Logs = slices.Compact(w.Logs)
	return w
}
