package rocks

import (
	"errors"
	"slices"
)

// Savepoint lets the caller try changes in the view, and take them back. rollBack removes all
// overlay records that were added after the savepoint. It must be called before an edit writes the
// view to disk. Call neither function while iterators are open.
//
// Overlay records are in cf.log, which plays the role of the memtables: mem takes new records, and
// closed lists the older, read-only chunks. So it is enough to save and restore cf.log.
func (db *DB) Savepoint() (rollBack func() error) {
	saved, lastSeq, overlaid := map[*CF]Log{}, db.LastSeq, db.overlaid
	for _, cf := range db.cfs {
		// New records must not reach the saved log. Continue with an empty mem, and keep the old
		// mem visible as one more read-only chunk. Clip makes append copy the list.
		saved[cf] = cf.log
		cf.log = Log{closed: slices.Clip(cf.log.closed), mem: &Run{}}
		if m := saved[cf].mem; !m.Empty() {
			cf.log.closed = append(cf.log.closed, &LogChunk{mem: m, records: m.Len()})
		}
	}
	return func() (err error) {
		for cf, old := range saved {
			firstNew := min(len(old.closed), len(cf.log.closed))
			for _, c := range cf.log.closed[firstNew:] {
				if c.r != nil { // the chunk is in a temporary SST
					err = errors.Join(err, c.r.Close())
				}
			}
			cf.log = old
		}
		db.LastSeq, db.overlaid = lastSeq, overlaid
		return err
	}
}
