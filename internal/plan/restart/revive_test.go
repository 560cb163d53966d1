package restart

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

func TestRevivalOfAMinority(t *testing.T) {
	pd := &pdstate.ClusterState{ClusterID: 9, Given: 2, Voters: 5,
		AllocID: pdstate.IDFound{Value: 4000},
		Newest:  pdstate.Member{Name: "a", Dir: "h1:/pd"}, Others: []string{"b", "c", "d", "e"},
		Lost: []string{"c", "d", "e"}}
	in := Input{PD: pd, Stores: []KeptStore{{ClusterID: 9, MaxID: pdstate.IDFound{Value: 5000}}}}
	if r := in.Revival(); r == nil || *r != (Revival{"h1:/pd", 9, 5000 + IDMargin, false, false}) {
		t.Fatalf("%+v", r)
	}
	if BeforeStart(in) == nil {
		t.Error("without resume, people have nothing to do")
	}
	in.ReviveAt = "h1:/pd"
	if first := Steps(in)[0]; BeforeStart(in) != nil || len(first.Commands) > 0 ||
		!strings.HasSuffix(first.Warnings[0], "permanently lost: c, d, e") {
		t.Errorf("%+v", first)
	}
	pd.Faults = []pdstate.Fault{{Cure: pdstate.CureDisarm}}
	if in.Revival() != nil {
		t.Error("a member with an alarm exits before it takes the request")
	}
	pd.Given, pd.Faults = 3, nil
	if in.Revival() != nil {
		t.Error("a majority needs no revival")
	}
}
