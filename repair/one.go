package repair

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Apply is Cluster for one store of the plan o.Given, whose other stores are not here. If the plan
// changes several stores, this one stays fenced until release. The result is nil after an error
// other than a refusal.
func Apply(ctx context.Context, store ask.Store, o ClusterOptions) (*agent.Result, error) {
	o.Command, o.RaftLost, o.onePart = agent.CommandApply, o.Given.Heals(), true
	return onlyResult(Cluster(ctx, []ask.Store{store}, o))
}

// onlyResult returns the result of the one store that a repair may write.
func onlyResult(all *ClusterResult, err error) (*agent.Result, error) {
	if all == nil || len(all.Stores) == 0 || err != nil && all.State != commit.StateRefused {
		return nil, err
	}
	return all.Stores[0], err
}

// One runs a command that changes a single store. The error says in which state the store is.
func One(ctx context.Context, fs base.FS, dir string, o Options,
	open func() (*scan.Store, error),
	planPart func(context.Context, *scan.Store, *agent.Options) (*agent.Part, error)) error {
	s, err := open()
	if err != nil {
		return commit.Stopped(fs, dir, o.Command, false, err)
	}
	defer s.Close()
	_, err = Run(ctx, o, func(ctx context.Context, o *Options) ([]*Member, error) {
		at := ask.NewLocal(dir)
		var part *agent.Part
		prepared, err := agent.Plan(at, s, &o.Options, func() (_ *agent.Part, err error) {
			part, err = planPart(ctx, s, &o.Options)
			return part, err
		})
		if err != nil {
			return nil, err
		}
		members := []*Member{{Store: at, Prepared: *prepared}}
		if prepared.Begun {
			return members, nil
		}
		r := guard.Repair{SafePoint: mvcc.MaxTS,
			Stores: []guard.Member{{Store: at, Actions: part.Actions}}}
		_, err = guardRows(ctx, r, members)
		return members, err
	})
	return err
}
