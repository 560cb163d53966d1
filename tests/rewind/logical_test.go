package rewind_test

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// The loss of a rewind counts each row once, in any order of the stores, from plain data.
func TestLossCountsRowsOnce(t *testing.T) {
	const at = mvcc.TS(471206526023106561)
	fs := fixtures.Disk(fixtures.Mem(t, "v857-restored3"))
	var first *repair.RewindEffect
	for _, dirs := range [][]string{{"/store0", "/store1", "/store2"},
		{"/store2", "/store0", "/store1"}} {
		var s *repair.Overview
		stores := repairs.Local(fs, dirs, scan.Options{})
		for i := 0; first != nil && i < len(stores); i++ {
			stores[i] = throughJSON{stores[i]}
		}
		_, err := repair.Cluster(t.Context(), stores,
			repair.ClusterOptions{
				Command: "reset", Now: now, DryRun: true,
				Show: func(got *repair.Overview) { s = got },
				Plan: plan.Options{PlanID: "p", ToTS: at, SafePoint: 1}})
		if err == nil || !strings.Contains(err.Error(), "only 184 of") {
			t.Fatalf("%v: %v", dirs, err)
		}
		if l := s.Loss; l.Logical.RowsAtT != 184 || l.RowsAtT != 3*184 {
			t.Errorf("%v: %d rows at T, %d in all replicas", dirs, l.Logical.RowsAtT, l.RowsAtT)
		}
		if first = cmp.Or(first, s.Loss); !reflect.DeepEqual(s.Loss.Logical, first.Logical) ||
			!reflect.DeepEqual(s.Loss.Counts, first.Counts) {
			t.Errorf("through JSON: %+v, want %+v", s.Loss, first)
		}
	}
}

// throughJSON is a store whose previews travel as they do from a host.
type throughJSON struct{ rpc.Client }

func (s throughJSON) Ask(ctx context.Context, c rpc.Call) error {
	err := s.Client.Ask(ctx, c)
	if p, ok := c.Answer.(**agent.Prepared); ok && err == nil {
		b, _ := json.Marshal(*p)
		*p = nil
		return json.Unmarshal(b, p)
	}
	return err
}
