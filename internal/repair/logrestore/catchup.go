package logrestore

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// CatchUp is the plan for a database that has lost its newest writes. For example, a region is back
// at applied index 50, but TiKV has compacted its log up to 80, and cannot go on. The files of the
// raft store often still hold the entries 51 to 80. CatchUp applies them, and leaves the rest to
// TiKV. PlanCatchUp moves descriptors and indexes in memory; Apply puts them and the rows in the
// view.
//
// A segment is a part of a log with one epoch version. Its "step" is the split or merge command
// that ends it: a split at 60 gives the segments 51 to 60 and 61 to 80. Steps make the plan
// recursive: a new region needs its parent to reach the split, and a merge needs its source.
type CatchUp struct {
	store    *scan.Store
	*history // all entries that the files of the raft store still hold, as segments
	// replicas has the planned state of each region. readReplicas fills it from the database;
	// bootstrap and applyStep add new regions.
	replicas map[uint64]*replica
	// splitSearched makes findOrCreateReplica try only once to create each missing region.
	splitSearched map[uint64]bool
	// toReplay are the entries to apply again, in order. Apply restores their writes.
	toReplay []logPart
}

// replica is the state of one region while the plan follows its log.
type replica struct {
	// stored has the records in the database. It has only an id if the plan creates the region.
	stored scan.Region
	// region, state and applied begin as in stored. applyEntry and applyStep move them on.
	region  raftstate.Region
	state   raftstate.PeerState
	applied uint64
	// beforeMerge is the replica before applyStep applied a PrepareMerge. If the plan does not
	// finish that merge, Regions returns this older state.
	beforeMerge *replica
	// truncated is the last compacted entry, once applyCompacted has reached it; zero: as stored.
	truncated raftstate.TruncatedState
	// term is that of the entry at applied; 0: the replica has applied nothing new.
	term uint64
	// frozen: the replica cannot apply entries, from the start or since an entry has stopped it.
	frozen bool
	// advancing: advance is running for this replica.
	advancing bool
}

// PlanCatchUp plans the CatchUp of the store, and changes nothing. It returns nil if no region
// needs a compacted entry. Then it has read no log entry.
func (l *Logs) PlanCatchUp() (*CatchUp, error) {
	s := l.Store
	if behind, err := IsBehind(s); !behind || err != nil {
		return nil, errs.IgnoreUnreadable(err)
	}
	defer progress.Begin(s.FS, searching).End()
	h, err := l.history()
	if err != nil {
		return nil, err
	}
	c := &CatchUp{store: s, history: h, replicas: map[uint64]*replica{},
		splitSearched: map[uint64]bool{}}
	if err := c.readReplicas(); err != nil {
		return nil, err
	}
	// An empty database starts from the first region of the cluster, if the logs reach back to it.
	bootstrapped, err := c.bootstrap()
	if err != nil {
		return nil, err
	}
	if err := c.advanceRegions(bootstrapped); err != nil {
		return nil, err
	}
	// The history reads each log when it is first asked for, and keeps the first read error.
	if h.err != nil {
		return nil, h.err
	}
	return c, nil
}

// advanceRegions plans the work that cannot be left to TiKV: compacted entries, merges and splits.
func (c *CatchUp) advanceRegions(bootstrapped bool) error {
	regionsWithLogs := slices.Sorted(maps.Keys(c.Runs))
	for _, id := range regionsWithLogs {
		if err := c.applyCompacted(id); err != nil {
			return err
		}
	}
	// TiKV has deleted the log of a merged region, so it cannot repeat the merge itself.
	targetsBySource := c.Targets
	for _, source := range slices.Sorted(maps.Keys(targetsBySource)) {
		if err := c.finishMerge(source); err != nil {
			return err
		}
	}
	if !bootstrapped && len(c.toReplay) == 0 {
		return nil // no region has moved
	}
	// Create the children of splits, too. TiKV applies logs in parallel, and could reach a merge
	// before its source exists.
	parentsByChild := c.Parents
	for _, child := range slices.Sorted(maps.Keys(parentsByChild)) {
		if _, err := c.findOrCreateReplica(child); err != nil {
			return err
		}
	}
	return nil
}

