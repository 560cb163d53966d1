// Package repair changes stopped stores: it carries out what a command has planned, verifies it,
// and can undo it.
//
// The package is a part of the program tikv-repair. Its names may change with each release.
package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// Options of Run. They are the same for all commands.
type Options struct {
	Command string
	Version string          // of the tool
	Force   map[string]bool // accepted problems
	// Problems concern all stores together. Refused is why nothing must be written, whatever the
	// preview shows. The planner sets them.
	Problems []problem.Problem
	Refused  error
	DryRun   bool
	Now      time.Time
	// Preview is called before anything is written; may be nil.
	Preview func()
	// Confirm is called after Preview, unless an interrupted repair continues. False declines. If
	// it is nil, nobody waits for the preview, and a rewind writes tables while it reads.
	Confirm func() (bool, error)
	// Say tells the operator which step begins.
	Say func(format string, args ...any)
	// Verified is called when each store is verified, and all are still fenced; may be nil.
	Verified func(ctx context.Context) error
	// StayFenced: the operator repairs the stores one by one, and Release removes the fence.
	StayFenced bool

	plan      *plan.Plan // that the stores follow; nil for a command without a plan
	atOnce    int        // stores of a host that write side by side; 0: one
	safePoint *mvcc.TS   // the highest GC safe point; nil: unknown

	started time.Time // of this run; Now is that of the first one
	began   time.Time // the same by the clock: tests set Now
}

// Participant is a store whose change is planned. Run takes it through these steps, in this order.
type Participant interface {
	Place
	// CheckDisk fails if the disk could not read a file.
	CheckDisk(context.Context) error
	// Measure plans the new files without writing them. It ends a dry run.
	Measure(context.Context) (*Result, error)
	// CheckSpace fails if a file system has too little room for the change.
	CheckSpace(context.Context) error
	// Fence makes the backup with the record of the repair. From then on, TiKV does not start.
	Fence(context.Context, FenceRequest) error
	// Commit writes and verifies the change, and records its result. The store stays fenced.
	Commit(context.Context) (*Result, error)
	// Release lets TiKV start again.
	Release(context.Context) error
}

// FenceRequest is the request of Participant.Fence.
type FenceRequest struct {
	Force map[string]bool // accepted problems
	// Plan replaces that of Store.Prepare if the previews have amended it; else it is nil.
	Plan *plan.Plan
}

// Prepared describes the planned change of one store.
type Prepared struct {
	// Result is the preview. Run makes it the result.
	Result  *Result
	Preview *Preview // nil without a rewind
	// Problems refuse the change, unless the operator accepts them.
	Problems []problem.JSON
	// Changes is false if there is nothing to write: the store needs no change, or has it already.
	Changes bool
	// Begun: the store has the backup of this repair. Accepted are the problems in its record.
	Begun    bool
	Accepted []string
	// Work is the work on the store so far, and that which the change takes.
	Work progress.Work
}

// Member is one store of a Run.
type Member struct {
	Participant
	Prepared
	amended *plan.Plan // see FenceRequest.Plan
}

// update takes a newer result. Callers of Run keep the pointer to the first one.
func (m *Member) update(r *Result) {
	if r != m.Result {
		*m.Result = *r
	}
	m.Result.preview = m.Prepared.Preview
}

// Planner plans the change of one or more stores, and lets the guard judge it. It writes nothing.
// It may change the options, if an interrupted repair continues.
type Planner func(context.Context, *Options) ([]*Member, error)

