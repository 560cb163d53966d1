package replay

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// ApplyPlanned applies the log entries that a plan names, on top of the store's view. The caller
// must write the apply state. If the store does not match the plan, reason says why.
func ApplyPlanned(s *scan.Store, r scan.Region, p *replicastate.ApplyLog) (t Applied, reason string,
	err error) {
	if r.Apply == nil || r.Apply.AppliedIndex != p.From {
		return t, "its applied index is not the one in the plan", nil
	}
	// The log has up to three parts: the own entries, those of other stores in p.Rest, and those
	// that a merge carries. Each part replaces the earlier ones from its first index on.
	log := ownLog(s, r.ID)
	src := &ListSource{From: "the logs of other stores", Region: r.ID}
	for _, raw := range p.Rest {
		e, err := raftstate.ParseEntry(raw)
		if err != nil {
			return t, "", err
		}
		src.List = append(src.List, e)
	}
	if p.Merge != nil {
		merged, err := mergeEntries(s, r.ID, p.Merge)
		if err != nil {
			return t, "", err
		}
		if len(merged) == 0 {
			return t, fmt.Sprintf("entry %d of region %d does not contain the last log entries "+
				"of this region", p.Merge.Index, p.Merge.RegionID), nil
		}
		src.List = slices.DeleteFunc(src.List, func(e raftstate.Entry) bool {
			return e.Index >= merged[0].Index
		})
		src.List = append(src.List, merged...)
	}
	if len(src.List) > 0 {
		// Read the own log up to lastShared, and src after it.
		log.src, log.lastShared = src, src.List[0].Index-1
	}
	// The steps are the entries that change the region. The map must exist even if it is empty:
	// with nil, applyEntries would not know that the plan has listed all of them.
	log.steps = map[uint64]replicastate.RegionStep{}
	for _, st := range p.Steps {
		log.steps[st.Index] = st
	}
	ov := s.DB.NewOverlay()
	defer ov.Close()
	t, term, err := applyEntries(s, r, log, p.From, p.To, ov)
	if err != nil {
		return t, "", err
	}
	switch {
	case t.Stopped != nil:
		reason = fmt.Sprintf("entry %d cannot be applied: %s", t.Stopped.Index, t.Stopped.Reason)
	case t.To > t.From && p.Term != 0 && term != p.Term:
		reason = fmt.Sprintf("entry %d has term %d, but term %d in the plan", p.To, term, p.Term)
	}
	return t, reason, nil
}

// mergeEntries returns the last log entries of a region that is merged into another region. The
// CommitMerge entry of the other region contains them. They replace own entries with the same
// index.
func mergeEntries(s *scan.Store, region uint64, m *replicastate.MergeEntries) (
	out []raftstate.Entry,
	err error) {
	take := func(e raftstate.Entry) error {
		source, list, err := raftstate.MergeEntries(e)
		if source == region {
			out = list
		}
		return err
	}
	// m has the CommitMerge entry itself, or only its place in a log of this store.
	if len(m.Entry) == 0 {
		err = s.Raft.Entries(m.RegionID, m.Index, m.Index+1, take)
		return out, err
	}
	e, err := raftstate.ParseEntry(m.Entry)
	if err != nil {
		return nil, err
	}
	err = take(e)
	return out, err
}
