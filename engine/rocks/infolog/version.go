package infolog

import "slices"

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
	// Missing has the column families of live tables that do not exist, although no new table can
	// have replaced them. That of an ingested table is "".
	Missing map[uint64]string
	// WALs are the first write-ahead logs that the column families need. The older ones can have
	// rows that were deleted since without a record in a log. A family is not in it if one of its
	// tables may be lost.
	WALs map[string]uint64
}

// Version decides which of the tables on disk were live when the process ended. tables has the
// column family of each, by file number.
//
// The last lines of a log can be missing. That shows if a live table does not exist: then it is not
// known which others of its family are still live. Without such a table, the version is complete.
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
	// A compaction has finished if its inputs are deleted. If the log does not say so, the log is
	// incomplete for that family.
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
