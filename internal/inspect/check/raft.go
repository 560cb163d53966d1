package check

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// checkRaft checks the raft store against the key-value database. For each live region, TiKV must
// accept the raft state and the apply state at its start (checkStartRules). The log must have all
// entries that these states promise. Damage becomes a problem in the result, and the check goes on.
func (c *checker) checkRaft(ctx context.Context) error {
	s := c.store
	c.unappliedUnread = s.Raft == nil || c.options.Quick || !c.regionsRead
	if s.Raft == nil || s.DB == nil {
		return nil
	}
	// logs has the truncated, applied and last index of each log, according to the two states.
	logs := map[uint64]raftstate.Derived{}
	states := map[uint64]*raftstate.RaftLocalState{}
	c.result.lastIndexes = map[uint64]uint64{}
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		st, err := s.RaftStateOf(r.ID)
		if err != nil {
			c.reportError(fmt.Sprintf("raft state of region %d", r.ID), err)
			c.unappliedUnread = true
			continue
		}
		states[r.ID] = st
		c.unappliedUnread = c.unappliedUnread || c.badApply[r.ID]
		// Without a readable apply state, or during a snapshot, the extent of the log is not known.
		if !c.badApply[r.ID] && r.State.State != raftstate.Applying {
			logs[r.ID] = raftstate.Derive(st, r.Apply)
			c.result.lastIndexes[r.ID] = logs[r.ID].Last
		}
	}
	if err := c.verifyRaftBlocks(ctx, logs); err != nil {
		return err
	}
	for _, r := range s.Regions {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		st, read := states[r.ID]
		if !read {
			continue
		}
		if c.identKnown && !c.badApply[r.ID] {
			if err := c.checkStartRules(r, st); err != nil {
				return err
			}
		}
		if d, ok := logs[r.ID]; ok {
			c.result.Counts.RaftLogs++
			if err := c.checkRaftLog(ctx, r, d); err != nil {
				return err
			}
		}
	}
	return c.checkRaftLeftovers()
}

// verifyRaftBlocks verifies all raft-engine blocks that contain live entries.
func (c *checker) verifyRaftBlocks(ctx context.Context, logs map[uint64]raftstate.Derived) error {
	e, ok := c.store.Raft.(*raftlog.Engine)
	if !ok || c.options.Quick {
		return nil
	}
	// The store remembers a long log that is intact, so no later step reads it for damage.
	unverified := map[uint64]raftstate.Derived{}
	for region, d := range logs {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		if !c.store.HasLongIntactLog(region, d.Truncated.Index+1, d.Last) {
			unverified[region] = d
		}
	}
	dead := func(region, index uint64) bool {
		d, live := unverified[region]
		return !live || index <= d.Truncated.Index || index > d.Last
	}
	err := e.VerifyBlocks(dead, func(region uint64, err error) error {
		c.reportRaftDamage(err)
		return nil
	})
	if err != nil {
		c.reportError("raft store", err)
	}
	return nil
}

// reportRaftDamage reports unreadable bytes of the raft store. It reports each place once.
func (c *checker) reportRaftDamage(err error) {
	if c.isReported(err) {
		return
	}
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Path != "" {
		c.mu.Lock()
		c.damagedPlaces[placeOf(e)] = true
		c.mu.Unlock()
	}
	c.add(c.store.EntryDamage(err))
}

// checkRaftLog looks for missing entries in (truncated, last] and for entries that do not decode. A
// quick check compares only the first and the last index.
//
// Entries above last may be missing: TiKV can apply entries before it persists them.
func (c *checker) checkRaftLog(ctx context.Context, r scan.Region, d raftstate.Derived) error {
	region := r.ID
	if d.Last <= d.Truncated.Index {
		return nil
	}
	const missing = "missing"
	reportLost := func(from, to uint64, why string) {
		c.unappliedUnread = c.unappliedUnread || to > d.Applied
		c.add(&problem.RaftEntries{Store: c.storeID(), Region: region, From: from, To: to,
			Applied: d.Applied, Reason: why, Others: r.State.Region.OtherStores(c.storeID()),
			// If only the oldest applied entries are missing, the log looks compacted. That does
			// not hold during a merge, which reads applied entries again.
			Compacted: why == missing && from == d.Truncated.Index+1 && to < d.Applied &&
				r.State.State == raftstate.Normal})
	}
	if c.options.Quick {
		first, last, ok, err := c.store.Raft.Bounds(region)
		switch {
		case err != nil:
			c.reportRaftDamage(err)
		case !ok:
			reportLost(d.Truncated.Index+1, d.Last, missing)
		default:
			if first > d.Truncated.Index+1 {
				reportLost(d.Truncated.Index+1, min(first-1, d.Last), missing)
			}
			if last < d.Last {
				reportLost(max(last, d.Truncated.Index)+1, d.Last, missing)
			}
		}
		return nil
	}
	expected := d.Truncated.Index + 1
	var entriesRead uint64
	if d.Applied >= expected && c.store.HasLongIntactLog(region, expected, d.Last) {
		entriesRead = min(d.Applied, d.Last) - d.Truncated.Index
		expected += entriesRead
	}
	// The follower tracks the descriptor through the unapplied entries, to tell which of them TiKV
	// would apply.
	follower := raftstate.NewFollower(r.State, d.Applied)
	err := c.store.Raft.Entries(region, expected, raftlog.After(d.Last),
		func(e raftstate.Entry) error {
			if entriesRead%256 == 0 {
				if err := errs.Interrupted(ctx); err != nil {
					return err
				}
			}
			entriesRead++
			if e.Index > expected {
				reportLost(expected, e.Index-1, missing)
			}
			expected = e.Index + 1
			var err error
			if e.Index > d.Applied {
				err = c.noteUnappliedEntry(r, d, follower, e)
			} else {
				_, err = raftstate.Decode(e)
			}
			if err != nil {
				reportLost(e.Index, e.Index, "it does not decode: "+err.Error())
			}
			return nil
		})
	c.result.Counts.LogEntries += entriesRead
	switch {
	case errs.IsInterrupted(err):
		return err
	case err != nil:
		c.reportRaftDamage(err)
		c.unappliedUnread = c.unappliedUnread || d.Last > d.Applied
	case expected <= d.Last:
		reportLost(expected, d.Last, missing)
	}
	return nil
}

