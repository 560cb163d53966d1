package replay

import (
	"bytes"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file advances a replica along a log that the caller has chosen. It copies the missing
// entries from another replica, the "source", and applies entries to the store's view.

// appendSourceEntries adds to b the entries of the source up to result.To, as a follower does when
// it receives them. It truncates the own log at the first different entry, appends the new entries,
// and takes over their term. If the term changes, the vote of the old term is deleted. It updates
// c.replica.Raft, and counts the appended and the replaced entries in result.
func (c *catchUpRun) appendSourceEntries(b *raftlog.Batch, log logView, result *Applied) error {
	id, indexes := c.replica.Region.ID, c.replica.Derived
	entries, err := cloneEntries(log.src, id, log.lastShared+1, result.To+1)
	if err != nil {
		return err
	}
	if err := c.dropLogBeforeSnapshot(b, log.lastShared); err != nil {
		return err
	}
	if err := b.Entries(id, entries); err != nil {
		return err
	}
	next, err := c.raftStateAfterAppend(result.To, entries[len(entries)-1].Term)
	if err != nil {
		return err
	}
	if err := b.PutState(id, next); err != nil {
		return err
	}
	result.Appended = uint64(len(entries))
	if indexes.Last > log.lastShared {
		result.Replaced = indexes.Last - log.lastShared
	}
	c.replica.Raft = &next
	return nil
}

// cloneEntries returns copies of the entries [from, to) of a source.
func cloneEntries(src Source, region, from, to uint64) ([]raftstate.Entry, error) {
	var entries []raftstate.Entry
	err := src.Entries(region, from, to, func(e raftstate.Entry) error {
		copied, err := raftstate.ParseEntry(bytes.Clone(e.Raw))
		if err != nil {
			return err
		}
		entries = append(entries, copied)
		return nil
	})
	return entries, err
}

// dropLogBeforeSnapshot deletes the own log if it ends before lastShared, where the append begins.
func (c *catchUpRun) dropLogBeforeSnapshot(b *raftlog.Batch, lastShared uint64) error {
	id, indexes := c.replica.Region.ID, c.replica.Derived
	_, last, hasEntries, err := c.store.Raft.Bounds(id)
	if err != nil {
		return err
	}
	if hasEntries && last < lastShared {
		// The log has only entries from before a snapshot. The new entries follow the snapshot.
		if lastShared != indexes.Truncated.Index {
			return &errs.Error{Class: errs.ErrCorrupt, Op: "append to the raft log",
				Path: c.store.Layout.RaftDir, Region: id,
				Reason: fmt.Sprintf("the log ends with entry %d, but should contain entry %d", last,
					lastShared)}
		}
		b.Clean(id)
	}
	return nil
}

// raftStateAfterAppend returns the raft state for a log that ends with this entry, now committed.
func (c *catchUpRun) raftStateAfterAppend(index, term uint64) (raftstate.RaftLocalState, error) {
	old := raftstate.InitialRaftState()
	if c.replica.Raft != nil {
		old = *c.replica.Raft
	}
	hardState := old.HardState
	if term > hardState.Term {
		hardState.Term, hardState.Vote = term, 0
	}
	hardState.Commit = max(hardState.Commit, index)
	return old.With(hardState, index)
}

// applyLog applies the entries (applied, limit] of a log on top of the store's view, and moves the
// apply state.
func applyLog(s *scan.Store, rp *RegionPlan, log logView, limit uint64) (Applied, error) {
	r := rp.Region
	overlay := s.DB.NewOverlay()
	defer overlay.Close()
	result, term, err := applyEntries(s, r, log, rp.Derived.Applied, limit, overlay)
	if err != nil || result.To == result.From {
		return result, err
	}
	state := raftstate.RaftApplyState{}
	if r.Apply != nil {
		state = *r.Apply
	}
	// An applied entry counts as committed, so result.To is both the applied and the commit index.
	raw := state.WithApplied(result.To, result.To, term)
	if raw == nil {
		return result, &errs.Error{Class: errs.ErrCorrupt, Op: "move the applied index",
			Path: s.Layout.KVDir, CF: scan.CFRaft, Region: r.ID,
			Reason: "its apply state does not decode strictly"}
	}
	if err := overlay.Add(scan.CFRaft, ikey.KindPut, raftstate.ApplyStateKey(r.ID),
		raw); err != nil {
		return result, err
	}
	moved, err := raftstate.ParseRaftApplyState(raw)
	if err != nil {
		return result, err
	}
	rp.Region.Apply = &moved
	rp.Derived = raftstate.Derive(rp.Raft, &moved)
	return result, nil
}
