package replay

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Before TiKV applies a CommitMerge, it brings the source region on the same store to the commit
// index of the merge. This file does the same. For example, region 8 has an unapplied entry that
// merges region 7 in, at index 50 of region 7. If region 7 has applied only up to 47, its entries
// 48 to 50 must be applied first. "Source" here means the merged region, and not the type Source.
//
// A Course is a dry run of a region's unapplied entries. It lists the entries that change the
// descriptor, and End is the last index that it has reached.

// ApplySources prepares the merges of the course. It applies the last entries of each source on top
// of the store's view. Call it before the entries of the course itself are applied.
//
// regions has at least the replicas that differ from s.Regions, by id. ApplySources turns each
// source into a tombstone in that map, and lists its id in merged. ok is false if a source cannot
// reach its merge, for example because the source or one of its entries is missing. The changes up
// to then stay.
func (c *Course) ApplySources(s *scan.Store, regions map[uint64]scan.Region) (merged []uint64,
	ok bool, err error) {
	_, children := c.At(c.End) // the regions that the course splits off
	for _, change := range c.changes {
		if change.merge == nil {
			continue
		}
		// Give up if the same course first splits the source off. The source's entries would have
		// to follow that split, but the sources are applied before the course.
		isSource := func(r raftstate.Region) bool { return r.ID == change.merge.Source.ID }
		if change.merge.Source == nil || slices.ContainsFunc(children, isSource) {
			return merged, false, nil
		}
		more, ok, err := applySource(s, regions, change)
		merged = append(merged, more...)
		if !ok || err != nil {
			return merged, false, err
		}
	}
	return merged, true, nil
}

// applySource applies the log of the source of a merge, up to the commit index of the merge. If
// that log has merges, their sources come first. The results are those of ApplySources.
func applySource(s *scan.Store, regions map[uint64]scan.Region,
	change regionChange) (merged []uint64, ok bool, err error) {
	want := change.merge.Source
	source, listed := regions[want.ID]
	if !listed {
		source, _ = s.Region(want.ID)
	}
	hasAllData := source.State.State == raftstate.Normal || source.State.State == raftstate.Merging
	if !source.Live() || source.Apply == nil || !hasAllData {
		return nil, false, nil
	}
	raft, err := s.RaftStateOf(source.ID)
	if err != nil {
		return nil, false, err
	}
	log := newUnappliedLog(s, &source, raft)
	// The CommitMerge carries the source's last entries, which its own log may lack. endWith adds
	// them, and makes the dry run of the source: log.course.
	if err := log.endWith(&replicastate.MergeEntries{Entry: change.entry},
		change.merge.Commit); err != nil {
		return nil, false, err
	}
	// The log must reach the commit index, and the source must then have the range that the merge
	// names.
	atMerge, _ := log.course.At(change.merge.Commit)
	if log.course.End < change.merge.Commit ||
		!bytes.Equal(atMerge.Region.StartKey, want.StartKey) ||
		!bytes.Equal(atMerge.Region.EndKey, want.EndKey) {
		return nil, false, nil
	}
	tombstone := source
	tombstone.State.State = raftstate.Tombstone
	regions[source.ID] = tombstone // also ends a cycle of merges in damaged logs
	merged, ok, err = log.course.ApplySources(s, regions)
	merged = append(merged, source.ID) // it is a tombstone now, even after a failure
	if err != nil || !ok {
		return merged, false, err
	}
	// Now apply the source's entries to the data. steps are its changes of the descriptor.
	log.view.steps = log.course.Steps()
	done, err := applyLog(s, &log.plan, log.view,
		max(change.merge.Commit, log.plan.Derived.Applied))
	if err != nil {
		return merged, false, err
	}
	return merged, done.Stopped == nil, nil
}
