package replay

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file lets a replica catch up offline, as a raft follower would. For example, its own log
// ends at index 10, and another replica has committed up to 15. Both logs agree up to 8. The
// "candidate" log then has the own entries up to 8, and the entries 9 to 15 of the other replica.
// BringTo builds a candidate for each other replica, and applies the one that leads furthest.

// Goal says how far BringTo applies the log of a region.
type Goal struct {
	// To is the last index to apply; 0 means the last one that any log knows to be committed.
	To uint64
	// Sources are the logs of other replicas. If the own log ends too early, one of them continues
	// it.
	Sources []Source
	// Proven applies only entries that are known to be committed.
	Proven bool
	// Steps are the entries that change the region. Without them, BringTo stops in front of the
	// first one.
	Steps map[uint64]plan.RegionStep
}

// catchUpRun is one run of BringTo. The "own" log is that of the replica that catches up. A
// "source" is the log of another replica.
type catchUpRun struct {
	store   *scan.Store
	replica *RegionPlan
	goal    Goal
	// ownDigests has the own entries from floor on, by index. chooseLog sets own and floor.
	ownDigests  map[uint64]entryDigest
	compareFrom uint64 // up to this index, the own log is committed
	// committedIDs are entries that this store or a source knows to be committed.
	committedIDs []EntryID

	// problems are collected by all steps. BringTo returns them.
	problems []problem.Problem
}

// BringTo applies the entries (applied, g.To] of one region on top of the store's view, and moves
// its apply state. It adds the changes of the raft log to b: missing entries, entries that replace
// uncommitted own entries, and the hard state. The caller must commit both together. BringTo
// also updates the raft state and the apply state in rp.
//
// The result has the index that the region has reached. The problems say why that is not g.To:
//   - problem.ApplyStops: an entry cannot be applied offline;
//   - problem.NeedsSnapshot: the log of the source begins too late;
//   - problem.LogConflict: two replicas have committed different entries;
//   - problem.NotCommitted: the last entries may be uncommitted;
//   - problem.RegionStart: TiKV would not start the region.
func BringTo(s *scan.Store, b *raftlog.Batch, rp *RegionPlan, g Goal) (Applied, []problem.Problem,
	error) {
	c := &catchUpRun{store: s, replica: rp, goal: g}
	log, result, err := c.chooseLog()
	if err != nil || result.To == result.From {
		return result, c.problems, err
	}
	// log.match is the last index at which the own log agrees with the source. Later entries must
	// be copied into the own log.
	if log.src != nil && result.To > log.lastShared {
		result.Source = log.src.Name()
		if err := c.appendSourceEntries(b, log, &result); err != nil {
			return result, c.problems, err
		}
	}
	if _, err = applyLog(s, rp, log, result.To); err != nil {
		return result, c.problems, err
	}
	// Check that TiKV would start with the new states. The appended entries are only in b so far,
	// so their terms come from the chosen log.
	terms := &raftlog.Terms{Store: s.Raft, Region: rp.Region.ID}
	broken := raftstate.StartCheck(raftstate.StartInput{StoreID: s.Ident.StoreID,
		Region: rp.Region.State, Raft: rp.Raft, Apply: rp.Region.Apply,
		EntryTerm: func(index uint64) (uint64, bool) {
			if result.Appended == 0 || index <= log.lastShared {
				return terms.Term(index)
			}
			return log.terms[index], index <= result.To
		}})
	c.problems = append(c.problems,
		StartProblems(s.Ident.StoreID, rp.Region.State.Region, broken)...)
	return result, c.problems, terms.Err
}

