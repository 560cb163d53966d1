package repair

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Each store gets one region, in whose keys all other stores may have stray rows.
func TestQuestionsDoNotGrowWithStoresTimesRegions(t *testing.T) {
	const n = 50
	in, p := new(report.Input), new(plan.Plan)
	for id := uint64(1); id <= n; id++ {
		create := plan.Action{Kind: plan.ActionCreate, RegionID: id}
		create.New.Region = raftstate.Region{ID: id, StartKey: []byte{byte(id)},
			EndKey: []byte{byte(id + 1)}, Peers: []raftstate.Peer{{ID: id, StoreID: id}}}
		in.Stores = append(in.Stores, &report.StoreReport{StoreID: id})
		p.Stores = append(p.Stores, plan.StorePlan{StoreID: id, Actions: []plan.Action{create}})
	}
	f, r := newOfflineCluster(in), losscheck.Repair{Plan: p}
	f.setPlan(p)
	for i, s := range f.stores() {
		r.Stores = append(r.Stores, losscheck.Member{Store: s, Actions: p.Stores[i].Actions})
	}
	if _, err := losscheck.Check(t.Context(), r); !errors.Is(err, rpc.ErrUnanswered) {
		t.Fatal(err)
	}
	f.addOpenQuestions(p)
	var first struct{ Query report.RowQuery }
	err := json.Unmarshal(p.Optional[0].Argument, &first)
	if len(p.Optional) != 1 || len(p.Optional[0].Stores) != n || len(first.Query.Ranges) != n {
		t.Errorf("%d questions, want one about %d ranges for %d stores; %v", len(p.Optional), n, n,
			err)
	}
}
