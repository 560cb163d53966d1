package mvcc

import "encoding/binary"

// GarbageProps are the SST properties that GarbageOf needs.
var GarbageProps = [...]string{"rocksdb.num.entries", propDeletedKeys, PropNumVersions, PropNumRows,
	PropMaxTS, PropNumErrors}

// Garbage are the numbers of records of an SST that compactions may delete.
type Garbage struct {
	Entries uint64 // all records
	Deleted uint64 // deletions
	Old     uint64 // versions of a row that have a newer one in the same SST
}

// GarbageOf computes the garbage of an SST. values has its properties in the order of GarbageProps;
// nil for a missing one. Old versions count only if the entire SST is at or below the GC safe
// point.
func GarbageOf(values [][]byte, safePoint TS) Garbage {
	var g Garbage
	g.Entries, _ = binary.Uvarint(values[0])
	g.Deleted, _ = binary.Uvarint(values[1])
	g.Deleted = min(g.Deleted, g.Entries)
	versions, _ := u64FromProp(values[2])
	rows, _ := u64FromProp(values[3])
	newest, known := u64FromProp(values[4])
	errs, _ := u64FromProp(values[5])
	if known && errs == 0 && TS(newest) <= safePoint && rows <= versions {
		g.Old = min(versions-rows, g.Entries-g.Deleted)
	}
	return g
}
