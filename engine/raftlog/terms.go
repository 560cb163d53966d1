package raftlog

import (
	"maps"
	"sync"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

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
	e, _ := t.Store.(*Engine)
	at, isInEngine := e.position(t.Region, index)
	if isInEngine {
		if term, ok := e.terms.get(at); ok {
			return term, true
		}
	}
	err := t.Store.Entries(t.Region, index, index+1, func(entry raftstate.Entry) error {
		term, ok = entry.Term, true
		if isInEngine {
			e.terms.put(at, term)
		}
		return nil
	})
	if err != nil && t.Err == nil {
		t.Err = err
	}
	return term, ok && err == nil
}

// knownTerms has the terms that were looked up, and that of the entry with which each reader of a
// sweep has ended. Many steps ask for the same one or two entries of a region, and each answer
// would take a block.
type knownTerms struct {
	mu      sync.Mutex
	byEntry map[pos]uint64
}

func (k *knownTerms) get(at pos) (uint64, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	term, ok := k.byEntry[at]
	return term, ok
}

func (k *knownTerms) put(at pos, term uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.byEntry == nil {
		k.byEntry = map[pos]uint64{}
	}
	k.byEntry[at] = term
}

func (k *knownTerms) clone() map[pos]uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return maps.Clone(k.byEntry)
}
