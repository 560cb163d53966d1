package viewdump

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Locks reads the entire lock column family into memory.
func Locks(s *scan.Store) ([]scan.LockAt, error) {
	var out []scan.LockAt
	err := s.EachLock(func(l scan.LockAt) (err error) {
		l.Raw = bytes.Clone(l.Raw)
		// Parse again, so that Locks refers to the copy.
		l.Locks, l.Shared, err = mvcc.ParseLocks(l.Raw)
		out = append(out, l)
		return err
	})
	return out, err
}
