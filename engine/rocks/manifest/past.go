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
	changes                int         // number of changes so far
	seqAfterFirstChange    uint64      // LastSeq after the first change
	beginsWithUnsafeRemove bool        // the first change is that of ldb unsafe_remove_sst_file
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
	// An ingest can use a sequence number without a record in a WAL. So Ingests, which is complete
	// from the number From on, explains jumps that would look like lost records.
	w := &wal.Witness{From: s.trail.seqAfterFirstChange, Ingests: s.trail.ingests,
		// Exact means that the oldest needed WAL is known. Either MinLogToKeep names it, or the
		// default family was never flushed. TiKV's first write is to that family, so the first WAL
		// is then still needed.
		Exact: s.MinLogToKeep > 0 || s.CFs[0].LogNumber == 0}
	// When RocksDB opens, it writes a new MANIFEST, then a WAL, and then OPTIONS. Opened is the
	// number of the first OPTIONS file after this MANIFEST. A WAL with a lower number has existed.
	for _, name := range names {
		kind, n, ok := ParseFileName(name)
		writtenAfterManifest := ok && kind == FileOptions && n > s.Number
		if !writtenAfterManifest {
			continue
		}
		if w.Opened == 0 || n < w.Opened {
			w.Opened = n
		}
	}
	// Logs gets the LogNumbers that are the numbers of real WALs. A flush gives one column family
	// such a number. But a recovery or a repair gives all families a number that no WAL may ever
	// have had. Only the lowest LogNumber can be of that kind. So it counts only if changes gave it
	// to some families, and not to all.
	lowest := s.lowestLog()
	cfsWithLowest := map[uint32]bool{}
	for _, l := range s.trail.logs {
		if l.log > lowest {
			w.Logs = append(w.Logs, l.log)
		} else if l.log == lowest && !l.snapshot {
			cfsWithLowest[l.cf] = true
		}
	}
	if len(cfsWithLowest) > 0 && len(cfsWithLowest) < len(s.CFs) {
		w.Logs = append(w.Logs, lowest)
	}
	if s.MinLogToKeep > lowest {
		w.Logs = append(w.Logs, s.MinLogToKeep)
	}
	slices.Sort(w.Logs)
	w.Logs = slices.Compact(w.Logs)
	return w
}
