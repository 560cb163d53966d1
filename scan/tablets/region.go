package tablets

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A tablet has no write-ahead log, so its newest writes must be replayed from the raft log. This
// file finds, for one region, the tablet's directory and the entries to replay.
//
// A region can have several tablets over time. Each is named by its TabletIndex, the log index at
// which it was made, and begins with all writes up to that index.
//
// The result is a Tablet. It has two states of the region: Region is the state before the replay,
// and finalState is the one that readers get afterwards. The replay reads the log of the region
// with the id Tablet.Log, up to the index Tablet.To.

// addTablet adds the Tablet of a region to t.tablets. If its replay has splits, followRegionChanges
// adds the Tablets of the new regions, too.
func (t *opener) addTablet(id uint64, records *raftstate.TabletRecords) error {
	newest := &records.States[len(records.States)-1]
	tablet := &Tablet{Log: id, Region: scan.Region{ID: id, State: newest.RegionLocalState},
		finalState: newest.RegionLocalState}
	t.tablets = append(t.tablets, tablet)
	if !tablet.Region.Live() {
		return nil
	}
	if err := t.setReplayBounds(tablet, records); err != nil {
		return err
	}
	return t.followRegionChanges(tablet, newest.Index)
}

// setReplayBounds finds the directory of a tablet and the last entry to replay. It takes
// tablet.Region back from the newest stored state to the state at which the replay begins.
func (t *opener) setReplayBounds(tablet *Tablet, records *raftstate.TabletRecords) error {
	id := tablet.Region.ID
	start, err := t.findReplayStart(id, records)
	if err != nil {
		return err
	}
	tablet.dir, tablet.Flushed = start.dir, start.flushed
	if state := records.At(start.applied); state != nil {
		tablet.Region.State = *state
	}
	raft, err := t.store.RaftStateOf(id)
	if err != nil {
		return err
	}
	apply, err := applyStateAt(records, start.applied)
	if err != nil {
		return err
	}
	tablet.Region.Apply = &apply
	tablet.To = max(start.applied, t.lastCommitted(tablet.Region, raft))
	return nil
}

// replayStart is the tablet on which a replay builds.
type replayStart struct {
	dir     string            // empty if the tablet is missing
	applied uint64            // the replay begins after this entry
	flushed map[string]uint64 // see Tablet.Flushed
}

// findReplayStart finds the newest tablet of a region that exists.
//
// For example, TiKV would replay the log after entry 40. If the tablet of a split at 45 exists, the
// replay can begin after 45. If not, TiKV would make it again, and the search continues. It ends at
// the tablet that was in use at 40, which must exist.
func (t *opener) findReplayStart(id uint64, records *raftstate.TabletRecords) (replayStart, error) {
	tikvReplaysAfter := records.Replayed() // the last entry that needs no replay
	for _, state := range slices.Backward(records.States) {
		dir, err := t.findTabletDir(id, &state.RegionLocalState, records)
		if err != nil {
			return replayStart{}, err
		}
		mustExist := state.Index <= tikvReplaysAfter // the state holds from entry state.Index on
		if dir != "" || mustExist {
			return replayStart{dir: dir, applied: max(tikvReplaysAfter, state.TabletIndex),
				flushed: records.Flushed(state.TabletIndex)}, nil
		}
	}
	return replayStart{applied: tikvReplaysAfter}, nil
}

// applyStateAt returns the newest apply state of a region, with another applied index.
func applyStateAt(records *raftstate.TabletRecords,
	applied uint64) (raftstate.RaftApplyState, error) {
	newest := raftstate.InitialApplyState()
	if n := len(records.Applies); n > 0 {
		newest = records.Applies[n-1]
	}
	const keepCommitIndex, keepCommitTerm = 0, 0
	return raftstate.ParseRaftApplyState(
		newest.WithApplied(applied, keepCommitIndex, keepCommitTerm))
}

// lastCommitted returns the index of the last committed entry in the log of a region.
func (t *opener) lastCommitted(region scan.Region, raft *raftstate.RaftLocalState) uint64 {
	indexes := raftstate.Derive(raft, region.Apply)
	if t.store.OnlyVoterHere(region) {
		return indexes.Last // no other store has a voter, so all entries are committed
	}
	return min(indexes.Committed, indexes.Last)
}

