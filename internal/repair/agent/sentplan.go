package agent

import (
	"encoding/json"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// PlanFile wraps a plan for a call. Its JSON is one string with the exact bytes of the plan file,
// so that the receiver can check the hash of the plan.
type PlanFile struct{ *plan.Plan }

// maxQuotedPlan bounds the JSON of a PlanFile: quoting at most doubles the bytes of a plan.
const maxQuotedPlan = 2 * journal.MaxPlanFile

// MarshalJSON implements json.Marshaler.
func (f PlanFile) MarshalJSON() ([]byte, error) {
	if f.Plan == nil {
		return []byte("null"), nil
	}
	b, err := f.Encode()
	if err != nil {
		return nil, err
	}
	return json.Marshal(string(b)) // as a string, no byte of it changes
}

// UnmarshalJSON implements json.Unmarshaler.
func (f *PlanFile) UnmarshalJSON(b []byte) (err error) {
	var file string
	if err := json.Unmarshal(b, &file); err != nil {
		return err
	}
	if file == "" { // null: no plan
		return nil
	}
	f.Plan, err = plan.DecodePlan([]byte(file))
	return err
}

// SentPlan is the plan for all stores.
type SentPlan = rpc.Shared[PlanFile]

// Send wraps a sealed plan as the argument of TakePlan, which does the sending.
func Send(p *plan.Plan) *SentPlan { return &SentPlan{Value: PlanFile{p}} }
