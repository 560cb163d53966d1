package replay

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Before TiKV applies a CommitMerge, it brings the source region on the same store to the commit
// index of the merge. This file does the same for the merges of a Course. "Source" here means the
// region that is merged into another one.

// ApplySources prepares the merges of the course. It applies the last entries of each source on top
// of the store's view. Call it before the entries of the course itself are applied.
//
// regions has the replicas of the store, by id. ApplySources turns each source into a tombstone in
// that map, and lists its id in merged. ok is false if a source cannot reach its merge, for example
// because the source or one of its entries is missing. The changes up to then stay.
func (c *Course) ApplySources(s *scan.Store, regions map[uint64]scan.Region) (merged []uint64,
	ok bool, err error) {
	_, children := c.At(c.End)
	for _, t := range c.changes {
		if t.merge == nil {
			continue
		}
		// Give up if the same course first splits the source off. The source's entries would have
		// to follow that split, but the sources are applied before the course.
		isSource := func(r raftstate.Region) bool { return r.ID == t.merge.Source.ID }
		if t.merge.Source == nil || slices.ContainsFunc(children, isSource) {
			return merged, false, nil
		}
		more, ok, err := applySource(s, regions, t)
		merged = append(merged, more...)
		if !ok || err != nil {
			return merged, false, err
		}
	}
	return merged, true, nil
}

// applySource applies the log of the source of the merge t, up to the commit index of the merge. If
// that log has merges, their sources come first. The results are those of ApplySources.
func applySource(s *scan.Store, regions map[uint64]scan.Region, t regionChange) (merged []uint64,
	ok bool, err error) {
	want := t.merge.Source
	r := regions[want.ID]
	hasAllData := r.State.State == raftstate.Normal || r.State.State == raftstate.Merging
	if !r.Live() || r.Apply == nil || !hasAllData {
		return nil, false, nil
	}
	raft, err := s.RaftStateOf(r.ID)
	if err != nil {
		return nil, false, err
	}
	l := &unappliedLog{region: &r, view: ownLog(s, r.ID),
		plan: RegionPlan{Region: r, Raft: raft, Derived: raftstate.Derive(raft, r.Apply)}}
	if err := l.endWith(&plan.MergeEntries{Entry: t.entry}, t.merge.Commit); err != nil {
		return nil, false, err
	}
	// The log must reach the commit index, and the source must then have the range that the merge
	// names.
	end, _ := l.course.At(t.merge.Commit)
	if l.course.End < t.merge.Commit || !bytes.Equal(end.Region.StartKey, want.StartKey) ||
		!bytes.Equal(end.Region.EndKey, want.EndKey) {
		return nil, false, nil
	}
	gone := r
	gone.State.State = raftstate.Tombstone
	regions[r.ID] = gone // also ends a cycle of merges in damaged logs
	merged, ok, err = l.course.ApplySources(s, regions)
	merged = append(merged, r.ID) // it is a tombstone now, even after a failure
	if err != nil || !ok {
		return merged, false, err
	}
	l.view.steps = l.course.Steps()
	done, err := applyLog(s, &l.plan, l.view, max(t.merge.Commit, l.plan.Derived.Applied))
	if err != nil {
		return merged, false, err
	}
	return merged, done.Stopped == nil, nil
}
