package rewrite

import (
	"maps"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Effect describes how a rewind to T changes the data that readers see. Read computes the effect,
// and Write needs it.
type Effect struct {
	Tally        // of all keys of the store
	Served Tally // of the keys in Options.Served

	// CommitHashes adds up the hashes of the deleted commit records, by region id. Only a pass with
	// Options.Quick fills it.
	CommitHashes map[uint64]uint64
	// ExistedAt tells whether a reader at t finds a row, so that counting the loss need not read
	// the old SSTs again. row is its database key without a timestamp, and must have a write record
	// that the rewind deletes. It knows nothing at another time than T, or with too many new rows.
	ExistedAt func(t mvcc.TS, row []byte) (existed, isKnown bool)

	DefaultRows     int64 // deleted default-CF rows, those of locks included
	GCFencesCleared int64
	Unreadable      LostValues

	// Locks is never nil. Its records are added like writeRecords and defaultRecords.
	Locks *LockEdit
	// Counters are write records that the caller adds. They replace all others with their keys.
	Counters rocks.Spools

	// writeRecords clear a gc_fence in an SST that is not rewritten: each is the old record without
	// its gc_fence. defaultRecords delete default-CF rows. Both get new sequence numbers, so that
	// they replace the old records.
	writeRecords, defaultRecords rocks.Spools
	// rows has the rows that lose a version or a lock. absent has the changed rows without a value
	// at T, in order.
	rows   *changedRows
	absent []string
	// changed counts the records that the rewind deletes or changes, by the number of their SST.
	changed map[uint64]uint64
	// gcFenced are the numbers of the changed SSTs with a gc_fence above T on a record that is
	// kept.
	gcFenced map[uint64]bool
	// logChanged tells whether the rewind deletes or changes a record of the WAL.
	logChanged bool
	// bytesRead counts the bytes of SSTs that Read has read.
	bytesRead int64
}

// NewEffect returns an effect that changes nothing.
func NewEffect() *Effect {
	return &Effect{changed: map[uint64]uint64{}, gcFenced: map[uint64]bool{}, Locks: &LockEdit{},
		rows: newChangedRows(nil), CommitHashes: map[uint64]uint64{},
		ExistedAt: func(mvcc.TS, []byte) (bool, bool) { return false, false }}
}

// newEffect is NewEffect for a pass of w.
func (w *Rewriter) newEffect() *Effect {
	e := NewEffect()
	e.rows.files = w.rowFiles
	return e
}

func (e *Effect) merge(o *Effect) {
	e.Add(&o.Tally)
	e.Served.Add(&o.Served)
	e.bytesRead += o.bytesRead
	e.DefaultRows += o.DefaultRows
	e.GCFencesCleared += o.GCFencesCleared
	e.Unreadable.merge(o.Unreadable)
	e.writeRecords = append(e.writeRecords, o.writeRecords...)
	e.defaultRecords = append(e.defaultRecords, o.defaultRecords...)
	for number, n := range o.changed {
		e.changed[number] += n
	}
	maps.Copy(e.gcFenced, o.gcFenced)
	for region, hash := range o.CommitHashes {
		e.CommitHashes[region] += hash
	}
	e.rows.merge(o.rows)
	e.absent = append(e.absent, o.absent...)
	e.logChanged = e.logChanged || o.logChanged
}

// newRecords returns the new records of a column family: those of the rows, and those of the locks.
func (e *Effect) newRecords(cf string) (rows, locks rocks.Spools) {
	if s := e.Locks.spools[cf]; s != nil {
		locks = rocks.Spools{s}
	}
	switch cf {
	case scan.CFWrite:
		rows = e.writeRecords
	case scan.CFDefault:
		rows = e.defaultRecords
	}
	return rows, locks
}
