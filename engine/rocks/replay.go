package rocks

import (
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// This file fills a view with the records of the write-ahead logs. If they are damaged, it chooses
// between stopping at the damage and reading on.

// replayAsAsked replays the logs as o.Logs asks, and sets db.Salvaged. With LogsIntact it salvages
// at once: it takes every readable record, also after damage. Otherwise it follows RocksDB's rules
// first, and may then replay a second time.
func (db *DB) replayAsAsked(cfs map[uint32]*CF, o Options) (*wal.Report, error) {
	db.Salvaged = o.Logs == LogsIntact
	first, err := db.replay(cfs, o.Stop, db.Salvaged, nil)
	if err != nil {
		return nil, err
	}
	if db.Salvaged {
		return first, nil
	}
	// If RocksDB would refuse the logs, salvage them. The exception is LogsCut, which asks for the
	// state before the damage. That state exists (CanEnd) if no family has flushed later records.
	endsAtDamage := o.Logs == LogsCut && first.CanEnd()
	if first.Refused() && !endsAtDamage {
		db.Salvaged = true
		return db.replay(cfs, o.Stop, db.Salvaged, nil)
	}
	hole := first.Hole()
	if o.Logs != LogsCut || hole == nil {
		return first, nil
	}
	// A hole is a place where records are missing, and after which the replay has continued. The
	// view then has apply states that are newer than the rows. So replay again, up to the hole. If
	// a family has tables from after the hole (Ahead), salvage instead.
	in := db.replayInput()
	db.Salvaged = len(in.Ahead(hole.Log)) > 0
	if !db.Salvaged && !first.Refused() && !first.SkipsRecords {
		return first, nil // the replay has not continued after the hole
	}
	second, err := db.replay(cfs, o.Stop, db.Salvaged, hole)
	if err != nil {
		return nil, err
	}
	second.Problems, second.SkipsRecords = first.Problems, true // RocksDB reads past the hole
	return second, nil
}

// replay reads the write-ahead logs into the column families. It first removes the records of an
// earlier replay. With salvage it reads every readable record. Otherwise it follows RocksDB's
// rules, and stops at end if that is not nil.
func (db *DB) replay(cfs map[uint32]*CF, stop func() error, salvage bool, end *wal.Problem) (
	*wal.Report, error) {
	if err := db.clearLogs(); err != nil {
		return nil, err
	}
	records := 0
	in := db.replayInput()
	in.Salvage = salvage
	if !salvage {
		in.End = end
	}
	return wal.Replay(db.FS, in, func(r wal.Record) error {
		const stopEvery = 4096
		records++
		if records%stopEvery == 0 && stop != nil {
			if err := stop(); err != nil {
				return err
			}
		}
		cf := cfs[r.CF]
		if cf == nil {
			return nil
		}
		cf.log.mem.Add(r.Key, r.Value)
		if db.spill.Dir != "" && cf.log.mem.Used() > db.spill.Limit/2 {
			return db.spillLog(cf)
		}
		return nil
	})
}
