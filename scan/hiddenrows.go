package scan

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// HidesRows returns the first damage that may hide rows, or show old ones; nil if there is none. A
// lost OPTIONS, CURRENT or MANIFEST alone need not hide rows, because the SSTs remain.
func (s *Store) HidesRows() problem.Problem {
	harmless := s.harmlessDamagedFiles()
	for _, p := range s.Damage() {
		switch p := p.(type) {
		case *problem.RaftLogDamage:
			// Applied rows are in the database. Only the last writes can be in the raft log alone.
		case *problem.FoundFile:
			// The missing file was found in another directory, and readers see it.
		case *problem.UnlistedSST:
			// With Search, the view has the records of that SST.
			if !s.options.Search {
				return p
			}
		case *problem.DamagedFile:
			if !harmless[p.Path] {
				return p
			}
		default:
			return p
		}
	}
	return nil
}

// harmlessDamagedFiles returns the paths of the damaged files that only describe the store.
func (s *Store) harmlessDamagedFiles() map[string]bool {
	harmless := map[string]bool{}
	for _, d := range s.Layout.BadOptions {
		harmless[d.Path] = true
	}
	markHarmless := func(err error) {
		if e, ok := errors.AsType[*errs.Error](err); ok {
			harmless[e.Path] = true
		}
	}
	markHarmless(s.TitanMended) // the error of Titan's MANIFEST
	// last_tikv.toml may name the directory of the write-ahead logs. Its damage is harmless only if
	// the logs were found anyway.
	if s.DB != nil && len(s.DB.Log.Logs) > 0 {
		markHarmless(s.Layout.BadConfig)
	}
	for _, db := range s.Databases() {
		markHarmless(db.Mended) // the error of CURRENT or the MANIFEST
	}
	return harmless
}
