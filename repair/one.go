package repair

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/scan"
)

// ApplyOptions of Apply.
type ApplyOptions struct {
	Plan    *plan.Plan
	Force   map[string]bool // accepted problems, in addition to those of the plan
	DryRun  bool
	Threads int
	Memory  int64 // see rewrite.Options
	Now     time.Time
	Version string
	Preview func(*agent.Result)
	Confirm func() (bool, error)
	Say     func(format string, args ...any)
}

// Apply does one store's part of a plan. If the plan changes several stores, the store stays fenced
// until Release, which runs when all stores are done. After a crash, the same call continues.
func Apply(ctx context.Context, fs base.FS, dir string, so scan.Options,
	o ApplyOptions) (*agent.Result, error) {
	so.Mode, so.Memory = base.LockToWrite(o.DryRun), o.Memory
	var a *agent.Part
	ro := Options{Confirm: o.Confirm, Options: agent.Options{Command: agent.CommandApply,
		Version: o.Version, DryRun: o.DryRun, Now: o.Now, Say: o.Say, StayFenced: o.Plan.Busy() > 1,
		Force: accepted(o.Plan.Forced, slices.Collect(maps.Keys(o.Force)))}}
	ro.Preview = func() {
		if o.Preview != nil && (a.Change != nil || a.Tx == nil && len(a.Result.Problems) > 0) {
			o.Preview(a.Result)
		}
	}
	open := func(so scan.Options) (*scan.Store, error) { return scan.Open(fs, dir, so) }
	err := One(ctx, fs, dir, ro, o.Plan, func() (*scan.Store, error) {
		if o.Plan.Heals() {
			so.Overrides.RaftLost = true // else the store differs from its report
			return commit.OpenDamaged(so, open)
		}
		return open(so)
	}, func(ctx context.Context, s *scan.Store, ao *agent.Options) (_ *agent.Part, err error) {
		a, err = agent.PartOf(ctx, s, o.Plan, agent.Job{Threads: o.Threads, Memory: o.Memory},
			o.Confirm == nil, ao)
		return a, err
	})
	if a == nil || err != nil && a.Result.State != commit.StateRefused {
		return nil, err
	}
	return a.Result, err
}

// One runs a command that changes a single store. p is the plan that it follows; nil: it has none.
// The error says in which state the store is.
func One(ctx context.Context, fs base.FS, dir string, o Options, p *plan.Plan,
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
		if prepared.Begun || p != nil && p.RowsCompared {
			return members, nil
		}
		r := guard.Repair{Plan: p, SafePoint: mvcc.MaxTS,
			Stores: []guard.Member{{Store: at, Actions: part.Actions, Forgets: part.Forgets}}}
		if p != nil {
			r.SafePoint = guardsFrom(p, plan.Options{}, nil)
		}
		for _, other := range part.Others {
			r.Stores = append(r.Stores, guard.Member{Store: other})
		}
		_, err = guardRows(ctx, r, members)
		return members, err
	})
	return err
}
