package scan

import "github.com/tikv-repair/tikv-repair/core/errs"

// findLostFiles looks for missing files that no MANIFEST shows, while the store is opened.
//
// A missing write-ahead log leaves signs, and a missing SST may leave none. So if nothing proves
// the list of the SSTs, all rows are in a gap. A comparison with other replicas can clear them.
func (s *Store) findLostFiles() error {
	if err := s.findLostLog(); err != nil || s.DB == nil || !s.DB.MayLackTables() {
		return err
	}
	unknown := errs.Corruptf(s.DB.Dir, 0,
		"without the MANIFEST, only RocksDB's info log can rule out a lost SST, and it does not")
	for _, name := range []string{CFDefault, CFLock, CFWrite} {
		if cf := s.DB.CF(name); cf != nil {
			cf.NoteGaps(nil, []byte{0xFF}, unknown)
		}
	}
	return nil
}
