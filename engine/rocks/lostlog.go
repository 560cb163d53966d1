package rocks

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// LogsUnsure tells whether a write-ahead log can be missing without a sign in RocksDB's own files.
func (db *DB) LogsUnsure() bool {
	return db.Rebuilt != nil || db.witness != nil && !db.witness.Exact
}

// MayLackLog tells whether a column family may need a write-ahead log that does not exist. It does
// not if it was empty while that log was written.
func (db *DB) MayLackLog(cf string) bool {
	return db.Rebuilt != nil || !slices.ContainsFunc(db.Log.Logs, func(l *wal.LogReport) bool {
		return l.Number <= db.cfs[cf].Meta.LogNumber
	})
}

// FlushedUpTo returns a sequence number from which on no SST has had records of the column family.
// known is false if a compaction has erased the numbers, and the MANIFEST is lost.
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
