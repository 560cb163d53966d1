package rocks

import (
	"errors"
	"slices"
)

// Savepoint lets the caller add overlays for a trial. rollBack removes all records that overlays
// have added since, and must be called before an edit writes the view to disk. Do not call either
// while iterators are open.
func (db *DB) Savepoint() (rollBack func() error) {
	saved, lastSeq, overlaid := map[*CF]Log{}, db.LastSeq, db.overlaid
	for _, cf := range db.cfs {
		// Continue with a copy of the log, so that the saved one stays unchanged. In the copy, the
		// records in memory become a closed (read-only) chunk, and an empty run takes the new ones.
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
