package repair

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Options of Run. They are the same for all commands.
type Options struct {
	agent.Options
	// The Planner sets these two. Problems concern all stores together, and --force may accept
	// them. If Refused is not nil, Run shows the preview, writes nothing, and fails.
	Problems []problem.Problem
	Refused  error
	// Preview is called before anything is written; may be nil.
	Preview func()
	// Confirm is called after Preview, unless an interrupted repair continues. False declines. If
	// it is nil, nobody waits for the preview, and a rewind writes SSTs while it reads.
	Confirm func() (bool, error)
	// Verified is called when each store is verified, and all are still fenced; may be nil.
	Verified func(ctx context.Context) error
	// OnlyFence ends the run after "fence". A later run without OnlyFence finishes the repair.
	OnlyFence bool

	// beforeCommit is called when all stores are fenced; may be nil.
	beforeCommit func(context.Context) error
	// keepsRows tells whether the undo files need room for the deleted rows; may be nil.
	keepsRows func() bool
	// isSilent ends the run after "refuse". Cluster sets it for a Silent dry run.
	isSilent bool
	atOnce   int // stores of a host that write side by side; 0: one
}

// Participant is one store of a Run, with its planned change.
// Three flags of Prepared steer the run:
//   - Changes: the store has something left to write.
//   - Begun: the store has the undo files of this repair. Before the step "fence", that means that
//     an earlier run has begun the repair, and this run continues it.
//   - StayFenced: the operator repairs the stores one by one, and removes the fences later with the
//     command release.
type Participant struct {
	rpc.Client
	agent.Prepared
	// lossCheckProblems are set by findLostRows. The store's own answers lack them, so update adds
	// them to each new result.
	lossCheckProblems []problem.Record
	// plan and packPlan are set by driver.sealPlan, for sendPlan. They are nil without a plan.
	plan     *plan.Plan
	packPlan func() (*rpc.Shared[agent.PackedPlan], error)
}

// addLossCheckProblems adds the problems of the loss check to those that the store has found
// itself.
func (m *Participant) addLossCheckProblems() {
	m.Problems = problem.Merge(m.Problems, m.lossCheckProblems)
	m.Result.Problems = problem.Merge(m.Result.Problems, m.lossCheckProblems)
}

// update takes a newer result from the store. It overwrites *m.Result in place, because the callers
// of Run hold that pointer.
func (m *Participant) update(r *agent.Result) {
	if r != m.Result {
		r.StoreID = m.Result.StoreID // it has been checked, and a host must not change it
		*m.Result = *r
	}
	m.Result.Preview = m.Preview
	m.addLossCheckProblems()
}

// Planner plans the change of one or more stores, and lets the loss check judge it. It writes
// nothing. It may change the options, if an interrupted repair continues.
type Planner func(context.Context, *Options) ([]*Participant, error)

// Run changes stores. It is the only way to do so:
//
//	plan     the command looks for an interrupted repair of its own, reads its stores and plans
//	show     the preview
//	refuse   a disk that fails or is full, and problems that the operator has not accepted
//	ask      the operator
//	fence    all stores, changed or not: TiKV cannot start on any, and each has the entire plan
//	commit   and verify each store
//	release  all stores
//
// No store is written before "fence", or if no store changes. A run that is interrupted later
// leaves fences; the same command continues, and undo takes everything back.
//
// state is one of the commit.State constants. It is "" with OnlyFence, and after most errors other
// than a refusal.
func Run(ctx context.Context, o Options, planner Planner) (state string, err error) {
	ctx, began := rpc.WithSay(ctx, o.Say), time.Now()
	o.Say = rpc.SayOf(ctx)
	members, err := planner(ctx, &o)
	if err != nil {
		return "", err
	}
	if o.Preview != nil {
		o.Preview()
	}
	endWith := func(s string, err error) (string, error) {
		for _, m := range members {
			m.Result.State, m.Result.Seconds = s, time.Since(began).Seconds()
		}
		return s, err
	}
	if err := checkMayWrite(ctx, &o, members); err != nil {
		return endWith(commit.StateRefused, err)
	}
	anyMember := func(is func(*Participant) bool) bool { return slices.ContainsFunc(members, is) }
	if !anyMember(func(m *Participant) bool { return m.Changes || m.Begun || m.StayFenced }) {
		return endWith(commit.StateUnchanged, nil)
	}
	if o.isSilent {
		return endWith(commit.StateDryRun, nil)
	}
	// If an earlier run has released a store, TiKV may be running. Older versions of the tool did
	// not fence idle stores. It is too late to fence them now, so leave them out.
	if anyMember((*Participant).isReleased) {
		members = slices.DeleteFunc(slices.Clone(members),
			func(m *Participant) bool { return !m.Changes && !m.Begun })
	}
	// The operator has already confirmed a repair that has begun.
	if !o.DryRun && !anyMember(func(m *Participant) bool { return m.Begun }) {
		if err := commit.Ask(o.Command, members[0].Dir(), o.Confirm); err != nil {
			return "", err
		}
	}
	// The operator may have taken hours, and a disk or a link may be gone.
	if err := rpc.Each(ctx, members, rpc.InTurn, func(ctx context.Context, _ int,
		m *Participant) error {
		return agent.CheckSpace.Do(ctx, m, o.keepsRows != nil && o.keepsRows())
	}); err != nil {
		return "", err
	}
	if o.DryRun {
		err := rpc.Each(ctx, members, o.atOnce, measure)
		return endWith(commit.StateDryRun, err)
	}
	if err := rpc.Each(ctx, members, rpc.InTurn, func(ctx context.Context, _ int,
		m *Participant) error {
		return m.fence(ctx, o.Force)
	}); err != nil {
		return "", err
	}
	if o.OnlyFence {
		return "", nil
	}
	if o.beforeCommit != nil {
		if err := o.beforeCommit(ctx); err != nil {
			return "", err
		}
	}
	if err := commitAndVerify(ctx, &o, members); err != nil {
		return "", err
	}
	return commit.StateDone, rpc.Each(ctx, members, rpc.InTurn, releaseMember)
}

