package rocks

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// RocksDB's own files do not always show that a write-ahead log is missing. These methods serve a
// caller that infers such a loss from the data, and let it record the loss.

// LogsUnsure tells whether a write-ahead log can be missing without a sign in RocksDB's own files.
// That is so if the oldest needed log is unknown, in two cases:
//   - The version was rebuilt from the SSTs, without a usable MANIFEST (Rebuilt is not nil).
//   - The MANIFEST does not record that log exactly, as with RocksDB 6.4. This is only examined
//     with Options.Logged; otherwise witness is nil.
func (db *DB) LogsUnsure() bool {
	if db.Rebuilt != nil {
		return true
	}
	return db.witness != nil && !db.witness.Exact
}

// MayLackLog tells whether a column family may need a write-ahead log that does not exist. A family
// needs the logs from its LogNumber on. If that is 7 and the oldest existing log is 9, logs 7 and 8
// may be lost. That is no proof, because the family may have had no writes in them.
//
// For a rebuilt version, LogNumber is not reliable, and the result is always true.
func (db *DB) MayLackLog(cf string) bool {
	return db.Rebuilt != nil || !slices.ContainsFunc(db.Log.Logs, func(l *wal.LogReport) bool {
		return l.Number <= db.cfs[cf].Meta.LogNumber
	})
}

// FlushedUpTo returns an upper bound of the sequence numbers that the column family has flushed to
// SSTs. With a MANIFEST, known is always true.
//
// For a rebuilt version, only the SSTs show the bound. A compaction to the last level sets sequence
// numbers to 0, so seq may be too low. Then known is true only if an SST with the highest number
// has no such zeroed record.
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

// NoteLostLog adds a missing write-ahead log to the problems in db.Log. log is the highest file
// number that it can have had. intact is the first sequence number that may be lost. It also sets
// db.Salvaged, because the view includes the records after the loss.
func (db *DB) NoteLostLog(log, intact uint64, reason string) {
	db.Log.Problems = append(db.Log.Problems,
		&wal.Problem{Kind: wal.MissingWAL, Log: log, Path: db.WALDir, Reason: reason})
	db.Log.Intact, db.Salvaged = intact, true
}

// MayEndUnsynced tells whether the write-ahead logs have problems that a power cut explains. The
// view then has the state with which RocksDB opens. See wal.Report.MayBeUnsynced.
func (db *DB) MayEndUnsynced(passesTornEnd bool) (bool, error) {
	if db.Log.Err() == nil || db.Salvaged || db.Rebuilt != nil {
		return false, nil
	}
	return db.Log.MayBeUnsynced(db.FS, db.replayInput(), passesTornEnd)
}
