package agent

import (
	"context"
	"encoding/json"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// PlanFile wraps a plan, or an excerpt, for a call. Its JSON has the packed plan file, so that the
// receiver can check the hash. The receiver may get an outline, and must call WithPart for more.
type PlanFile struct {
	*plan.Plan
	// For is the one store whose part another host gets; 0: it gets the entire Plan. A store of
	// this machine shares Plan with the caller.
	For uint64
}

// MarshalJSON implements json.Marshaler.
func (f PlanFile) MarshalJSON() ([]byte, error) {
	if f.Plan == nil {
		return []byte("null"), nil
	}
	if f.For != 0 {
		f.Plan = f.Part(f.For)
	}
	packed, err := f.Packed()
	if err != nil {
		return nil, err
	}
	return json.Marshal(packed)
}

// UnmarshalJSON implements json.Unmarshaler.
func (f *PlanFile) UnmarshalJSON(b []byte) (err error) {
	var packed []byte
	if err := json.Unmarshal(b, &packed); err != nil || packed == nil { // null: no plan
		return err
	}
	f.Plan, err = plan.DecodeOutline(packed)
	return err
}

// PackedPlan is the plan of the cluster as the undo files keep it. Each store has the entire plan,
// so that any of them can continue the repair. The control host encodes it once for all stores, and
// these write the bytes without decoding them.
type PackedPlan struct {
	Header json.RawMessage // plan.Plan.Header
	Entire []byte
	// WithoutRows is for encrypted stores; nil if the plan carries no rows.
	WithoutRows []byte
}

// Pack encodes a sealed plan as the argument of KeepPlan.
func Pack(p *plan.Plan) (_ *rpc.Shared[PackedPlan], err error) {
	var out PackedPlan
	if out.Entire, err = p.Packed(); err != nil {
		return nil, err
	}
	if open := p.WithoutRows(); open != nil {
		if out.WithoutRows, err = open.Packed(); err != nil {
			return nil, err
		}
		p = open
	}
	out.Header, err = p.Header().Encode()
	return &rpc.Shared[PackedPlan]{Value: out}, err
}

// KeepPlan gives the store the plan for its undo files. It comes after Prepare, and before Fence.
var KeepPlan = rpc.New("store/keep-plan", (*agent).keepPlan)

func (a *agent) keepPlan(_ context.Context, sent *rpc.Shared[PackedPlan]) (rpc.Empty, error) {
	a.change.packed = sent.Value
	return rpc.Empty{}, nil
}