// checkMayWrite is the step "refuse". It checks the disks and the problems, and returns nil if the
// repair may begin.
func checkMayWrite(ctx context.Context, o *Options, members []*Participant) error {
	if o.DryRun && o.Refused != nil {
		return o.Refused // it comes first, because it may explain an incomplete preview
	}
	if err := rpc.Each(ctx, members, rpc.InTurn, func(ctx context.Context, _ int,
		m *Participant) error {
		return agent.CheckDisk.Do(ctx, m, rpc.Empty{})
	}); err != nil {
		return err
	}
	if o.Refused != nil {
		return o.Refused
	}
	const noDir = "" // these problems concern all stores
	if err := commit.Refusal(o.Command, noDir, o.Problems, o.Force); err != nil {
		return err
	}
	for _, m := range members {
		if m.Begun && !m.Changes {
			continue // the change is published, so the operator has accepted its problems before
		}
		if err := commit.Refusal(o.Command, m.Dir(), undescribe(m.Problems), o.Force); err != nil {
			return err
		}
	}
	return nil
}

// undescribe turns problems from their JSON form, in which a store sends them, back into Problems.
func undescribe(described []problem.Record) (out []problem.Problem) {
	const noStoreID = 0
	for _, p := range described {
		out = append(out, p.At(noStoreID))
	}
	return out
}

// commitAndVerify lets each fenced store write and verify its change. Then it calls o.Verified.
func commitAndVerify(ctx context.Context, o *Options, members []*Participant) error {
	if err := rpc.Each(ctx, members, o.atOnce, func(ctx context.Context, _ int,
		m *Participant) error {
		if len(members) > 1 && m.Changes {
			rpc.Say(ctx, "store %d, %s", m.Result.StoreID, m.Dir())
		}
		r, err := agent.Commit.Of(ctx, m, rpc.Empty{})
		if err == nil {
			m.update(r)
		}
		return err
	}); err != nil {
		return err
	}
	if o.Verified == nil {
		return nil
	}
	return o.Verified(ctx)
}

// sendPlan gives the store its part again if the plan has changed since the store got it. Then it
// sends the plan for the undo files, unless an earlier run has made them.
func (m *Participant) sendPlan(ctx context.Context) error {
	if m.plan == nil {
		return nil
	}
	if m.Result.PlanHash != m.plan.Hash {
		amended := agent.PlanFile{Plan: m.plan, For: m.Result.StoreID}
		if err := agent.TakePlan.Do(ctx, m, amended); err != nil {
			return err
		}
	}
	if m.Begun {
		return nil
	}
	packed, err := m.packPlan()
	m.packPlan = nil // frees the bytes when the last store has them
	if err != nil {
		return err
	}
	return agent.KeepPlan.Do(ctx, m, packed)
}

// fence fences the store. It sets Begun, also after an error that may have left a fence.
func (m *Participant) fence(ctx context.Context, force map[string]bool) error {
	if err := m.sendPlan(ctx); err != nil {
		return err
	}
	err := agent.Fence.Do(ctx, m, agent.Consent{Force: force, LostRows: m.lossCheckProblems})
	m.Begun = m.Begun || err == nil || errors.Is(err, errs.ErrPartial) || transport.Unreachable(err)
	return err
}

// measure ends a dry run for one store. The store plans its new files without writing them, and the
// member takes the result.
func measure(ctx context.Context, _ int, m *Participant) error {
	r, err := agent.Measure.Of(ctx, m, rpc.Empty{})
	if err == nil {
		m.update(r)
	}
	return err
}

// releaseMember removes the fence of a store, unless the fence must stay or is gone already.
func releaseMember(ctx context.Context, _ int, m *Participant) error {
	if m.StayFenced || m.isReleased() { // TiKV may have written a panic_mark_file of its own since
		return nil
	}
	m.Result.Fenced = false
	return agent.Release.Do(ctx, m, rpc.Empty{})
}

// isReleased tells whether an earlier run has removed the fence. TiKV may have been started since.
func (m *Participant) isReleased() bool { return m.Result.DoneBefore && !m.Result.Fenced }
