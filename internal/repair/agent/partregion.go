package agent

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// maxPointDeletes is the largest number of records that deleteRange deletes one by one. Above it,
// deleteRange writes one range tombstone for each column family. TiKV avoids range tombstones where
// it can, because they slow down every read of the range.
const maxPointDeletes = 100_000

// planAction turns the plan's action for one region into changes of this store, and describes them
// to the operator. An action rewrites a replica, creates one, or makes it a tombstone. act.New has
// the descriptor and the raft indexes that the replica must have afterwards.
//
// The store's files do not change yet. Changed rows go into the overlay of sc.Store, region states
// and apply states into sc.records, and changes of the raft store into sc.raftBatch.
func (sc *storeChange) planAction(ctx context.Context, act *plan.Action) (*RegionResult, error) {
	r, found := sc.Store.Region(act.RegionID)
	line := &RegionResult{Region: act.RegionID, Kind: act.Kind, Reason: act.Reason,
		Before: "not on this store", After: replay.PeersText(act.New.Region)}
	if found {
		line.Before = r.State.State.String() + ", " + replay.PeersText(r.State.Region)
	}
	switch act.Kind {
	case plan.ActionTombstone, plan.ActionRewrite, plan.ActionCreate:
	default:
		return nil, sc.mismatchError(fmt.Sprintf("region %d: this version has no action %q",
			act.RegionID, act.Kind), hint.Say("use the version that made the plan"))
	}
	if act.Kind == plan.ActionRewrite && !found {
		return nil, sc.mismatchError(fmt.Sprintf("region %d is not on this store", act.RegionID),
			hint.Say("make the plan again from fresh reports"))
	}
	if act.Kind == plan.ActionCreate {
		// The new region replaces a tombstone with the same id, and keeps nothing of it.
		r = scan.Region{ID: act.RegionID}
	}
	// First the rows: apply log entries, and fill gaps with the rows of other replicas.
	if act.Apply != nil {
		if err := sc.applyEntries(act, r, line); err != nil {
			return nil, err
		}
	}
	if act.Join != nil {
		joined, err := rowrestore.Join(sc.Store, act.Join, cmp.Or(sc.plan.ToTS, mvcc.MaxTS))
		if err != nil {
			return nil, err
		}
		// Tell the loss check which rows the join has deleted from the view.
		sc.erased[act.RegionID] = losscheck.Erased{ByJoin: joined.GivenUp}
		line.After += fmt.Sprintf("; %s from %s", humanize.Plural(joined.Added, "record",
			"records"),
			humanize.Stores(act.Join.Stores()))
	}
	if act.Kind == plan.ActionTombstone {
		// The entries above are applied even if the peer is destroyed: after a merge, the data of
		// the source belong to the target.
		return line, sc.writeTombstone(act, r, line)
	}
	// A region that begins empty deletes the rows in its range. They are counted first, because the
	// loss check cannot read them from the view afterwards.
	if act.DeleteData {
		n := act.New.Region
		held, err := losscheck.Held(ctx, sc.Store, keyrange.Span{Start: n.StartKey, End: n.EndKey})
		if err != nil {
			return nil, err
		}
		sc.erased[n.ID] = losscheck.Erased{ByEmptyRegion: held}
		line.Deleted, err = sc.deleteRange(n)
		if err != nil {
			return nil, err
		}
	}
	for _, c := range act.Commits {
		if err := commitLock(sc.Store, c); err != nil {
			return nil, err
		}
	}
	if n := len(act.Commits); n > 0 {
		line.After += "; " + humanize.Plural(n, "key", "keys") +
			" of finished transactions committed"
	}
	// Then the raftstore's records of the peer.
	if err := sc.writeRegionRecords(act, r); err != nil {
		return nil, err
	}
	if err := sc.writeRaftState(act); err != nil {
		return nil, err
	}
	if err := sc.describeUnapplied(act, r, line); err != nil {
		return nil, err
	}
	n := act.New
	line.After = fmt.Sprintf("%s; applied %d, last %d", line.After, n.Applied, n.Last)
	if act.Strategy != "" {
		line.After += ", unapplied entries: " + string(act.Strategy)
	}
	return line, nil
}

