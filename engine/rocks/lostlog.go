package rocks

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// RocksDB's own files do not always show that a write-ahead log is missing. These methods serve a
// caller that infers such a loss from the data, and let it record the loss.

// LogsUnsure tells whether a write-ahead log can be missing without a sign in RocksDB's own files.
func (db *DB) LogsUnsure() bool {
	return db.Rebuilt != nil || db.witness != nil && !db.witness.Exact
}

// MayLackLog tells whether a column family may need a write-ahead log that does not exist: all
// existing logs are newer than the family's log number, or the MANIFEST is lost. That is no proof
// of a loss, because the family may have had no writes in the missing log.
func (db *DB) MayLackLog(cf string) bool {
	return db.Rebuilt != nil || !slices.ContainsFunc(db.Log.Logs, func(l *wal.LogReport) bool {
		return l.Number <= db.cfs[cf].Meta.LogNumber
	})
}

// FlushedUpTo returns an upper bound of the sequence numbers that the column family has flushed to
// SSTs. known is false if a compaction has erased the numbers, and the MANIFEST is lost.
func (cf *CF) FlushedUpTo() (seq uint64, known bool) {
	files := cf.Files()
	for _, f := range files {
		seq = max(seq, f.LargestSeq)
	}
	if cf.db.Rebuilt == nil {
		return max(seq, cf.db.State.FlushedAt(cf.Meta.ID)), true
	}
	return seq, slices.ContainsFunc(files, func(f LevelFile) bool {
		return f.LargestSeq == seq && f.SmallestSeq > 0
	})
}

// NoteLostLog adds a missing write-ahead log that the caller has inferred. Its number is at most
// log, and the records before the sequence number intact are not concerned.
func (db *DB) NoteLostLog(log, intact uint64, reason string) {
	db.Log.Problems = append(db.Log.Problems,
		&wal.Problem{Kind: wal.MissingWAL, Log: log, Path: db.WALDir, Reason: reason})
	db.Log.Intact, db.Salvaged = intact, true
}
