package resume

import (
	"encoding/hex"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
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
			if left, err := f.leaders().check(t.Context()); err != nil ||
				(left == 0) != c.covered {
				t.Errorf("%s, %d planned: %d left, %v", name, planned, left, err)
			}
		}
	}
}

// A poll continues at the first key without a leader, also if a merge has moved the borders.
func TestLeadersContinue(t *testing.T) {
	f := newFake(t)
	w := f.leaders()
	f.regions = cover(3000)[:2999]
	if left, err := w.check(t.Context()); err != nil || left == 0 {
		t.Fatal(left, err)
	}
	f.regions[2998].End, f.pages = "", 0
	if left, err := w.check(t.Context()); err != nil || left != 0 || f.pages != 1 {
		t.Errorf("%d left after %d pages, %v", left, f.pages, err)
	}
}

// PD rejects exactly the repaired regions that overlap a newer one. With 100,000 regions, this test
// would take an hour if it compared all with all.
func TestRejected(t *testing.T) {
	const n = 100_000
	known, p := cover(n), &plan.Plan{}
	for _, x := range slices.Backward(known) {
		r := raftstate.Region{ID: x.ID}
		r.StartKey, _ = hex.DecodeString(x.Start)
		r.EndKey, _ = hex.DecodeString(x.End)
		if r.Epoch.Version, r.Epoch.ConfVer = 5, 5; x.ID%3 != 0 { // the others needed no repair
			p.Regions = append(p.Regions, plan.RegionPlan{New: r})
		}
	}
	all := sortRepaired(p)
	for i, x := range known {
		x.Epoch.Version, x.Epoch.ConfVer = 5+uint64(i%4/3), 5+uint64(i%5/4)
		if want := x.ID%3 != 0 && (i%4 == 3 || i%5 == 4); all.rejectedBy(x) != want {
			t.Fatalf("%+v: want %t", x, want)
		}
	}
	wide := api.Region{ID: 3, Start: known[2].Start, End: known[3].End}
	if wide.Epoch.Version = 6; !all.rejectedBy(wide) {
		t.Error("a newer region ends inside the repaired ones, and is not found")
	}
}
