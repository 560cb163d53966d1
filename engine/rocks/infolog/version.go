package infolog

import "slices"

// If the MANIFEST is lost, the directory alone does not tell which SSTs ("tables") belong to the
// database. It can also have the inputs of a finished compaction, and the outputs of an unfinished
// one. This file tells them apart by RocksDB's info log, here just "the log". A version is
// RocksDB's term for the set of live tables.
//
// For example, the log shows a compaction that reads tables 18 and 20, and writes 21. If the log
// also shows its end, 21 is Live, and 18 and 20 are Replaced. If not, and 18 and 20 still exist,
// they are Live, and 21 is Replaced.

// Fate says what became of a table.
type Fate uint8

// The fates.
const (
	Unknown  Fate = iota
	Live          // it was in the last version of the database
	Replaced      // a compaction has replaced it, or was still writing it
)

// Version is what the log says about the last version of the database.
type Version struct {
	Fates map[uint64]Fate // of the tables that exist
	// Missing maps the number of each lost table to its column family; "" for an ingested table. A
	// table is lost if it is live by the log, is not on disk, and no newer table can have replaced
	// it.
	Missing map[uint64]string
	// WALs has, for each column family, the number of the first write-ahead log to replay. An older
	// WAL could bring back rows that were deleted since without a WAL record. A family has no entry
	// if one of its tables may be lost.
	WALs map[string]uint64
}

// Version decides which of the tables on disk were live when the process ended. tables has the
// column family of each, by file number.
//
// l.createdBy has the job that wrote a table: a flush, a compaction or an ingestion. l.replacedBy
// has the finished compaction that read it. Tables with numbers below l.firstTable predate the log.
//
// The last lines of the log can be missing. If a table is live by the log but is not on disk, an
// unlogged compaction may have deleted it. That compaction may have replaced other tables, too. So
// no table of this column family is reported as Live.
func (l *Log) Version(tables map[uint64]string) *Version {
	v := &Version{map[uint64]Fate{}, map[uint64]string{}, map[string]uint64{}}
	exists := func(n uint64) bool { _, ok := tables[n]; return ok }
	// Find the families with tables that the log does not know yet, or whose compaction it does not
	// finish. Such a table may have replaced a missing one.
	hasLaterTables := map[string]bool{}
	for n, cf := range tables {
		creator := l.createdBy[n]
		notLoggedYet := creator == nil && n >= l.firstTable
		unfinished := creator != nil && !creator.finished
		if notLoggedYet || unfinished {
			hasLaterTables[cf] = true
		}
	}
	// l.running are the compactions whose end is not logged. If an input of one is gone, that
	// compaction has finished nevertheless, and the log is incomplete for its family.
	deleted, incomplete := map[uint64]bool{}, map[string]bool{}
	for _, j := range l.running {
		for _, n := range j.in {
			if !exists(n) {
				deleted[n], incomplete[j.cf] = true, true
			}
		}
	}
	// Find the tables that are live by the log, but not on disk.
	lacksLiveTable := map[string]bool{}
	for n, j := range l.createdBy {
		if !j.finished || l.replacedBy[n] != nil || exists(n) || deleted[n] {
			continue
		}
		incomplete[j.cf], lacksLiveTable[j.cf] = true, true
		if !hasLaterTables[j.cf] {
			v.Missing[n] = j.cf
		}
	}
	// Decide the fate of each table.
	const anyCF = "" // the family of a job is unknown, so it may be any
	for n, cf := range tables {
		replacer, creator := l.replacedBy[n], l.createdBy[n]
		olderThanLog := creator == nil && n < l.firstTable
		// mayHaveFailed: some compaction failed while this job ran, and the log does not say which.
		creatorSucceeded := creator != nil && creator.finished && !creator.mayHaveFailed
		switch {
		case replacer != nil:
			// An input counts as replaced only if no live output of its compaction is missing.
			isMissing := func(o uint64) bool {
				return l.createdBy[o] == replacer && l.replacedBy[o] == nil && !exists(o)
			}
			if !replacer.mayHaveFailed && !slices.ContainsFunc(replacer.out, isMissing) {
				v.Fates[n] = Replaced
			}
		case incomplete[cf] || incomplete[anyCF]: // the fate stays Unknown
		case olderThanLog || creatorSucceeded:
			v.Fates[n] = Live
		case creator != nil && !creator.finished:
			// The output of an unfinished compaction was never live.
			v.Fates[n] = Replaced
		}
	}
	// A flush makes older WALs obsolete. If a live table is missing, they may have its records.
	for cf, n := range l.wals {
		if !lacksLiveTable[cf] && !lacksLiveTable[anyCF] {
			v.WALs[cf] = n
		}
	}
	return v
}
