package scan

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Shared lets all views of one stopped store share what opening it reads. check takes such a view
// for itself, for the comparison of the replicas, and for each rehearsal. Each view has its own
// lock, and reads anew the files that have changed meanwhile. Nothing is shared before Enable.
//
// A store that is open for writing ignores Shared: a repair trusts only its own reading.
type Shared struct {
	enabled atomic.Bool
	// opening is held while a view opens a part of the store.
	opening sync.Mutex

	kvLogs, raftLogs rocks.SharedReplay
	// db is the last view of the key-value database. It knows the properties of the SSTs.
	db   *rocks.DB
	memo Memo
	// These replace the fields of the same names in Store. intactLogs belongs to memo.
	intactLogs *sync.Map
	txnChunks  sync.Map
}

// Enable makes the next views share. The caller must call Close after the last of them is closed.
func (sh *Shared) Enable() { sh.enabled.Store(true) }

// Close ends the sharing, and frees the records of the write-ahead logs.
func (sh *Shared) Close() error {
	sh.enabled.Store(false)
	return errors.Join(sh.raftLogs.Close(), sh.kvLogs.Close())
}

// shared returns Options.Shared; nil if this store must not use it.
func (s *Store) shared() *Shared {
	sh, mayChange := s.options.Shared, s.options.Mode == fsys.LockExclusive || !s.AsOf.IsZero()
	if sh == nil || !sh.enabled.Load() || mayChange || s.Layout.Tablets {
		return nil
	}
	return sh
}

// prepareReplay gives a shared replay a directory of its own, beside that of its first view.
func (s *Store) prepareReplay(r *rocks.SharedReplay, name string) *rocks.SharedReplay {
	if spill := s.Spill(); r.Spill.Dir == "" && spill.Dir != "" {
		spill.Dir += "-" + name
		r.Spill = spill
	}
	return r
}
