package losscheck

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The deleted replica has applied index 10. For each pair of keepers, one that may get a snapshot
// counts only if the other one cannot send it.
func TestLaggingKeepersAreDemoted(t *testing.T) {
	type kind struct {
		name                     string
		record                   Replica
		action                   *plan.Action
		isCurrent, mayBeReplaced bool
	}
	region := &raftstate.Region{ID: 2, Epoch: raftstate.Epoch{Version: 5}}
	child := &raftstate.Region{ID: 3, Epoch: raftstate.Epoch{Version: 6}}
	kinds := []kind{
		{name: "ahead", record: Replica{Region: region, Applied: 11, Last: 11}, isCurrent: true},
		{name: "equal", record: Replica{Region: region, Applied: 10, Last: 10}, isCurrent: true},
		{name: "has the entries", record: Replica{Region: region, Applied: 8, Last: 10}},
		{name: "lags", record: Replica{Region: region, Applied: 8, Last: 9}, mayBeReplaced: true},
		{name: "applies a snapshot",
			record: Replica{Region: region, Applied: 11, Last: 11, Applying: true}},
		{name: "split off", record: Replica{Region: child, Applied: 5, Last: 5}},
		{name: "lags, and is rewritten", record: Replica{Region: region, Applied: 8, Last: 9},
			action: &plan.Action{Kind: plan.ActionRewrite}},
	}
	keeperOf := func(k kind) *keeper {
		r := &replica{Region: k.record.Region, described: &k.record, action: k.action}
		return &keeper{replica: r, beforeRepair: r, afterRepair: k.record}
	}
	for _, tested := range kinds {
		for _, other := range kinds {
			k := keeperOf(tested)
			c := comparison{from: &member{}, keepers: []*keeper{k, keeperOf(other)},
				deleted: &replica{Region: region, described: &Replica{Applied: 10}}}
			c.demoteLaggingKeepers()
			want := tested.mayBeReplaced && other.isCurrent
			if slices.Contains(c.bystanders, k.replica) != want ||
				slices.Contains(c.keepers, k) == want {
				t.Errorf("%q beside %q: want demoted = %v", tested.name, other.name, want)
			}
		}
	}
}
