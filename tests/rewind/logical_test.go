package rewind_test

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The loss of a rewind counts each row once, in any order of the stores, from plain data.
func TestLossCountsRowsOnce(t *testing.T) {
	const at = mvcc.TS(471206526023106561)
	fs := fixtures.Disk(fixtures.Mem(t, "v857-restored3"))
	for _, dirs := range [][]string{{"/store0", "/store1", "/store2"},
		{"/store2", "/store0", "/store1"}} {
		var s *repair.Summary
		_, err := repair.Cluster(t.Context(), repair.Local(fs, dirs, scan.Options{}),
			repair.ClusterOptions{
				Command: "reset", Now: now, DryRun: true,
				Show: func(got *repair.Summary) { s = got },
				Plan: plan.Options{PlanID: "p", ToTS: at, SafePoint: 1}})
		if err == nil || !strings.Contains(err.Error(), "only 184 of") {
			t.Fatalf("%v: %v", dirs, err)
		}
		if l := s.Loss; l.Logical.RowsAtT != 184 || l.RowsAtT != 3*184 {
			t.Errorf("%v: %d rows at T, %d in all replicas", dirs, l.Logical.RowsAtT, l.RowsAtT)
		}
		var sent, received []repair.StorePreview
		for _, r := range slices.Backward(s.Stores) {
			sent = append(sent, repair.StorePreview{ID: r.StoreID, Preview: r.Preview()})
		}
		if b, err := json.Marshal(sent); err != nil || json.Unmarshal(b, &received) != nil {
			t.Fatal(err, string(b))
		}
		got := repair.SumLoss(s.Plan, s.Reports, received)
		if got.Limits = s.Loss.Limits; !reflect.DeepEqual(got, s.Loss) {
			t.Errorf("through JSON: %+v, want %+v", got, s.Loss)
		}
	}
}
