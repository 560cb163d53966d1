package undo_test

import (
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/pddirs"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// A repair sets PD's region-meta aside, and the undo of its first store gives it back. A second run
// leaves a region-meta alone that PD has made since.
func TestRegionMetaAside(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "multi5-lost3", fixtures.WithPD()))
	e, err := pddirs.Read(fs, []string{"/pd"})
	if err != nil {
		t.Fatal(err)
	}
	run := func() *repair.ClusterResult {
		r, err := repair.Cluster(t.Context(),
			repairs.Local(fs, []string{"/store0", "/store1"}, scan.Options{}),
			repair.ClusterOptions{Command: "recover", Now: time.Unix(1795240000, 0),
				PD:     []*report.PDReport{collect.FromPD(e.Evidence, "test")},
				PDDirs: repairs.Local(fs, []string{"/pd"}, scan.Options{}),
				Plan: plan.Options{PlanID: "recover-1", Tool: "test",
					FailedStores: []uint64{1, 5, 9}}})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	r := run()
	if clean.HasRegionMeta(fs, "/pd", r.Plan.PlanID) ||
		!slices.Equal(r.Stores[0].PDDirs, []string{"/pd"}) {
		t.Fatalf("region-meta is still there; %q", r.Stores[0].PDDirs)
	}
	if err := fs.MkdirAll("/pd/region-meta", 0o700); err != nil {
		t.Fatal(err)
	}
	if r = run(); !r.DoneBefore || !clean.HasRegionMeta(fs, "/pd", r.Plan.PlanID) {
		t.Errorf("the second run has changed PD: %+v", r)
	}
	if err := fs.Remove("/pd/region-meta"); err != nil {
		t.Fatal(err)
	}
	for i, dir := range []string{"/store0", "/store1"} {
		b, err := undo.Undo(fs, dir, undo.Options{})
		if err != nil {
			t.Fatal(err)
		}
		there, err := fsys.Exists(fs, "/pd/region-meta/CURRENT")
		if err != nil || !there || len(b.Notes) != 2-i { // one names the other store
			t.Errorf("%s: region-meta %v, %q, %v", dir, there, b.Notes, err)
		}
		if b, err = undo.Discard(fs, dir, undo.Options{}); err != nil || len(b.Notes) > 0 {
			t.Errorf("discard %s: %q, %v", dir, b.Notes, err)
		}
	}
	if there, err := fsys.Exists(fs, "/pd/tikv-repair/recover-1"); there || err != nil {
		t.Errorf("discard leaves the undo directory of region-meta: %v", err)
	}
}
