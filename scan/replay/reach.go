package replay

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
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
	Steps map[uint64]replicastate.RegionStep
}

// catchUpRun is one run of BringTo. The "own" log is that of the replica that catches up. A
// "source" is the log of another replica.
type catchUpRun struct {
	store   *scan.Store
	replica *RegionPlan // its records; Derived has the applied and the last index
	goal    Goal
	// compareFrom is the index from which logs are compared: the applied index, or the end of the
	// own log if that is lower. The own entries up to it are committed.
	compareFrom uint64
	// ownDigests describes the own entries from compareFrom on, by index.
	ownDigests map[uint64]entryDigest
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
	// The entries that only the source has must be copied into the own log.
	if log.src != nil && result.To > log.lastShared {
		result.Source = log.src.Name()
		if err := c.appendSourceEntries(b, log, &result); err != nil {
			return result, c.problems, err
		}
	}
	if _, err = applyLog(s, rp, log, result.To); err != nil {
		return result, c.problems, err
	}
	err = c.checkStart(log, result)
	return result, c.problems, err
}

// trial is a candidate log, with the effect that applying it would have.
type trial struct {
	log    logView
	effect Applied
}

// chooseLog returns the candidate log with which the region reaches the highest index, and the
// effect that applying it would have. It applies nothing.
func (c *catchUpRun) chooseLog() (logView, Applied, error) {
	if reason := c.whyUnusable(); reason != "" {
		c.reportUnusable(reason)
		return logView{}, c.noEffect(), nil
	}
	logs, err := c.findCandidates()
	if err != nil {
		return logView{}, c.noEffect(), err
	}
	best, err := c.tryCandidates(logs)
	if err == nil {
		c.addProblems(best.effect)
	}
	return best.log, best.effect, err
}

// noEffect is the result if no entry is applied.
func (c *catchUpRun) noEffect() Applied {
	applied := c.replica.Derived.Applied
	return Applied{Region: c.replica.Region.ID, From: applied, To: applied, Limit: applied}
}

// whyUnusable returns "" if the replica has all its data. Only then can it apply entries.
func (c *catchUpRun) whyUnusable() string {
	record := c.replica.Region.State
	if peer, ok := record.Region.PeerOn(c.store.Ident.StoreID); ok && peer.IsWitness {
		return "a witness, which holds no data"
	}
	if record.State != raftstate.Normal && record.State != raftstate.Merging {
		return record.State.String()
	}
	return ""
}

// reportUnusable adds a problem, if there are entries that the replica should apply.
func (c *catchUpRun) reportUnusable(reason string) {
	indexes := c.replica.Derived
	if limit := max(c.goal.To, indexes.Last); limit > indexes.Applied {
		c.problems = append(c.problems, &problem.ApplyStops{Store: c.store.Ident.StoreID,
			Region: c.replica.Region.ID, Index: indexes.Applied + 1, Limit: limit,
			Reason: "the replica is " + reason})
	}
}

// tryCandidates returns the best trial. The own log wins unless another one leads further.
func (c *catchUpRun) tryCandidates(logs candidates) (trial, error) {
	best, err := c.tryLog(logs.own, logs.ownCommitted)
	if err != nil {
		return trial{effect: c.noEffect()}, err
	}
	for _, log := range logs.continued {
		committed := c.commitIndexOf(log)
		if c.lastToApply(log, committed) <= best.effect.To {
			continue
		}
		next, err := c.tryLog(log, committed)
		if err != nil {
			return best, err
		}
		best = betterTrial(best, next)
	}
	return best, nil
}

// betterTrial returns the trial that leads further. In a tie, best wins, but it may get next's
// reason for the stop: if it has none itself, or if that reason is a lost file to ingest.
func betterTrial(best, next trial) trial {
	if next.effect.To > best.effect.To {
		return next
	}
	stop := next.effect.Stopped
	stopsAtSameIndex := next.effect.To == best.effect.To && stop != nil
	if stopsAtSameIndex && (best.effect.Stopped == nil || stop.Lost != nil) {
		best.effect.Stopped, best.effect.Limit = stop, next.effect.Limit
	}
	return best
}

// tryLog makes a dry run of a log whose commit index is given. The run stops before the first entry
// that cannot be applied offline.
func (c *catchUpRun) tryLog(log logView, committed uint64) (trial, error) {
	applied := c.replica.Derived.Applied
	limit := max(c.lastToApply(log, committed), applied)
	// Without an overlay (nil), applyEntries writes nothing.
	effect, _, err := applyEntries(c.store, c.replica.Region, log, applied, limit, nil)
	if err != nil {
		return trial{}, err
	}
	missesGoalSilently := effect.Stopped == nil && effect.To < c.goal.To
	if missesGoalSilently && c.goal.To > committed && c.isRefuted(log) {
		effect.Limit = c.goal.To
		effect.Stopped = &Stop{Index: effect.To + 1,
			Reason: "another replica has committed a different entry at this or a later index"}
	}
	effect.Committed = max(min(committed, effect.To), applied)
	return trial{log, effect}, nil
}

// lastToApply returns the index up to which a log may be applied. Entries that may be uncommitted
// are left out if the goal says so, or if the log contradicts a committed entry.
func (c *catchUpRun) lastToApply(log logView, committed uint64) uint64 {
	if c.goal.To == 0 {
		return committed
	}
	if c.goal.To > committed && (c.goal.Proven || c.isRefuted(log)) {
		return committed
	}
	return c.goal.To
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

// checkStart adds a problem if TiKV would not start the region with its new states.
func (c *catchUpRun) checkStart(log logView, result Applied) error {
	store, region := c.store.Ident.StoreID, c.replica.Region
	stored := &raftlog.Terms{Store: c.store.Raft, Region: region.ID}
	termAt := func(index uint64) (uint64, bool) {
		if result.Appended == 0 || index <= log.lastShared {
			return stored.Term(index)
		}
		// The appended entries are only in the batch so far.
		return log.terms[index], index <= result.To
	}
	broken := raftstate.StartCheck(raftstate.StartInput{StoreID: store, Region: region.State,
		Raft: c.replica.Raft, Apply: region.Apply, EntryTerm: termAt})
	c.problems = append(c.problems, StartProblems(store, region.State.Region, broken)...)
	return stored.Err
}
