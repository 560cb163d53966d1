package resume

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/pd/api"
)

// Only the coverage of the keys decides, whatever number of regions the plan has.
func TestLeadersCoverAllKeys(t *testing.T) {
	unled := cover(5)
	unled[2].Leader = api.Peer{}
	for name, c := range map[string]struct {
		regions []api.Region
		covered bool
	}{
		"all":           {cover(5), true},
		"one region":    {cover(1), true},
		"several pages": {cover(2500), true},
		"none":          {nil, false},
		"first":         {cover(5)[1:], false},
		"middle":        {slices.Delete(cover(5), 2, 3), false},
		"between pages": {slices.Delete(cover(2500), 1024, 1025), false},
		"last":          {cover(5)[:4], false},
		"no leader":     {unled, false},
	} {
		for _, planned := range []int{0, 3, 9000} {
			f := newFake(t)
			f.regions, f.m.Regions, f.stores = c.regions, planned, `{"status":{"leader_count":5}}`
			if left, err := f.leaderless(t.Context(), new("")); err != nil ||
				(left == 0) != c.covered {
				t.Errorf("%s, %d planned: %d left, %v", name, planned, left, err)
			}
		}
	}
}

// A poll continues at the first key without a leader, also if a merge has moved the borders.
func TestLeadersContinue(t *testing.T) {
	f, from := newFake(t), ""
	f.regions = cover(3000)[:2999]
	if left, err := f.leaderless(t.Context(), &from); err != nil || left == 0 {
		t.Fatal(left, err)
	}
	f.regions[2998].End, f.pages = "", 0
	if left, err := f.leaderless(t.Context(), &from); err != nil || left != 0 || f.pages != 1 {
		t.Errorf("%d left after %d pages, %v", left, f.pages, err)
	}
}