// put adds a new record of the raft column family to the change.
func (sc *storeChange) put(key, value []byte) {
	sc.records.Add(ikey.Key{User: key, Kind: ikey.KindPut}, value)
}

// corruptError returns the error for a region record that cannot be changed.
func (sc *storeChange) corruptError(op string, region uint64, err error) error {
	return &errs.Error{Class: errs.ErrCorrupt, Op: op, Path: sc.Store.Layout.KVDir, CF: scan.CFRaft,
		Region: region, Err: err, Advice: sc.regionAdvice(region)}
}

// regionAdvice returns the next step after an error in the records of a region.
func (sc *storeChange) regionAdvice(region uint64) hint.Message {
	return hint.Say("`region --region %d %D`; then plan again with --tombstone %d@%d if other "+
		"replicas are intact", region, sc.dir(), region, sc.Store.Ident.StoreID)
}

// writeTombstone marks a peer as destroyed. At the next start, TiKV deletes the data of the peer,
// because no region covers them any more. The undo files keep the SSTs that hold these data.
func (sc *storeChange) writeTombstone(act *plan.Action, r scan.Region, line *RegionResult) error {
	const keepMergeState = false
	next, err := r.State.Rewrite(raftstate.Tombstone, act.New.Region, keepMergeState)
	if err != nil {
		return sc.corruptError("write a tombstone", act.RegionID, err)
	}
	sc.put(raftstate.RegionStateKey(act.RegionID), next.Raw)
	// Delete the other records of the replica, such as its apply state, raft state and log.
	if err := commit.Forget(sc.Store, act.RegionID, sc.records, sc.raftBatch); err != nil {
		return err
	}
	if r.Live() {
		ssts := commit.SaveSSTs(sc.Store, r, &sc.sstsToSave)
		line.After += fmt.Sprintf("; TiKV deletes its data at the next start (the undo files "+
			"keep %s)", humanize.Plural(ssts, "SST", "SSTs"))
	}
	return nil
}

// applyEntries applies the log entries of an action to the overlay of the data.
func (sc *storeChange) applyEntries(act *plan.Action, r scan.Region, line *RegionResult) error {
	t, reason, err := replay.ApplyPlanned(sc.Store, r, act.Apply)
	if err != nil {
		return err
	}
	if reason != "" {
		e := commit.Mismatch(sc.Store, sc.plan, reason, instead(sc.plan))
		e.Region = r.ID
		return e
	}
	line.Applied = &t
	return nil
}

// deleteRange deletes all records of a region's range in the data column families, and returns
// their number.
func (sc *storeChange) deleteRange(want raftstate.Region) (int64, error) {
	lower, upper := scan.Bounds(keyrange.Span{Start: want.StartKey, End: want.EndKey})
	total := int64(0)
	for _, name := range rowrestore.Families {
		v, err := sc.Store.DB.CF(name).NewStream(lower, upper, nil)
		if err != nil {
			return total, err
		}
		var keys [][]byte
		n := int64(0)
		for ok := v.First(); ok; ok = v.Next() {
			n++
			if n <= int64(limits.Of(maxPointDeletes)) {
				keys = append(keys, bytes.Clone(v.User()))
			}
		}
		err = v.Err()
		v.Close()
		if err != nil {
			return total, err
		}
		ov := sc.Store.DB.NewOverlay()
		if n > int64(limits.Of(maxPointDeletes)) {
			err = ov.Add(name, ikey.KindRangeDelete, lower, upper)
		} else {
			for _, k := range keys {
				if err = ov.Add(name, ikey.KindDelete, k, nil); err != nil {
					break
				}
			}
		}
		ov.Close()
		if err != nil {
			return total, err
		}
		total += n
	}
	return total, nil
}

