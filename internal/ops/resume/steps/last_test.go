package steps

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Without PD, a lost store may have any id that PD has given out, also one that no survivor knows.
func TestHighestCoversUnknownStores(t *testing.T) {
	p := &plan.Plan{Stores: []plan.StorePlan{{StoreID: 2}}, FailedStores: []uint64{5}}
	p.Floors.AllocID = 40
	if got, want := lastRepairOf(p).Highest, uint64(40+restart.IDMargin); got != want {
		t.Errorf("without PD, the highest store is %d, want %d", got, want)
	}
	p.PD = &pdstate.ClusterState{}
	if got := lastRepairOf(p).Highest; got != 5 {
		t.Errorf("with PD, the highest store is %d, want 5", got)
	}
}
