package guard

import (
	"errors"
	"testing"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Each store gets one region, in whose keys all other stores may have stray rows.
func TestQuestionsDoNotGrowWithStoresTimesRegions(t *testing.T) {
	const n = 50
	in, p := new(plan.Input), new(plan.Plan)
	for id := uint64(1); id <= n; id++ {
		create := plan.Action{Kind: plan.ActionCreate, RegionID: id}
		create.New.Region = raftstate.Region{ID: id, StartKey: []byte{byte(id)},
			EndKey: []byte{byte(id + 1)}, Peers: []raftstate.Peer{{ID: id, StoreID: id}}}
		in.Stores = append(in.Stores, &plan.StoreReport{StoreID: id})
		p.Stores = append(p.Stores, plan.StorePlan{StoreID: id, Actions: []plan.Action{create}})
	}
	answers, r := NewAnswers(in, p), Repair{Plan: p}
	for i, s := range in.Stores {
		r.Stores = append(r.Stores, Member{Store: answers.Of(s), Actions: p.Stores[i].Actions})
	}
	if _, err := Check(t.Context(), r); !errors.Is(err, ErrUnanswered) {
		t.Fatal(err)
	}
	open := answers.Open()
	first, _ := plan.AskDigests.Argument(open[0])
	if len(open) != 1 || len(open[0].Stores) != n || len(first.Query.Ranges) != n {
		t.Errorf("%d questions, want one about %d ranges for %d stores", len(open), n, n)
	}
}
