package scan

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A rewind needs the version at T of each changed row three times: to count the loss, for the
// deleted-rows file, and for the undo files. Each lookup would read a block of old rows on every
// level, and another one for a long value. So the store can remember the results.
//
// It remembers only what the SSTs say, because they do not change while the store is open. If the
// write-ahead logs or an overlay have a record that matters, the lookup is made again.

// lookups are the remembered results, by the key that was sought.
type lookups struct {
	room atomic.Int64 // bytes
	mu   sync.Mutex
	// found has a map for the write column family, and one for the default column family.
	found map[string]map[string]lookupResult
}

// lookupResult is that of RowProbe.Find, or of Values.Get.
type lookupResult struct {
	commit mvcc.TS
	value  []byte
}

// RememberLookups makes RowProbe and Values remember their results until Reopen, as far as they fit
// into so many bytes. No other goroutine may read the store meanwhile.
func (s *Store) RememberLookups(memory int64) {
	s.lookups = &lookups{found: map[string]map[string]lookupResult{CFWrite: {}, CFDefault: {}}}
	s.lookups.room.Store(memory)
}

// RememberVersion notes what RowProbe.Find would return for a row at a time.
func (s *Store) RememberVersion(row []byte, at, commit mvcc.TS, record []byte) {
	if s.RemembersLookups() {
		s.remember(CFWrite, mvcc.AppendTS(bytes.Clone(row), at), lookupResult{commit, record})
	}
}

// RemembersLookups tells whether all results since RememberLookups have fitted.
func (s *Store) RemembersLookups() bool { return s.lookups != nil && s.lookups.room.Load() > 0 }

func (s *Store) remember(cf string, key []byte, r lookupResult) {
	if !s.RemembersLookups() || !s.dependsOnlyOnSSTs(cf, key) {
		return
	}
	const overhead = 100 // of the map
	if l := s.lookups; l.room.Add(-int64(overhead+len(key)+len(r.value))) >= 0 {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.found[cf][string(key)] = lookupResult{r.commit, bytes.Clone(r.value)}
	}
}

func (s *Store) recall(cf string, key []byte) (r lookupResult, ok bool) {
	if l := s.lookups; l != nil {
		l.mu.Lock()
		r, ok = l.found[cf][string(key)]
		l.mu.Unlock()
	}
	return r, ok && s.dependsOnlyOnSSTs(cf, key)
}

// dependsOnlyOnSSTs tells whether intact SSTs alone decide the lookup of a key. That of a version
// depends on the older versions, too.
func (s *Store) dependsOnlyOnSSTs(cf string, key []byte) bool {
	last := bytes.Clone(key)
	if cf == CFWrite {
		row, _, _ := mvcc.SplitKey(key)
		last = mvcc.AppendTS(last[:len(row)], 0)
	}
	isLogged, err := s.DB.CF(cf).LogHolds(key, append(last, 0))
	return !isLogged && err == nil && s.DB.CF(cf).GapIn(key, last) == nil
}
