package manifest

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// editTrail keeps the history of a MANIFEST that its final version no longer shows, such as the
// flushes and ingests. That history tells which WALs must exist, and whether ldb has changed the
// database. State.apply adds each edit.
//
// A MANIFEST begins with a snapshot: edits that describe the version at its creation. They have no
// NextFileNumber. The later edits are called changes here.
type editTrail struct {
	changes                int // number of changes so far
	seqAfterFirstChange    uint64
	beginsWithUnsafeRemove bool        // see isUnsafeRemove
	logs                   []logNumber // of each edit that has one, in order
	ingests                []uint64    // LastSeq after each ingested SST
	created                []uint32    // the column families that a change has added
	clock                  []tick      // the flushes and ingests whose time is known
	drops                  []Drop      // the edits that only delete SSTs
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
			p.seqAfterFirstChange, p.beginsWithUnsafeRemove = s.LastSeq, isUnsafeRemove(e)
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

// FlushedAt returns an upper bound for the database's sequence number at the last flush of a column
// family. If this MANIFEST records no such flush, the flush is older than the MANIFEST. The bound
// is then the sequence number after the first change, or the current one without changes.
func (s *State) FlushedAt(cf uint32) uint64 {
	for _, l := range slices.Backward(s.trail.logs) {
		if l.cf == cf && !l.snapshot {
			return l.seq
		}
	}
	if s.trail.changes == 0 {
		return s.LastSeq
	}
	return s.trail.seqAfterFirstChange
}

// isUnsafeRemove tells whether the first change of a MANIFEST is that of ldb
// unsafe_remove_sst_file. When RocksDB opens a database, its first change has a LogNumber.
func isUnsafeRemove(first *Edit) bool {
	return len(first.DeletedFiles) == 1 && len(first.NewFiles) == 0 && first.LogNumber == nil
}

// Tampered tells whether ldb unsafe_remove_sst_file has made the MANIFEST, and no RocksDB has
// opened the database since.
func (s *State) Tampered() bool { return s.trail.beginsWithUnsafeRemove }

// clone shares the slices with p. They are clipped, so that an append to the copy allocates anew.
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

// Witness collects evidence of which WALs have existed. With it, package wal notices a missing WAL
// even if the MANIFEST does not track WALs. For example, a flush that records LogNumber 12 proves
// that 000012.log has existed.
//
// names are the files of the database's directory. The result is nil after ldb repair, whose
// MANIFEST has no log numbers.
func (s *State) Witness(names []string) *wal.Witness {
	if s.Repaired() {
		return nil
	}
	return &wal.Witness{
		Logs:   s.provenWALs(),
		Opened: s.optionsNumberOfLastOpen(names),
		Exact:  s.knowsOldestNeededWAL(),
		// An ingest can use a sequence number without a record in a WAL. That jump must not look
		// like lost records.
		Ingests: s.trail.ingests,
		From:    s.trail.seqAfterFirstChange, // earlier ingests are unknown
	}
}

// provenWALs returns the numbers of the WALs that have surely existed, ascending. It ignores those
// below the lowest current LogNumber of the column families.
func (s *State) provenWALs() (numbers []uint64) {
	lowest := s.lowestLog()
	for _, l := range s.trail.logs {
		if l.log > lowest {
			numbers = append(numbers, l.log)
		}
	}
	// Only the lowest LogNumber can come from a recovery or a repair, and so may name no real WAL.
	if s.wasSetByFlush(lowest) {
		numbers = append(numbers, lowest)
	}
	if s.MinLogToKeep > lowest {
		numbers = append(numbers, s.MinLogToKeep)
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// wasSetByFlush tells whether a LogNumber surely comes from a flush. A flush sets the number of one
// column family, but a recovery or a repair sets that of all. For example, if changes gave 12 to
// two of four families, 000012.log has existed. If they gave 12 to all four, that is not sure.
//
// RocksDB 6.4 recovers one family after the other, and may begin a new MANIFEST between two of
// them. So the families that have the number in the MANIFEST's snapshot count, too.
func (s *State) wasSetByFlush(log uint64) bool {
	families, changed := map[uint32]bool{}, false
	for _, l := range s.trail.logs {
		if l.log == log {
			families[l.cf], changed = true, changed || !l.snapshot
		}
	}
	return changed && len(families) < len(s.CFs)
}

// optionsNumberOfLastOpen returns the number of the first OPTIONS file after this MANIFEST; 0 if
// there is none. When RocksDB opens, it writes a new MANIFEST, then a WAL, and then OPTIONS. So a
// WAL with a lower number has existed.
func (s *State) optionsNumberOfLastOpen(names []string) (first uint64) {
	for _, name := range names {
		kind, n, ok := ParseFileName(name)
		isLaterOptions := ok && kind == FileOptions && n > s.Number
		if isLaterOptions && (first == 0 || n < first) {
			first = n
		}
	}
	return first
}

// knowsOldestNeededWAL is true if MinLogToKeep names that WAL, or if the default family was never
// flushed. TiKV's first write is to that family, so the first WAL is then still needed.
func (s *State) knowsOldestNeededWAL() bool {
	return s.MinLogToKeep > 0 || s.CFs[0].LogNumber == 0
}