// writeRegionRecords writes the region state and the apply state of a kept or new peer.
func (sc *storeChange) writeRegionRecords(act *plan.Action, r scan.Region) error {
	want := act.New
	corrupt := func(op string, err error) error { return sc.corruptError(op, act.RegionID, err) }
	keepMergeState := want.State == raftstate.Merging
	next, err := r.State.Rewrite(want.State, want.Region, keepMergeState)
	if err != nil {
		return corrupt("rewrite the region state", err)
	}
	if !bytes.Equal(next.Raw, r.Raw) {
		sc.put(raftstate.RegionStateKey(act.RegionID), next.Raw)
	}
	// Change only those fields of the apply state that differ from the plan.
	old := raftstate.RaftApplyState{}
	if r.Apply != nil {
		old = *r.Apply
	}
	applyState := old
	if len(old.Raw) == 0 || want.Applied != old.AppliedIndex {
		const keepCommitIndex, keepCommitTerm = 0, 0
		raw := old.WithApplied(want.Applied, keepCommitIndex, keepCommitTerm)
		if raw == nil {
			return corrupt("move the applied index",
				fmt.Errorf("the apply state does not decode strictly"))
		}
		if applyState, err = raftstate.ParseRaftApplyState(raw); err != nil {
			return corrupt("move the applied index", err)
		}
	}
	if applyState.TruncatedState != want.Truncated {
		if applyState, err = applyState.WithTruncated(want.Truncated); err != nil {
			return corrupt("move the truncated index", err)
		}
	}
	// The commit index becomes the applied index if the log is cut there, or if the plan has
	// applied entries beyond the commit index.
	logIsCut := act.Strategy == plan.DropUnapplied && applyState.CommitIndex != want.Applied
	appliedBeyondCommit := want.Applied > applyState.CommitIndex && want.Applied > old.AppliedIndex
	if logIsCut || appliedBeyondCommit {
		if applyState, err = applyState.WithCommit(want.Applied, want.AppliedTerm); err != nil {
			return corrupt("set the commit index", err)
		}
	}
	if !bytes.Equal(applyState.Raw, old.Raw) {
		sc.put(raftstate.ApplyStateKey(act.RegionID), applyState.Raw)
	}
	return nil
}

// writeRaftState writes the raft state of a kept or new peer, and deletes its log if the plan says
// so.
func (sc *storeChange) writeRaftState(act *plan.Action) error {
	id, want := act.RegionID, act.New
	old := raftstate.RaftLocalState{}
	if act.Kind == plan.ActionRewrite {
		st, err := sc.Store.RaftStateOf(id)
		if err != nil && !errs.Unreadable(err) { // the new state replaces a damaged one
			return err
		}
		if st != nil {
			old = *st
		}
	}
	next, err := old.With(raftstate.HardState{Term: want.Term, Vote: want.Vote,
		Commit: want.Commit}, want.Last)
	if err != nil {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "rewrite the raft state",
			Path: sc.Store.Layout.RaftDir, Region: id, Err: err, Advice: sc.regionAdvice(id)}
	}
	switch {
	case act.Kind == plan.ActionCreate || act.Strategy == plan.DropUnapplied:
		sc.raftBatch.Clean(id)
	case bytes.Equal(next.Raw, old.Raw):
		return nil
	}
	return sc.raftBatch.PutState(id, next)
}

// describeUnapplied notes what a rewind does with the unapplied entries of a region.
func (sc *storeChange) describeUnapplied(act *plan.Action, r scan.Region,
	line *RegionResult) error {
	if !sc.storePlan.Rewind || act.Kind != plan.ActionRewrite {
		return nil
	}
	raft, err := sc.Store.RaftStateOf(r.ID)
	if err != nil && !errs.Unreadable(err) { // with a damaged one, no entry is known
		return err
	}
	d := raftstate.Derive(raft, r.Apply)
	if d.Last <= d.Applied {
		return nil
	}
	old, planned := r.State.Region.Epoch, act.New.Region.Epoch
	l := RegionLine{Region: r.ID, Applied: d.Applied, Last: d.Last, Strategy: "drop",
		Reason: act.Reason, Unapplied: d.Last - d.Applied,
		OldEpoch: replay.EpochText(old.ConfVer, old.Version),
		NewEpoch: replay.EpochText(planned.ConfVer, planned.Version)}
	if act.Apply != nil {
		l.AppliedFirst, l.RecordsApplied = act.Apply.To, line.Applied.Records+line.Applied.Ranges
	}
	if l.AppliedFirst >= l.Last {
		l.Strategy = "apply"
	}
	sc.unapplied = append(sc.unapplied, l)
	return nil
}