// findTabletDir returns the directory of a tablet; empty if there is none. After a split or a
// snapshot, TiKV writes the state of the region before it moves the tablet to its place.
func (t *opener) findTabletDir(id uint64, st *raftstate.RegionLocalState,
	r *raftstate.TabletRecords) (string, error) {
	fs, l := t.store.FS, t.store.Layout
	dirs := []string{fs.PathJoin(l.KVDir, fmt.Sprintf("%d_%d", id, st.TabletIndex))}
	if st.TabletIndex == raftstate.InitLogIndex {
		dirs = append(dirs, fs.PathJoin(l.KVDir, fmt.Sprintf("split_%d_%d", id, st.TabletIndex)))
	}
	if p, ok := st.Region.PeerOn(t.store.Ident.StoreID); ok {
		for _, a := range r.Applies {
			if a.TruncatedState.Index == st.TabletIndex {
				dirs = append(dirs, fs.PathJoin(l.Dir, "tablet_snap", fmt.Sprintf("rev_%d_%d_%d_%d",
					id, p.ID, a.TruncatedState.Term, st.TabletIndex)))
			}
		}
	}
	for _, dir := range dirs {
		if ok, err := fsys.Exists(fs, dir); ok || err != nil {
			return dir, err
		}
	}
	return "", nil
}

// errMerge ends the iteration over a log at a CommitMerge.
var errMerge = errors.New("merge")

// followRegionChanges lists in tablet.Steps the entries to replay that change the region. It stops
// before a merge, which needs the tablet of another region. tablet.Known becomes the index up to
// which the list is complete.
//
// Only steps after newestStateIndex change finalState. The stored region state includes the others.
func (t *opener) followRegionChanges(tablet *Tablet, newestStateIndex uint64) error {
	region, state := tablet.Region.State.Region, tablet.Region.State.State
	from := tablet.Region.Apply.AppliedIndex
	tracker := raftstate.NewFollower(tablet.Region.State, from)
	tablet.Known = tablet.To
	err := t.log.Entries(tablet.Log, from+1, raftlog.After(tablet.To),
		func(e raftstate.Entry) error {
			command, err := tracker.Next(e)
			switch {
			case err != nil || !command.Understood():
				return nil // skip it here: the replay itself will stop at this entry, and report it
			case !command.Changes():
				return nil
			case command.Admin != nil && command.Admin.Type == raftstate.AdminCommitMerge:
				tablet.Known = e.Index - 1
				return errMerge
			}
			region, state = tracker.Region, tracker.State
			return t.addStep(tablet, e.Index, command, region)
		})
	if errs.Unreadable(err) {
		t.store.Met(err) // records the damage
	} else if err != nil && !errors.Is(err, errMerge) {
		return err
	}
	if n := len(tablet.Steps); n == 0 || tablet.Steps[n-1].Index <= newestStateIndex {
		return nil
	}
	const keepMergeState = true
	tablet.finalState, err = tablet.finalState.Rewrite(state, region, keepMergeState)
	return err
}

// addStep records a command that changes the region, and adds the regions that it splits off.
func (t *opener) addStep(tablet *Tablet, index uint64, command raftstate.Outcome,
	regionAfter raftstate.Region) error {
	step := replicastate.RegionStep{Index: index, Region: regionAfter}
	if command.Admin != nil {
		step.Type = command.Admin.Type
	}
	tablet.Steps = append(tablet.Steps, step)
	for _, child := range command.Children {
		if err := t.addSplitChild(tablet, index, child); err != nil {
			return err
		}
	}
	return nil
}

// addSplitChild adds a region that a split at index creates, unless the store has a record of it.
func (t *opener) addSplitChild(parent *Tablet, index uint64, child raftstate.Region) error {
	if r := t.records[child.ID]; r != nil && len(r.States) > 0 && !isUninitialized(r) {
		return nil
	}
	const keepMergeState = false
	state, err := raftstate.RegionLocalState{}.Rewrite(raftstate.Normal, child, keepMergeState)
	if err != nil {
		return err
	}
	// The child has no directory yet. It uses the parent's, and the parent's log up to the split.
	tablet := *parent
	tablet.Region.ID, tablet.finalState = child.ID, state
	tablet.To, tablet.Known = index, index
	tablet.Steps = slices.Clone(parent.Steps)
	t.tablets = append(t.tablets, &tablet)
	return nil
}
