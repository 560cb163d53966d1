package rocks

import (
	"errors"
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
		saved[cf] = cf.log
		cf.log = cf.log.branch()
	}
	return func() (err error) {
		for cf, old := range saved {
			err = errors.Join(err, cf.log.closeSpilled(len(old.closed)))
			cf.log = old
		}
		db.LastSeq, db.overlaid = lastSeq, overlaid
		return err
	}
}