// chooseLog returns the candidate log with which the region reaches the highest index, and the
// effect that applying it would have. It applies nothing. If no candidate leads further than the
// own log, it returns the own log.
func (c *catchUpRun) chooseLog() (logView, Applied, error) {
	s, indexes, id := c.store, c.replica.Derived, c.replica.Region.ID
	best := logView{}
	bestEffect := Applied{Region: id, From: indexes.Applied, To: indexes.Applied,
		Limit: indexes.Applied}
	// Only a replica with all its data can apply entries.
	unusable := ""
	if st := c.replica.Region.State.State; st != raftstate.Normal && st != raftstate.Merging {
		unusable = st.String()
	}
	if p, ok := c.replica.Region.State.Region.PeerOn(s.Ident.StoreID); ok && p.IsWitness {
		unusable = "a witness, which holds no data"
	}
	if unusable != "" {
		if limit := max(c.goal.To, indexes.Last); limit > indexes.Applied {
			c.problems = append(c.problems, &problem.ApplyStops{Store: s.Ident.StoreID, Region: id,
				Index: indexes.Applied + 1, Limit: limit, Reason: "the replica is " + unusable})
		}
		return best, bestEffect, nil
	}
	// Read the own log, for the comparison with the sources.
	var err error
	if c.committedIDs, err = committedPoints(s.Raft, id, c.replica.Raft,
		c.replica.Region.Apply); err != nil {
		return best, bestEffect, err
	}
	c.compareFrom = min(indexes.Applied, indexes.Last)
	own := ownLog(s, id)
	knownTerms := append([]EntryID{EntryID(indexes.Truncated)}, c.committedIDs...)
	c.ownDigests, err = readDigests(own.eachEntry, c.compareFrom, indexes.Last, knownTerms)
	if err != nil {
		return best, bestEffect, err
	}
	own.last, own.terms, own.steps = indexes.Last, map[uint64]uint64{}, c.goal.Steps
	for i, digest := range c.ownDigests {
		own.terms[i] = digest.term
	}
	logs, alone, err := c.findCandidateLogs(own)
	if err != nil {
		return best, bestEffect, err
	}
	// Try each log. logs[0] is the own log, and another one wins only if it leads further.
	for i, log := range logs {
		isOwn := i == 0
		committed := c.commitIndexOf(log)
		if alone {
			committed = indexes.Last
		}
		limit := committed
		if c.goal.To != 0 {
			limit = c.goal.To
		}
		// Entries that may be uncommitted are left out if the goal says so, or if the log
		// contradicts a committed entry.
		overruled := limit > committed && c.isRefuted(log)
		if overruled || c.goal.Proven {
			limit = min(limit, committed)
		}
		if !isOwn && limit <= bestEffect.To {
			continue
		}
		// Without an overlay (nil), this is a dry run. It stops before the first entry that cannot
		// be applied offline.
		got, _, err := applyEntries(s, c.replica.Region, log, indexes.Applied,
			max(limit, indexes.Applied), nil)
		if err != nil {
			return best, bestEffect, err
		}
		if overruled && got.Stopped == nil && got.To < c.goal.To {
			got.Limit = c.goal.To
			got.Stopped = &Stop{Index: got.To + 1,
				Reason: "another replica has committed a different entry at this or a later index"}
		}
		if !isOwn && got.To <= bestEffect.To {
			stopsAtSameIndex := got.To == bestEffect.To && got.Stopped != nil
			if stopsAtSameIndex && (bestEffect.Stopped == nil || got.Stopped.Lost != nil) {
				// This log leads exactly as far as the best one. Take its reason for the stop if
				// the best one has none, or if this reason is a lost file to ingest.
				bestEffect.Stopped, bestEffect.Limit = got.Stopped, got.Limit
			}
			continue
		}
		got.Committed = max(min(committed, got.To), indexes.Applied)
		best, bestEffect = log, got
	}
	c.addProblems(bestEffect)
	return best, bestEffect, nil
}

// addProblems adds the problems that keep the region from its goal, and those of entries that may
// be uncommitted.
func (c *catchUpRun) addProblems(result Applied) {
	store, id := c.store.Ident.StoreID, c.replica.Region.ID
	if result.To > max(result.Committed, result.From) {
		c.problems = append(c.problems, &problem.NotCommitted{Store: store, Region: id,
			Committed: result.Committed, To: result.To})
	}
	for _, p := range c.problems {
		if _, ok := p.(*problem.NeedsSnapshot); ok && result.Stopped != nil &&
			result.Stopped.Index > c.replica.Derived.Last {
			return // NeedsSnapshot already explains the missing entry
		}
	}
	if result.Stopped != nil {
		c.problems = append(c.problems, &problem.ApplyStops{Store: store, Region: id,
			Index: result.Stopped.Index, Limit: result.Limit, Reason: result.Stopped.Reason})
	}
}

