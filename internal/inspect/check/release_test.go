package check

import (
	"maps"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Regions show what only newer releases know. A tombstone shows nothing.
func TestRegionFormats(t *testing.T) {
	region := func(id uint64, state raftstate.PeerState, witness, flashback bool) scan.Region {
		return scan.Region{ID: id, State: raftstate.RegionLocalState{State: state,
			Region: raftstate.Region{ID: id, IsInFlashback: flashback,
				Peers: []raftstate.Peer{{ID: 1}, {ID: 2, IsWitness: witness}}}}}
	}
	for _, c := range []struct {
		r    scan.Region
		want []compat.Format
	}{
		{region(1, raftstate.Normal, false, false), nil},
		{region(1, raftstate.Normal, true, false), []compat.Format{compat.Witness}},
		{region(1, raftstate.Normal, false, true), []compat.Format{compat.Flashback}},
		{region(1, raftstate.Unavailable, false, false), []compat.Format{compat.Unavailable}},
		{region(1, raftstate.Tombstone, true, true), nil},
	} {
		k := &checker{store: &scan.Store{Regions: []scan.Region{c.r, c.r}},
			formats: map[compat.Format]compat.Found{}}
		k.noteRegionFormats()
		if d := cmp.Diff(c.want, slices.Sorted(maps.Keys(k.formats))); d != "" {
			t.Errorf("%+v: %s", c.r.State, d)
		}
		for _, f := range c.want {
			if got := k.formats[f]; got != (compat.Found{Where: "region 1", Count: 2}) {
				t.Errorf("%s: %+v", f, got)
			}
		}
	}
}
