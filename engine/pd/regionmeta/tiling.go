package regionmeta

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Tiling is the map of regions that PD has in memory after it has loaded region-meta. It has the
// records of one Family: the form of keys that this version of PD reads.
type Tiling struct {
	Family Family `json:"family"`
	// Live are the descriptors that PD goes on with, by start key; they do not overlap.
	Live []raftstate.Region `json:"live"`
	// Superseded lost against a descriptor of an overlapping range.
	Superseded []raftstate.Region `json:"superseded,omitempty"`
	// Holes are the ranges that no live descriptor covers.
	Holes []keyrange.Span `json:"holes,omitempty"`
}

// Families lists the families that have records.
func (m *Meta) Families() []Family {
	var out []Family
	for _, r := range m.Records {
		if !slices.Contains(out, r.Family) {
			out = append(out, r.Family)
		}
	}
	return out
}

// Tile puts the records of a family together as PD does at its start: in the order of their ids,
// each through the staleness check of a heartbeat. Source: tikv/pd pkg/storage TryLoadRegionsOnce,
// pkg/core/region.go CheckAndPutRegion (release-8.5).
func (m *Meta) Tile(f Family) Tiling {
	var all []raftstate.Region
	for _, rec := range m.Records {
		if rec.Family == f {
			all = append(all, rec.Region)
		}
	}
	slices.SortStableFunc(all, byStart)
	t := Tiling{Family: f}
	// Resolve each group all[from:to] of overlapping regions alone. Most groups have one region.
	for from := 0; from < len(all); {
		// end is the highest end key of the group so far. An empty end key means no limit.
		to, end := from+1, all[from].EndKey
		for ; to < len(all) && keyrange.StartBeforeEnd(all[to].StartKey, end); to++ {
			if keyrange.CompareEnds(end, all[to].EndKey) < 0 {
				end = all[to].EndKey
			}
		}
		live, lost := resolveOverlaps(all[from:to])
		t.Live, t.Superseded = append(t.Live, live...), append(t.Superseded, lost...)
		from = to
	}
	t.Holes = holes(t.Live)
	return t
}

func byStart(a, b raftstate.Region) int { return bytes.Compare(a.StartKey, b.StartKey) }

// resolveOverlaps loads a group of overlapping descriptors as PD does, in the order of their ids. A
// descriptor loses if it overlaps a live one with a higher version, unless isRecreated. Otherwise
// it replaces all that it overlaps. live is sorted by start key.
func resolveOverlaps(linked []raftstate.Region) (live, lost []raftstate.Region) {
	if len(linked) == 1 {
		return linked, nil
	}
	byID := slices.SortedStableFunc(slices.Values(linked), func(a, b raftstate.Region) int {
		return cmp.Compare(a.ID, b.ID)
	})
	for _, r := range byID {
		newer := func(l raftstate.Region) bool {
			return overlap(l, r) && r.Epoch.Version < l.Epoch.Version
		}
		if !isRecreated(r) && slices.ContainsFunc(live, newer) {
			lost = append(lost, r)
			continue
		}
		for _, l := range live {
			if overlap(l, r) {
				lost = append(lost, l)
			}
		}
		live = slices.DeleteFunc(live, func(l raftstate.Region) bool { return overlap(l, r) })
		live = append(live, r)
	}
	slices.SortFunc(live, byStart)
	return live, lost
}

// isRecreated tells whether r looks like a region that unsafe recovery has created anew, with the
// first epoch. PD accepts such a region although its version is lower.
func isRecreated(r raftstate.Region) bool {
	return r.Epoch.Version == 1 && r.Epoch.ConfVer == 1 &&
		(len(r.StartKey) > 0 || len(r.EndKey) > 0)
}

func overlap(a, b raftstate.Region) bool {
	return keyrange.Overlaps(a.StartKey, a.EndKey, b.StartKey, b.EndKey)
}

// holes returns the ranges that no region of live covers; none if live is empty. live is sorted,
// and has no overlaps.
func holes(live []raftstate.Region) []keyrange.Span {
	var out []keyrange.Span
	coveredTo, reachedEnd := raftstate.Key{}, false
	for _, r := range live {
		if !bytes.Equal(coveredTo, r.StartKey) {
			out = append(out, keyrange.Span{Start: coveredTo, End: r.StartKey})
		}
		coveredTo, reachedEnd = r.EndKey, len(r.EndKey) == 0
	}
	if len(live) > 0 && !reachedEnd {
		out = append(out, keyrange.Span{Start: coveredTo})
	}
	return out
}
