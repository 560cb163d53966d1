package undo

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The outline of a plan comes from its own file or from a backup, without a complete read. An edit
// is found also in a part that the outline leaves out.
func TestOutline(t *testing.T) {
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: "recover-1", ClusterID: 1 << 63,
		Stores: []plan.StorePlan{{StoreID: 1},
			{StoreID: 2, Actions: []plan.Action{{}, {Reason: `"skipped" <text>`}}}},
		Regions: []plan.RegionPlan{{ID: 4, New: raftstate.Region{ID: 4}}, {ID: 5},
			{ID: 6, New: raftstate.Region{ID: 6}}},
		AfterRepair: &restart.AfterRepair{RemovePeers: []restart.DestroyedPeer{{Region: 6}}}}
	p.Seal()
	own, _ := p.Encode()
	backup, _ := json.MarshalIndent(map[string]any{"cluster_plan": json.RawMessage(own),
		"preview": new(agent.Result)}, "", "  ")
	read := func(b []byte) (*Outline, error) {
		file := filepath.Join(t.TempDir(), "plan.json")
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return ReadOutline(fsys.NewOS(), file)
	}
	for _, b := range [][]byte{own, backup} {
		o, err := read(b)
		if err != nil {
			t.Fatal(err)
		}
		if o.Hash != p.Hash || o.ClusterID != p.ClusterID || !o.Stores[0].Idle() ||
			len(o.Stores[1].Actions) != 1 || len(o.Regions) != 1 || o.Regions[0].New.ID != 6 {
			t.Errorf("%+v", o.Plan)
		}
		var ids uint64
		for r, err := range o.NewRegions() {
			ids = 10*ids + r.ID
			if err != nil {
				t.Fatal(err)
			}
		}
		if ids != 46 {
			t.Errorf("regions %d", ids)
		}
		for _, bad := range [][]byte{bytes.Replace(b, []byte("skipped"), []byte("edited"), 1),
			b[:len(b)/2], nil, []byte("null"), []byte("[1]")} {
			if _, err := read(bad); !errors.Is(err, errs.ErrPlanMismatch) {
				t.Errorf("%s: %v", bad, err)
			}
		}
	}
}