// checkRaftLeftovers looks for regions that exist in the raft store but not in the key-value
// database, and for records of the raft column family without a region.
//
// A new peer that still waits for its first snapshot is legal: it has a vote and no log.
func (c *checker) checkRaftLeftovers() error {
	if !c.regionsRead {
		return nil
	}
	s := c.store
	known := map[uint64]raftstate.PeerState{}
	for _, r := range s.Regions {
		known[r.ID] = r.State.State
	}
	if err := c.reportKeptOut(); err != nil {
		return err
	}
	leftovers := c.checkStateLeftovers(known)
	ids, err := s.Raft.Regions()
	if err != nil {
		c.reportRaftDamage(err)
		return nil
	}
	for _, id := range ids {
		if _, ok := known[id]; ok {
			continue
		}
		st, err := s.RaftStateOf(id)
		if err != nil {
			c.reportError(fmt.Sprintf("raft state of region %d", id), err)
			continue
		}
		first, last, hasEntries, err := s.Raft.Bounds(id)
		if err != nil {
			c.reportRaftDamage(err)
			continue
		}
		// A raft state without any log is that of a new peer.
		if st != nil && (hasEntries || st.LastIndex > 0) {
			leftovers[id] = append(leftovers[id],
				fmt.Sprintf("a raft state (term %d, commit %d, last %d)",
					st.HardState.Term, st.HardState.Commit, st.LastIndex))
		}
		if hasEntries {
			leftovers[id] = append(leftovers[id], fmt.Sprintf("log entries %d to %d", first, last))
		}
	}
	for id, records := range leftovers {
		c.add(&problem.RegionLeftover{Store: c.storeID(), Region: id, Records: records})
	}
	return nil
}

// reportKeptOut reports the regions of which TiKV cannot create a new replica on this store,
// because an old apply state is left without a raft state.
func (c *checker) reportKeptOut() error {
	ids, _, err := c.store.KeptOut()
	if err != nil {
		return c.reportUnlessInterrupted("column family raft", err)
	}
	// Keep checkStateLeftovers from reporting the same apply states again.
	c.applyStates = slices.DeleteFunc(c.applyStates, func(id uint64) bool {
		_, here := slices.BinarySearch(ids, id)
		return here
	})
	const most = 20
	if n := len(ids); n > 0 {
		c.add(&problem.ReplicaKeptOut{Store: c.storeID(), Dir: c.result.Dir,
			Regions: ids[:min(n, most)],
			More:    max(n-most, 0)})
	}
	return nil
}

// checkStateLeftovers returns the records of regions without a region state, by region. known has
// the states of the others. It also reports leftover raft states of snapshots: TiKV should have
// deleted them when the region left the state Applying.
func (c *checker) checkStateLeftovers(known map[uint64]raftstate.PeerState) map[uint64][]string {
	leftovers := map[uint64][]string{}
	for _, id := range c.applyStates {
		if _, ok := known[id]; !ok {
			leftovers[id] = append(leftovers[id], "an apply state")
		}
	}
	for _, id := range c.snapStates {
		state, ok := known[id]
		switch {
		case !ok:
			leftovers[id] = append(leftovers[id], "the raft state of a snapshot")
		case state != raftstate.Applying:
			c.add(&problem.RegionLeftover{Store: c.storeID(), Region: id, State: state.String(),
				Records: []string{"raft state of a snapshot"}})
		}
	}
	return leftovers
}
