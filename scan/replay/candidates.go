package replay

import (
	"math"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds the logs with which a lagging replica can catch up. It compares the replica's own
// log with that of each other replica, a "source". If both share an entry, the source can continue
// the own log from there, as a raft leader would.

// candidates are the logs among which BringTo chooses.
type candidates struct {
	own          logView
	ownCommitted uint64    // the commit index of the own log
	continued    []logView // the own log, as each suitable source continues it
}

// findCandidates reads and compares all logs. It fills c.committedIDs, and reports the sources that
// contradict the own log or begin too late.
func (c *catchUpRun) findCandidates() (candidates, error) {
	own, err := c.readOwnLog()
	if err != nil {
		return candidates{}, err
	}
	onlyVoter := c.store.OnlyVoterHere(c.replica.Region)
	search := sourceSearch{catchUpRun: c}
	for _, src := range c.goal.Sources {
		if err := search.addSource(src); err != nil {
			return candidates{}, err
		}
	}
	committed := c.commitIndexOf(own)
	search.reportLateSources(max(search.highestCommitted, committed))
	if onlyVoter && !search.foundReplica {
		// The replica is a quorum by itself, so all its entries are committed.
		return candidates{own: own, ownCommitted: own.last}, nil
	}
	return candidates{own: own, ownCommitted: committed, continued: search.continued}, nil
}

// readOwnLog returns the own log, and prepares c for the comparison with the sources.
func (c *catchUpRun) readOwnLog() (logView, error) {
	indexes, id := c.replica.Derived, c.replica.Region.ID
	var err error
	c.committedIDs, err = committedPoints(c.store.Raft, id, c.replica.Raft, c.replica.Region.Apply)
	if err != nil {
		return logView{}, err
	}
	c.compareFrom = min(indexes.Applied, indexes.Last)
	log := ownLog(c.store, id)
	knownTerms := append([]EntryID{EntryID(indexes.Truncated)}, c.committedIDs...)
	c.ownDigests, err = readDigests(log.eachEntry, c.compareFrom, indexes.Last, knownTerms)
	if err != nil {
		return logView{}, err
	}
	log.last, log.terms, log.steps = indexes.Last, map[uint64]uint64{}, c.goal.Steps
	for i, digest := range c.ownDigests {
		log.terms[i] = digest.term
	}
	return log, nil
}

// sourceSearch sorts the sources by their use for the replica.
type sourceSearch struct {
	*catchUpRun
	foundReplica     bool // some source has a log of the region
	continued        []logView
	highestCommitted uint64 // among the sources of the continued logs
	late             []lateSource
}

// lateSource has new committed entries, but its log shares no entry with the own log.
type lateSource struct {
	name             string
	first, committed uint64
}

func (s *sourceSearch) addSource(src Source) error {
	log, whyAbsent, err := src.Log(s.replica.Region.ID)
	if err != nil {
		return err
	}
	if whyAbsent != "" {
		// The source has no log, but its apply state may still prove commits.
		s.committedIDs = append(s.committedIDs, log.Committed...)
		return nil
	}
	s.foundReplica = true
	theirs, err := s.readSourceDigests(src, log)
	if err != nil {
		return err
	}
	s.classifySource(src, log, theirs)
	return nil
}

// classifySource notes whether a source contradicts the own log, continues it, or begins too late.
func (s *sourceSearch) classifySource(src Source, log SourceLog, theirs map[uint64]entryDigest) {
	committed := uint64(0)
	for _, id := range log.Committed {
		committed = max(committed, id.Index)
	}
	if index, ok := s.findConflict(theirs, committed); ok {
		s.problems = append(s.problems, &problem.LogConflict{Store: s.store.Ident.StoreID,
			Region: s.replica.Region.ID, Source: src.Name(), Index: index})
		return
	}
	s.committedIDs = append(s.committedIDs, log.Committed...)
	own := s.replica.Derived
	lastShared, sharesEntry := s.findLastMatch(theirs, min(own.Last, log.Last))
	switch {
	case sharesEntry && log.Last > lastShared:
		s.continued = append(s.continued, logView{store: s.store, region: s.replica.Region.ID,
			src: src, lastShared: lastShared, last: log.Last,
			terms: spliceTerms(s.ownDigests, theirs, lastShared), steps: s.goal.Steps})
		s.highestCommitted = max(s.highestCommitted, committed)
	case !sharesEntry && committed > own.Applied:
		s.late = append(s.late, lateSource{src.Name(), log.Before.Index + 1, committed})
	}
}

// reportLateSources reports the late sources that would lead beyond the committed index that the
// candidates can reach.
func (s *sourceSearch) reportLateSources(reachable uint64) {
	own := s.replica.Derived
	for _, late := range s.late {
		wanted := late.committed
		if s.goal.To != 0 {
			wanted = min(wanted, s.goal.To)
		}
		if wanted > reachable {
			s.problems = append(s.problems, &problem.NeedsSnapshot{Store: s.store.Ident.StoreID,
				Region: s.replica.Region.ID, Source: late.name, First: late.first, Last: own.Last,
				Applied: own.Applied, Committed: late.committed})
		}
	}
}

// readSourceDigests describes the entries of a source, by index.
func (c *catchUpRun) readSourceDigests(src Source, log SourceLog) (map[uint64]entryDigest, error) {
	eachEntry := func(from, to uint64, fn func(raftstate.Entry) error) error {
		return src.Entries(c.replica.Region.ID, from, to, fn)
	}
	firstInLog := log.Before.Index + 1
	digests, err := readDigests(eachEntry, max(c.compareFrom, firstInLog), log.Last, nil)
	if err != nil {
		return nil, err
	}
	// The source also knows the terms of some entries that were not read, or that its log lacks.
	for _, id := range append([]EntryID{log.Before}, log.Committed...) {
		if _, ok := digests[id.Index]; !ok {
			digests[id.Index] = entryDigest{term: id.Term}
		}
	}
	return digests, nil
}

// spliceTerms returns, by index, the own terms up to lastShared, and then those of the source.
func spliceTerms(own, theirs map[uint64]entryDigest, lastShared uint64) map[uint64]uint64 {
	terms := map[uint64]uint64{}
	for i, digest := range own {
		if i <= lastShared {
			terms[i] = digest.term
		}
	}
	for i, digest := range theirs {
		if i > lastShared {
			terms[i] = digest.term
		}
	}
	return terms
}

// findLastMatch returns the index of the last entry that both logs have. All entries before it are
// the same in both logs.
func (c *catchUpRun) findLastMatch(theirs map[uint64]entryDigest, to uint64) (uint64, bool) {
	// If compareFrom is 0, the loop ends when i wraps around.
	for i := to; i >= c.compareFrom && i != math.MaxUint64; i-- {
		a, okA := c.ownDigests[i]
		b, okB := theirs[i]
		if okA && okB && a.term == b.term {
			return i, true
		}
	}
	return 0, false
}

// findConflict returns an index at which the own log and a source must have the same entry, but do
// not. theirs and committed are the entries and the commit index of the source. Raft never causes
// such a conflict. So a tool has changed one of the stores, or they belong to different clusters.
func (c *catchUpRun) findConflict(theirs map[uint64]entryDigest, committed uint64) (uint64, bool) {
	// If both logs have an entry with the same term, all entries before it must be the same,
	// committed or not.
	to := min(committed, c.replica.Derived.Committed)
	if m, ok := c.findLastMatch(theirs, c.replica.Derived.Last); ok {
		to = max(to, m)
	}
	for i := c.compareFrom; i <= to; i++ {
		a, okA := c.ownDigests[i]
		b, okB := theirs[i]
		if okA && okB && !a.mayEqual(b) {
			return i, true
		}
	}
	return 0, false
}