// isRefuted tells whether a log has a different entry at the index of a committed entry.
func (c *catchUpRun) isRefuted(log logView) bool {
	return slices.ContainsFunc(c.committedIDs, func(id EntryID) bool {
		term, ok := log.terms[id.Index]
		return ok && term != id.Term
	})
}

// commitIndexOf returns the index of the last entry of a log that is known to be committed.
func (c *catchUpRun) commitIndexOf(log logView) uint64 {
	out := uint64(0)
	for _, id := range c.committedIDs {
		if term, ok := log.terms[id.Index]; ok && term == id.Term && id.Index <= log.last {
			out = max(out, id.Index)
		}
	}
	return out
}

// findCandidateLogs returns the own log, and for each source the log that a follower of the source
// would have. alone tells that all entries of the own log are committed, because the only voter is
// on this store and no source has a replica.
func (c *catchUpRun) findCandidateLogs(own logView) (logs []logView, alone bool, err error) {
	indexes := c.replica.Derived
	logs, alone = []logView{own}, c.store.OnlyVoterHere(c.replica.Region)
	reachable := uint64(0) // the highest committed index to which a candidate leads
	// late is a source with new committed entries, whose log shares no entry with the own log.
	type late struct {
		name             string
		first, committed uint64
	}
	var tooLate []late
	for _, src := range c.goal.Sources {
		sourceLog, absent, err := src.Log(c.replica.Region.ID)
		if err != nil {
			return nil, false, err
		}
		// absent says why the source has no log. Its apply state may still prove commits.
		if absent != "" {
			c.committedIDs = append(c.committedIDs, sourceLog.Committed...)
			continue
		}
		alone = false
		eachEntry := func(from, to uint64, fn func(raftstate.Entry) error) error {
			return src.Entries(c.replica.Region.ID, from, to, fn)
		}
		// sourceLog.Before is the entry just before the first one that the source still has.
		theirs, err := readDigests(eachEntry, max(c.compareFrom, sourceLog.Before.Index+1),
			sourceLog.Last, nil)
		if err != nil {
			return nil, false, err
		}
		// The source also knows the terms of some entries that were not read, or that its log
		// lacks.
		for _, id := range append([]EntryID{sourceLog.Before}, sourceLog.Committed...) {
			if _, ok := theirs[id.Index]; !ok {
				theirs[id.Index] = entryDigest{term: id.Term}
			}
		}
		committed := uint64(0)
		for _, id := range sourceLog.Committed {
			committed = max(committed, id.Index)
		}
		if at, ok := c.findConflict(theirs, committed); ok {
			c.problems = append(c.problems, &problem.LogConflict{Store: c.store.Ident.StoreID,
				Region: c.replica.Region.ID, Source: src.Name(), Index: at})
			continue
		}
		c.committedIDs = append(c.committedIDs, sourceLog.Committed...)
		match, ok := c.findLastMatch(theirs, min(indexes.Last, sourceLog.Last))
		if !ok {
			if committed > indexes.Applied {
				tooLate = append(tooLate, late{src.Name(), sourceLog.Before.Index + 1, committed})
			}
			continue
		}
		if sourceLog.Last <= match {
			continue // the own log has all its entries
		}
		// The candidate has the own entries up to match, and then those of the source.
		log := logView{store: c.store, region: c.replica.Region.ID, src: src, lastShared: match,
			last:  sourceLog.Last,
			terms: map[uint64]uint64{}, steps: c.goal.Steps}
		for i, digest := range c.ownDigests {
			if i <= match {
				log.terms[i] = digest.term
			}
		}
		for i, digest := range theirs {
			if i > match {
				log.terms[i] = digest.term
			}
		}
		reachable = max(reachable, committed)
		logs = append(logs, log)
	}
	// A late source is a problem only if no candidate leads as far.
	reachable = max(reachable, c.commitIndexOf(own))
	for _, l := range tooLate {
		goal := l.committed
		if c.goal.To != 0 {
			goal = min(goal, c.goal.To)
		}
		if goal > reachable {
			c.problems = append(c.problems, &problem.NeedsSnapshot{Store: c.store.Ident.StoreID,
				Region: c.replica.Region.ID, Source: l.name, First: l.first, Last: indexes.Last,
				Applied: indexes.Applied, Committed: l.committed})
		}
	}
	return logs, alone, nil
}

