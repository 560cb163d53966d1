package resume

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Only the coverage of the keys decides, whatever number of regions the plan has.
func TestLeadersCoverAllKeys(t *testing.T) {
	unled := cover(5)
	unled[2].Leader = pdclient.Peer{}
	for name, c := range map[string]struct {
		regions []pdclient.Region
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
			f.regions, f.saved.Regions, f.stores = c.regions, planned,
				`{"status":{"leader_count":5}}`
			if left, err := f.untilAllKeysHaveLeaders().check(t.Context()); err != nil ||
				(left == 0) != c.covered {
				t.Errorf("%s, %d planned: %d left, %v", name, planned, left, err)
			}
		}
	}
}

// A poll continues at the first key without a leader, also if a merge has moved the borders.
func TestLeadersContinue(t *testing.T) {
	f := newFake(t)
	w := f.untilAllKeysHaveLeaders()
	f.regions = cover(3000)[:2999]
	if left, err := w.check(t.Context()); err != nil || left == 0 {
		t.Fatal(left, err)
	}
	f.regions[2998].End, f.pages = "", 0
	if left, err := w.check(t.Context()); err != nil || left != 0 || f.pages != 1 {
		t.Errorf("%d left after %d pages, %v", left, f.pages, err)
	}
}

// PD rejects exactly the repaired regions that overlap a newer one, wherever the borders are. Each
// digit is a key. A repaired region has the epoch 5:5, and the id of its place in the list.
func TestRejected(t *testing.T) {
	span := func(s string) (start, end raftstate.Key) {
		return raftstate.Key(strings.Trim(s[:1], "-")), raftstate.Key(strings.Trim(s[1:], "-"))
	}
	for _, c := range []struct {
		repaired, known  string
		version, confVer uint64
		stale            int
	}{
		{"-2 24 4-", "-2 24 4-", 5, 5, 0},
		{"-2 24 4-", "-2 24 4-", 6, 5, 3},
		{"-2 4-", "-2 24 4-", 6, 5, 2},
		{"-2 4-", "-2 24 4-", 5, 6, 1}, // only the first has the same id
		{"--", "-2 24 4-", 6, 5, 3},
		{"-2 24 4-", "--", 6, 5, 1},
		{"35", "-2 24 46 6-", 6, 5, 2},
		{"12 34 78", "23 45 56 8-", 6, 5, 0},
		{"12 34 78", "5-", 6, 5, 1},
		{"", "--", 6, 5, 0},
	} {
		f, p := newFake(t), &plan.Plan{}
		for i, s := range strings.Fields(c.repaired) {
			r := raftstate.Region{ID: uint64(i + 1), Epoch: raftstate.Epoch{ConfVer: 5, Version: 5}}
			r.StartKey, r.EndKey = span(s)
			p.Regions = append(p.Regions, plan.RegionPlan{New: r})
		}
		for i, s := range strings.Fields(c.known) {
			start, end := span(s)
			x := pdclient.Region{ID: uint64(i + 1), Start: start.String(), End: end.String()}
			x.Epoch.Version, x.Epoch.ConfVer = c.version, c.confVer
			f.regions = append(f.regions, x)
		}
		known, stale, err := f.countPDRegions(t.Context(), p)
		if err != nil || known != len(f.regions) || stale != c.stale {
			t.Errorf("%+v: %d of %d, %v", c, stale, known, err)
		}
	}
}
