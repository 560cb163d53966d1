package plan

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// The pieces of a plan are the bytes of json.Marshal, on which the hashes of stored plans rest.
func TestPiecesOfPlan(t *testing.T) {
	for _, n := range []int{0, 1, minLongList - 1, minLongList, minLongList + 1,
		3*parallelPieces*itemsPerPiece + 5} {
		p := &Plan{Format: PlanFormat, PlanID: "p", Tool: `"regions":[{}]`,
			Stores: make([]StorePlan, 4+minLongList*replicastate.Btoi(n == minLongList+1))}
		for i := range n {
			p.Regions = append(p.Regions, RegionPlan{ID: uint64(i + 1), Reason: "a <b>"})
			p.Optional = append(p.Optional, report.Request{Stores: []uint64{uint64(i)}})
			for s, has := range []bool{i == 0, true, i%2 == 0} {
				if has {
					p.Stores[s].Actions = append(p.Stores[s].Actions,
						Action{Kind: ActionRewrite, RegionID: uint64(i + 1)})
				}
			}
		}
		p.Seal()
		want, _ := json.Marshal(p)
		got, err := p.Encode()
		if err != nil || !bytes.Equal(got, append(want, '\n')) || !matchesHash(want, p.Hash) {
			t.Errorf("%d regions: %d bytes, want %d: %v", n, len(got), len(want)+1, err)
		}
	}
}