// readReplicas fills c.replicas from the region records. It freezes the replicas that cannot apply
// entries, and those whose ranges overlap.
func (c *CatchUp) readReplicas() error {
	var live []*replica
	err := c.store.EachRegion(func(r scan.Region) error {
		own, _ := r.State.Region.PeerOn(c.store.Ident.StoreID)
		x := &replica{stored: r, region: r.State.Region, state: r.State.State}
		canApply := x.state == raftstate.Normal || x.state == raftstate.Merging
		x.frozen = !r.Live() || r.Apply == nil || own.IsWitness || !canApply
		c.replicas[r.ID] = x
		if r.Live() {
			x.applied = raftstate.Derive(nil, r.Apply).Applied
			live = append(live, x)
		}
		return nil
	})
	if err != nil {
		return err
	}
	freezeOverlapping(live)
	return nil
}

// freezeOverlapping freezes the replicas that share keys. If damage has uncovered an old region
// record, its old entries would undo later ones.
func freezeOverlapping(live []*replica) {
	slices.SortFunc(live, func(a, b *replica) int {
		return bytes.Compare(a.region.StartKey, b.region.StartKey)
	})
	var widest *replica // of the replicas so far, the one that ends last
	for _, x := range live {
		if widest != nil && keyrange.StartBeforeEnd(x.region.StartKey, widest.region.EndKey) {
			x.frozen, widest.frozen = true, true
		}
		if widest == nil || keyrange.CompareEnds(x.region.EndKey, widest.region.EndKey) > 0 {
			widest = x
		}
	}
}

// applyCompacted brings a region to the last compacted entry of its log.
func (c *CatchUp) applyCompacted(id uint64) error {
	first, err := firstLive(c.store, id)
	if err != nil || first <= raftstate.InitLogIndex+1 {
		return errs.IgnoreUnreadable(err)
	}
	compacted := first - 1
	// There is nothing to do if the replica cannot apply entries, or if its apply state knows of
	// this compaction.
	done := func(x *replica) bool {
		return x.frozen || compacted <= raftstate.Derive(nil, x.stored.Apply).Truncated.Index
	}
	if x := c.replicas[id]; x != nil && done(x) { // most regions: their logs are not read
		return nil
	}
	// Find the entry in the region's current log, and not in that of an earlier replica.
	seg := c.liveSegment(id, compacted, raftstate.Derived{})
	if seg == nil {
		return nil
	}
	x, err := c.findOrCreateReplica(id)
	if x == nil || done(x) {
		return err
	}
	if ok, err := c.advance(x, seg, compacted); !ok {
		return err
	}
	x.truncated.Index, x.truncated.Term = compacted, seg.termAt(compacted)
	return nil
}

// finishMerge finishes the merge of a region whose raft state TiKV has deleted.
func (c *CatchUp) finishMerge(source uint64) error {
	if x := c.replicas[source]; x != nil && x.state == raftstate.Tombstone {
		return nil
	}
	if raft, err := c.store.RaftStateOf(source); raft != nil || err != nil {
		return errs.IgnoreUnreadable(err)
	}
	if g := c.mergeOf(source); g != nil {
		_, err := c.advancePastStep(g)
		return err
	}
	return nil
}

// advancePastStep brings a region past the split or merge that ends a segment, if that entry is
// committed.
func (c *CatchUp) advancePastStep(g *segment) (bool, error) {
	if ok, err := c.isCommitted(g); !ok {
		return false, err
	}
	x, err := c.findOrCreateReplica(g.region)
	if x == nil || x.applied >= g.last {
		return false, err
	}
	return c.advance(x, g, g.last)
}

// isCommitted tells whether the last entry of a segment is known to be committed.
//
// If the region has a raft state, the entry must be in its current log. The commit index must cover
// it, or hasSplit must prove it. Without a raft state, the region may have been merged away. The
// entry must then be in the log that led to the merge, and the merge must be committed itself.
func (c *CatchUp) isCommitted(g *segment) (bool, error) {
	raft, err := c.store.RaftStateOf(g.region)
	if err != nil {
		return false, errs.IgnoreUnreadable(err)
	}
	if raft != nil {
		live := c.liveSegment(g.region, g.last, raftstate.Derived{})
		return live == g && (g.last <= raft.HardState.Commit || c.hasSplit(g)), nil
	}
	// target is the segment that ends with the CommitMerge. merged is the segment with the entry in
	// the source's log, and must match g. A merge raises the version above that of its source.
	target, merged := c.mergeOf(g.region), segmentAt(c.mergeSourceSegments(g.region), g.last)
	if merged == nil || merged.last != g.last || merged.version != g.version ||
		target.after.version <= g.version {
		return false, nil
	}
	return c.isCommitted(target)
}