// Run changes stores. It is the only way to do so:
//
//	plan     the command looks for an interrupted repair of its own, reads its stores and plans
//	show     the preview
//	refuse   a disk that fails, and problems that the operator has not accepted
//	ask      the operator
//	fence    all stores: TiKV cannot start on any, and each has the whole plan
//	commit   and verify each store
//	release  all stores
//
// Nothing is written before "fence". A run that is interrupted later leaves fences; the same
// command continues, and undo takes everything back.
func Run(ctx context.Context, o Options, planner Planner) (state string, err error) {
	ctx = WithSay(ctx, o.Say)
	o.started, o.began, o.Say = o.Now, time.Now(), SayOf(ctx)
	members, err := planner(ctx, &o)
	if err != nil {
		return "", err
	}
	if o.Preview != nil {
		o.Preview()
	}
	set := func(s string, err error) (string, error) {
		for _, m := range members {
			m.Result.State, m.Result.Seconds = s, time.Since(o.began).Seconds()
		}
		return s, err
	}
	if err := refusal(ctx, &o, members); err != nil {
		return set(commit.StateRefused, err)
	}
	busy := slices.DeleteFunc(slices.Clone(members), func(m *Member) bool {
		return !m.Changes && !m.Begun
	})
	switch {
	case len(busy) == 0:
		return set(commit.StateUnchanged, nil)
	case o.DryRun:
		return set(commit.StateDryRun, each(ctx, busy, o.atOnce, measure))
	case !slices.ContainsFunc(busy, func(m *Member) bool { return m.Begun }):
		if err := commit.Ask(o.Command, members[0].Dir(), o.Confirm); err != nil {
			return "", err
		}
	}
	if err := change(ctx, &o, busy); err != nil {
		return "", err
	}
	if o.StayFenced {
		return commit.StateDone, nil
	}
	return commit.StateDone, each(ctx, busy, inTurn, releaseMember)
}

// refusal returns why nothing must be written; nil if the repair may begin.
func refusal(ctx context.Context, o *Options, members []*Member) error {
	if !o.DryRun {
		if err := each(ctx, members, inTurn, func(ctx context.Context, _ int, m *Member) error {
			return m.CheckDisk(ctx)
		}); err != nil {
			return err
		}
	}
	err := cmp.Or(o.Refused, commit.Refusal(o.Command, "", o.Problems, o.Force))
	for _, m := range members {
		// If the change is published, the operator has accepted its problems before.
		if err == nil && (m.Changes || !m.Begun) {
			err = commit.Refusal(o.Command, m.Dir(), undescribe(m.Problems), o.Force)
		}
	}
	return err
}

// undescribe is the inverse of problem.Describe.
func undescribe(described []problem.JSON) (out []problem.Problem) {
	for _, p := range described {
		out = append(out, p.At(0))
	}
	return out
}

// change takes the stores from the operator's yes to the last verification.
func change(ctx context.Context, o *Options, members []*Member) error {
	for _, step := range []struct {
		perHost int
		do      func(context.Context, int, *Member) error
	}{
		{inTurn, func(ctx context.Context, _ int, m *Member) error { return m.CheckSpace(ctx) }},
		{inTurn, func(ctx context.Context, _ int, m *Member) error {
			err := m.Fence(ctx, FenceRequest{Force: o.Force, Plan: m.amended})
			m.Begun = m.Begun || err == nil || errors.Is(err, base.ErrPartial) ||
				remote.Unreachable(err)
			return err
		}},
		{o.atOnce, func(ctx context.Context, _ int, m *Member) error {
			if len(members) > 1 && m.Changes {
				SayOf(ctx)("store %d, %s", m.Result.StoreID, m.Dir())
			}
			r, err := m.Commit(ctx)
			if err == nil {
				m.update(r)
			}
			return err
		}},
	} {
		if err := each(ctx, members, step.perHost, step.do); err != nil {
			return err
		}
	}
	if o.Verified == nil {
		return nil
	}
	return o.Verified(ctx)
}

func measure(ctx context.Context, _ int, m *Member) error {
	r, err := m.Measure(ctx)
	if err == nil {
		m.update(r)
	}
	return err
}

func releaseMember(ctx context.Context, _ int, m *Member) error {
	if m.released() {
		return nil // TiKV may have written a panic_mark_file of its own since
	}
	m.Result.Fenced = false
	return m.Release(ctx)
}

// released tells whether an earlier run has removed the fence. TiKV may have been started since.
func (m *Member) released() bool { return m.Result.DoneBefore && !m.Result.Fenced }
