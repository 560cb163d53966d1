// Package raftlog reads and changes the raft store of a stopped TiKV: raft-engine files or a raft
// RocksDB. Store and PlanEdit work the same for both. The package never writes to a file that an
// engine reads. An edit stages new files, and package journal publishes them.
package raftlog

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Store is the read view of one raft store. Implementations keep positions in memory, not entries.
// Only one goroutine at a time may use a Store, unless it is an Engine.
type Store interface {
	// Regions lists the ids of all regions that have a raft state or entries, ascending.
	Regions() ([]uint64, error)
	// RaftState returns the bytes of a region's RaftLocalState; ok is false when there is none.
	RaftState(region uint64) (raw []byte, ok bool, err error)
	// Entries calls fn for the entries of region that exist in [from, to), in index order. The
	// entry and its slices are valid during the call only. An error of fn ends the walk and is
	// returned as it is.
	Entries(region, from, to uint64, fn func(e raftstate.Entry) error) error
	// Bounds returns the first and the last index of the entries that the engine holds for region;
	// ok is false when it holds none. Entries at or below the truncated index, or above last_index,
	// are dead but are counted here.
	Bounds(region uint64) (first, last uint64, ok bool, err error)
	// Close releases what the store holds open.
	Close() error
}

// After returns index+1 as an exclusive bound. For the largest uint64 it returns index, to avoid an
// overflow.
func After(index uint64) uint64 {
	if index == ^uint64(0) {
		return index
	}
	return index + 1
}

// Terms looks up the term of entries for raftstate.StartInput. For a server's start, an entry that
// cannot be read does not exist. Err keeps the first such error, so that the reason is not lost.
type Terms struct {
	Store  Store
	Region uint64
	Err    error
}

// Term returns the term of the entry at index; ok is false when it does not exist or cannot be
// read.
func (t *Terms) Term(index uint64) (term uint64, ok bool) {
	if index == ^uint64(0) {
		return 0, false
	}
	err := t.Store.Entries(t.Region, index, index+1, func(e raftstate.Entry) error {
		term, ok = e.Term, true
		return nil
	})
	if err != nil && t.Err == nil {
		t.Err = err
	}
	return term, ok && err == nil
}

// Readable is s.Entries for a damaged log. It skips entries that cannot be read and passes each
// error to bad. It tries every index, so from and to must be near the bounds of the log.
func Readable(s Store, region, from, to uint64, bad func(error),
	fn func(e raftstate.Entry) error) error {
	for from < to {
		var fnErr error
		err := s.Entries(region, from, to, func(e raftstate.Entry) error {
			from = e.Index + 1
			fnErr = fn(e)
			return fnErr
		})
		if err == nil {
			return nil
		}
		if fnErr != nil || !errs.Unreadable(err) {
			return err
		}
		bad(err)
		from++ // skip one index; if a later entry has failed, the next try fails again
	}
	return nil
}

// withRegion names the region in an error that lacks it.
func withRegion(err error, region uint64) error {
	if e, ok := err.(*errs.Error); ok && e.Region == 0 {
		e.Region = region
	}
	return err
}

func isCorrupt(err error) bool { return errors.Is(err, errs.ErrCorrupt) }