// hasSplit tells whether a segment ends with a split that has taken place. The evidence is a new
// region of that split whose log has its very first entry. The commit index alone may be too low,
// because TiKV does not save each new one.
func (c *CatchUp) hasSplit(g *segment) bool {
	return g.step != nil && slices.ContainsFunc(g.step.Splits, func(n raftstate.Split) bool {
		return segmentAt(c.segments(n.NewRegionID), raftstate.InitLogIndex+1) != nil
	})
}

// findOrCreateReplica returns the replica of a region. If there is none yet, it advances the parent
// past the split that creates the region. It returns nil if that is not possible.
func (c *CatchUp) findOrCreateReplica(id uint64) (*replica, error) {
	if c.replicas[id] != nil || c.splitSearched[id] {
		return c.replicas[id], nil
	}
	c.splitSearched[id] = true
	if g := c.splitOf(id); g != nil {
		if _, err := c.advancePastStep(g); err != nil {
			return nil, err
		}
	}
	return c.replicas[id], nil
}

// advance applies the entries up to index, which is in the segment last. It returns false if the
// replica does not get there.
func (c *CatchUp) advance(x *replica, last *segment, index uint64) (bool, error) {
	// A merge advances other replicas, and must not come back to one that is advancing.
	if x.frozen || x.advancing || x.applied >= index {
		return x.applied >= index, nil
	}
	// Go back to the segment with the replica's next entry. There must be no hole on the way, and
	// the segment must have the replica's version. Version 0 means that it has no command.
	seg := last
	for seg != nil && seg.first > x.applied+1 {
		seg = seg.before
	}
	if seg == nil {
		return false, nil
	}
	if seg.version != 0 && seg.version != x.region.Epoch.Version {
		return false, nil
	}
	x.advancing = true
	err := c.applySegments(x, seg, index)
	x.advancing, x.frozen = false, err != nil
	if errors.Is(err, errStop) {
		return false, nil
	}
	return err == nil, err
}

