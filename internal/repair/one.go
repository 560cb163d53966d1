package repair

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Apply carries out one store's part of the finished plan o.Given, without access to the other
// stores. If the plan changes several stores, this store stays fenced until the operator runs
// `release`. The result is nil after an error other than a refusal.
func Apply(ctx context.Context, store rpc.Client, o ClusterOptions) (*agent.Result, error) {
	// If the plan heals damaged files on any store, accept a missing raft directory as lost.
	o.Command, o.RaftLost, o.onePart = agent.CommandApply, o.Given.Heals(), true
	return onlyResult(Cluster(ctx, []rpc.Client{store}, o))
}

// onlyResult returns the result of the one store that a repair may write.
func onlyResult(all *ClusterResult, err error) (*agent.Result, error) {
	if all == nil || len(all.Stores) == 0 {
		return nil, err
	}
	if err != nil && all.State != commit.StateRefused {
		return nil, err
	}
	return all.Stores[0], err
}

// Edit is the planned change of One.
type Edit struct {
	*agent.Prepared
	// Actions are the replicas that the change writes or deletes. Evicted are those on other stores
	// that it takes out of their regions.
	Actions []plan.Action
	Evicted []report.RegionStore
}

// Locate implements rpc.Located.
func (e *Edit) Locate(h rpc.Host) {
	if e.Prepared != nil {
		e.Prepared.Locate(h)
	}
}

// One changes a single store without a plan for the cluster, for example to edit a region. It calls
// prepare, runs the loss check, and lets Run confirm, write and verify the change.
//
// prepare plans the change. preview shows it to the operator. preview and others may be nil. The
// result is nil after an error other than a refusal.
func One(ctx context.Context, store rpc.Client, others Others, o Options,
	preview func(*agent.Result),
	prepare func(context.Context) (Edit, error)) (*agent.Result, error) {
	m := &Participant{Client: store}
	o.Preview = func() {
		// An interrupted run that has nothing left to write needs no preview.
		if preview != nil && (m.Changes || !m.Begun) {
			preview(m.Result)
		}
	}
	state, err := Run(ctx, o, func(ctx context.Context, o *Options) ([]*Participant, error) {
		edit, err := prepare(ctx)
		if err != nil {
			return nil, err
		}
		// If this run continues an interrupted one (Begun), the problems that the operator has
		// accepted then stay accepted.
		m.Prepared, o.Force = *edit.Prepared, acceptedProblems(edit.Accepted, nil)
		// An interrupted run has passed the loss check already.
		if !m.Begun {
			r := losscheck.Repair{SafePoint: unknownSafePoint, Evicted: edit.Evicted,
				Stores: []losscheck.Member{{Store: store, Actions: edit.Actions}}}
			_, err = findLostRows(ctx, r, []*Participant{m}, others)
		}
		return []*Participant{m}, err
	})
	switch {
	case err == nil || state == commit.StateRefused:
		return m.Result, err
	case m.Begun && transport.Unreachable(err):
		// The link broke after the repair had begun, so the store may be half changed.
		return nil, &errs.Error{Class: errs.ErrPartial, Op: "stopped half-way", Err: err}
	}
	return nil, err
}