// findLastMatch returns the index of the last entry that both logs have. All entries before it are
// the same in both logs.
func (c *catchUpRun) findLastMatch(theirs map[uint64]entryDigest, to uint64) (uint64, bool) {
	// If floor is 0, the loop ends when i wraps around.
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

// appendSourceEntries adds to b the entries of the source up to result.To, as a follower does when
// it receives them. It truncates the own log at the first different entry, appends the new entries,
// and takes over their term. If the term changes, the vote of the old term is deleted. It updates
// c.rp.Raft, and counts the appended and the replaced entries in result.
func (c *catchUpRun) appendSourceEntries(b *raftlog.Batch, log logView, result *Applied) error {
	id, indexes := c.replica.Region.ID, c.replica.Derived
	var list []raftstate.Entry
	err := log.src.Entries(id, log.lastShared+1, result.To+1, func(e raftstate.Entry) error {
		copied, err := raftstate.ParseEntry(bytes.Clone(e.Raw))
		if err != nil {
			return err
		}
		list = append(list, copied)
		return nil
	})
	if err != nil {
		return err
	}
	_, last, hasEntries, err := c.store.Raft.Bounds(id)
	if err != nil {
		return err
	}
	if hasEntries && last < log.lastShared {
		// The log has only entries from before a snapshot. The new entries follow the snapshot.
		if log.lastShared != indexes.Truncated.Index {
			return &base.Error{Class: base.ErrCorrupt, Op: "append to the raft log",
				Path: c.store.Layout.RaftDir, Region: id,
				Reason: fmt.Sprintf("the log ends with entry %d, but should contain entry %d", last,
					log.lastShared)}
		}
		b.Clean(id)
	}
	if err := b.Entries(id, list); err != nil {
		return err
	}
	old := raftstate.InitialRaftState()
	if c.replica.Raft != nil {
		old = *c.replica.Raft
	}
	hardState := old.HardState
	if term := list[len(list)-1].Term; term > hardState.Term {
		hardState.Term, hardState.Vote = term, 0
	}
	hardState.Commit = max(hardState.Commit, result.To)
	next, err := old.With(hardState, result.To)
	if err != nil {
		return err
	}
	if err := b.PutState(id, next); err != nil {
		return err
	}
	result.Appended = uint64(len(list))
	if indexes.Last > log.lastShared {
		result.Replaced = indexes.Last - log.lastShared
	}
	c.replica.Raft = &next
	return nil
}

// applyLog applies the entries (applied, limit] of a log on top of the store's view, and moves the
// apply state.
func applyLog(s *scan.Store, rp *RegionPlan, log logView, limit uint64) (Applied, error) {
	r := rp.Region
	ov := s.DB.NewOverlay()
	defer ov.Close()
	t, term, err := applyEntries(s, r, log, rp.Derived.Applied, limit, ov)
	if err != nil || t.To == t.From {
		return t, err
	}
	state := raftstate.RaftApplyState{}
	if r.Apply != nil {
		state = *r.Apply
	}
	// An applied entry counts as committed, so t.To is both the applied and the commit index.
	raw := state.WithApplied(t.To, t.To, term)
	if raw == nil {
		return t, &base.Error{Class: base.ErrCorrupt, Op: "move the applied index",
			Path: s.Layout.KVDir, CF: scan.CFRaft, Region: r.ID,
			Reason: "its apply state does not decode strictly"}
	}
	if err := ov.Add(scan.CFRaft, ikey.KindPut, raftstate.ApplyStateKey(r.ID), raw); err != nil {
		return t, err
	}
	moved, err := raftstate.ParseRaftApplyState(raw)
	if err != nil {
		return t, err
	}
	rp.Region.Apply = &moved
	rp.Derived = raftstate.Derive(rp.Raft, &moved)
	return t, nil
}