// applySegments applies the entries up to index, from seg on, and adds them to c.toReplay. It
// returns errStop at an entry that the plan cannot repeat.
func (c *CatchUp) applySegments(x *replica, seg *segment, index uint64) error {
	for ; x.applied < index; seg = seg.after {
		part := logPart{seg, x.applied + 1, min(seg.last, index),
			[]keyrange.Span{{Start: x.region.StartKey, End: x.region.EndKey}}}
		// applyStep handles the split or merge that ends the segment, after the other entries.
		var step *raftstate.Entry
		err := seg.read(part.from, part.to+1, func(e raftstate.Entry) error {
			if seg.step != nil && e.Index == seg.last {
				step = &raftstate.Entry{Index: e.Index, Term: e.Term}
				return nil
			}
			return x.applyEntry(e)
		})
		part.to = x.applied
		c.toReplay = append(c.toReplay, part)
		if err == nil && step != nil {
			err = c.applyStep(x, seg, *step)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// applyEntry moves the descriptor and the applied index past an entry that is no step. It returns
// errStop at a command that the plan cannot repeat, because it may switch witnesses. It also does
// if the entry changes the epoch version after all.
func (x *replica) applyEntry(e raftstate.Entry) error {
	cmd, err := raftstate.Decode(e)
	if err != nil {
		return err
	}
	follower := raftstate.NewFollower(raftstate.RegionLocalState{Region: x.region}, x.applied)
	applied := follower.Apply(cmd).Applied()
	if applied && cmd.Effect().Has(raftstate.SwitchesWitness) {
		return errStop
	}
	if follower.Region.Epoch.Version != x.region.Epoch.Version { // the segments say it was refused
		return errStop
	}
	x.region = follower.Region
	x.applied, x.term = e.Index, e.Term
	return nil
}

// applyStep applies the split or merge command that ends a segment. It returns errStop, which is no
// failure, if the command does not fit the next segment, or would create an existing region.
func (c *CatchUp) applyStep(x *replica, g *segment, e raftstate.Entry) error {
	next, state, children := x.region.After(x.state, g.step)
	if next.Epoch.Version != g.after.version || slices.ContainsFunc(children,
		func(r raftstate.Region) bool { return c.replicas[r.ID] != nil }) {
		return errStop
	}
	if source := g.step.Source; source != nil {
		if err := c.finishMergeSource(*source, g.step.Commit); err != nil {
			return err
		}
	}
	for _, r := range children {
		c.replicas[r.ID] = &replica{stored: scan.Region{ID: r.ID}, region: r,
			applied: raftstate.InitLogIndex, term: raftstate.InitLogTerm}
	}
	var unmerged *replica
	if state == raftstate.Merging {
		unmerged = new(*x)
	}
	x.region, x.state, x.beforeMerge, x.applied, x.term = next, state, unmerged, e.Index, e.Term
	return nil
}

// finishMergeSource advances the source of a merge to the commit index of the CommitMerge, and
// makes it a tombstone. It returns errStop if the source does not reach the expected state.
func (c *CatchUp) finishMergeSource(source raftstate.Region, commit uint64) error {
	x, err := c.findOrCreateReplica(source.ID)
	if x == nil {
		return cmp.Or(err, errStop)
	}
	if g := segmentAt(c.mergeSourceSegments(source.ID), commit); g != nil {
		if _, err := c.advance(x, g, commit); err != nil {
			return err
		}
	}
	if x.state != raftstate.Merging || x.region.Epoch != source.Epoch {
		return errStop
	}
	x.state, x.beforeMerge, x.frozen = raftstate.Tombstone, nil, true
	return nil
}

// Regions returns the records of all regions after the plan, sorted by id. changed has those that
// the plan changes or creates.
func (c *CatchUp) Regions() (all, changed []scan.Region, err error) {
	for _, id := range slices.Sorted(maps.Keys(c.replicas)) {
		x := c.replicas[id]
		if x.beforeMerge != nil {
			x.beforeMerge.truncated = x.truncated
			x = x.beforeMerge
		}
		r := x.stored
		if x.term != 0 || x.truncated.Index != 0 || x.state != r.State.State {
			if r, err = x.records(); err != nil {
				return nil, nil, err
			}
			changed = append(changed, r)
		}
		all = append(all, r)
	}
	return all, changed, nil
}

// records returns the region state and the apply state of the replica.
func (x *replica) records() (r scan.Region, err error) {
	r = x.stored
	if r.State, err = r.State.Rewrite(x.state, x.region, x.state == raftstate.Merging); err != nil {
		return r, err
	}
	r.Raw = r.State.Raw
	if x.state == raftstate.Tombstone {
		r.Apply = nil
		return r, nil
	}
	a := *cmp.Or(r.Apply, new(raftstate.InitialApplyState()))
	if x.term != 0 {
		raw := a.WithApplied(x.applied, x.applied, x.term)
		if a, err = raftstate.ParseRaftApplyState(raw); err != nil {
			return r, err
		}
	}
	if x.truncated.Index != 0 && x.truncated.Index <= x.applied {
		a, err = a.WithTruncated(x.truncated)
	}
	r.Apply = &a
	return r, err
}

// Apply changes the store's view. It returns the regions that have changed, and the number of
// records that it has given back. The raft store may still have logs of merged regions.
func (c *CatchUp) Apply() (changed []scan.Region, records int64, err error) {
	if _, changed, err = c.Regions(); err != nil || len(changed) == 0 {
		return nil, 0, err
	}
	// Any unflushed write may be lost. restore adds those of c.toReplay that the store lacks.
	lost := rowrestore.Lost{Unflushed: true}
	for _, cf := range rowrestore.Families {
		lost.Add(cf, keyrange.Span{}, 0, ikey.MaxSeq) // all keys, all sequence numbers
	}
	if records, _, err = restore(c.store, lost, c.toReplay,
		(*rowrestore.Restorer).Restore); err != nil {
		return nil, 0, err
	}
	// Write the new region states and apply states. Superseded keeps the stored region states.
	ov := c.store.DB.NewOverlay()
	c.store.Superseded = map[uint64][]byte{}
	for _, r := range changed {
		c.store.Superseded[r.ID] = c.replicas[r.ID].stored.Raw
		kind, apply := ikey.KindDelete, []byte(nil)
		if r.Apply != nil {
			kind, apply = ikey.KindPut, r.Apply.Raw
		}
		stateErr := ov.Add(scan.CFRaft, ikey.KindPut, raftstate.RegionStateKey(r.ID), r.Raw)
		applyErr := ov.Add(scan.CFRaft, kind, raftstate.ApplyStateKey(r.ID), apply)
		err = cmp.Or(err, stateErr, applyErr)
	}
	ov.Close()
	readErr := c.store.ReadRegions()
	return changed, records, cmp.Or(err, readErr)
}
