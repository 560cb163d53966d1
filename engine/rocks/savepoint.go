package rocks

import (
	"errors"
	"slices"
)

// Savepoint begins changes of the view that no edit must write. The returned function takes all
// overlays since then out of the view again. Do not call either while iterators are open.
func (db *DB) Savepoint() (rollBack func() error) {
	saved, lastSeq, overlaid := map[*CF]Log{}, db.LastSeq, db.overlaid
	for _, cf := range db.cfs {
		saved[cf] = cf.log
		cf.log = Log{closed: slices.Clip(cf.log.closed), mem: &Run{}}
		if m := saved[cf].mem; !m.Empty() {
			cf.log.closed = append(cf.log.closed, &LogChunk{mem: m, records: m.Len()})
		}
	}
	return func() (err error) {
		for cf, old := range saved {
			for _, c := range cf.log.closed[min(len(old.closed), len(cf.log.closed)):] {
				if c.r != nil {
					err = errors.Join(err, c.r.Close())
				}
			}
			cf.log = old
		}
		db.LastSeq, db.overlaid = lastSeq, overlaid
		return err
	}
}
