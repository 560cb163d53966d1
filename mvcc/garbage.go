package mvcc

import "encoding/binary"

// GarbageProps are the SST properties that GarbageOf needs.
var GarbageProps = [...]string{"rocksdb.num.entries", propDeletedKeys}

// Garbage counts the records of an SST, and those among them that compactions may delete.
type Garbage struct {
	Entries uint64 // all records
	Deleted uint64 // deletions
}

// GarbageOf computes the garbage of an SST. values has its properties in the order of GarbageProps;
// nil for a missing one.
func GarbageOf(values [][]byte) Garbage {
	entries, _ := binary.Uvarint(values[0])
	deleted, _ := binary.Uvarint(values[1])
	return Garbage{Entries: entries, Deleted: min(deleted, entries)}
}
