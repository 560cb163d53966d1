package mvcc

import "encoding/binary"

// GarbageProps are the SST properties that GarbageOf needs.
var GarbageProps = [...]string{"rocksdb.num.entries", propDeletedKeys, PropNumVersions, PropNumRows,
	PropMaxTS, PropNumErrors}

// Garbage counts the records of an SST, and those among them that compactions may delete.
type Garbage struct {
	Entries uint64 // all records
	Deleted uint64 // deletions
	Old     uint64 // versions of a row that have a newer one in the same SST
}

// GarbageOf computes the garbage of an SST. values has its properties in the order of GarbageProps;
// nil for a missing one. Old versions count only if the entire SST is at or below the GC safe
// point.
func GarbageOf(values [][]byte, safePoint TS) Garbage {
	// The positions in GarbageProps.
	const (
		entriesAt = iota
		deletedKeysAt
		versionsAt
		rowsAt
		maxTSAt
		errorsAt
	)
	var g Garbage
	g.Entries, _ = binary.Uvarint(values[entriesAt])
	g.Deleted, _ = binary.Uvarint(values[deletedKeysAt])
	g.Deleted = min(g.Deleted, g.Entries)
	versions, _ := u64FromProp(values[versionsAt])
	rows, _ := u64FromProp(values[rowsAt])
	maxTS, hasMaxTS := u64FromProp(values[maxTSAt])
	errs, _ := u64FromProp(values[errorsAt])
	reliable := hasMaxTS && errs == 0 && rows <= versions
	if reliable && TS(maxTS) <= safePoint {
		g.Old = min(versions-rows, g.Entries-g.Deleted)
	}
	return g
}
