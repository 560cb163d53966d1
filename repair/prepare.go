package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster/rewindlimits"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/guard"
)

// This file has the step between planning and writing. Each store gets the plan, makes its changes
// in its view, and returns a preview. That can show that the plan keeps an unusable replica. The
// driver then notes the replica in the planner's options, and errAgain makes it plan again.
//
// Several commands share this code, and d.mode tells them apart:
//   - continues: the plan is fixed. It was given to apply, or comes from an interrupted run.
//   - fromFiles: the command plan. The operator carries questions and answers as files, so a call
//     to a store returns ask.ErrUnanswered until its answer is there.
//   - onePart: apply on a single store of the plan.
//   - mends: the command mend, which writes only one store.
//
// d.o are the options of the command. The parameter o are those of Run, which later writes the
// stores; this step fills in its Force, Problems and Refused.

// prepare lets all stores plan their changes, runs the guard, and sums up the loss of a rewind.
// Each prepared store becomes one of d.members. A store keeps its planned rewind until it writes
// it, so it reads its rows only once.
//
// A problem that blocks the plan is no error here. prepare notes the refusal in o.Refused, so that
// the operator still gets the preview. It then leaves no members, except in the dry run of a
// rewind.
func (d *driver) prepare(ctx context.Context, o *Options) error {
	if d.mode.fromFiles && !d.plan.Final {
		return nil // the stores must first answer the planner's questions
	}
	// If the plan has a blocking problem that the guard cannot solve, refuse before any row is
	// read. Otherwise the decision waits until the guard has run.
	if !guard.Decides(d.plan) {
		if goOn := d.refuseIfBlocked(o); !goOn {
			return nil
		}
	}
	o.Force = acceptedProblems(d.plan.Forced, d.options.Plan.Forced)
	if err := d.prepareRegions(ctx, o); err != nil {
		return err
	}
	if err := d.runGuard(ctx, o); err != nil {
		return err
	}
	if goOn := d.refuseIfBlocked(o); !goOn {
		d.members = nil
		return nil
	}
	limitsOfT, err := d.preview(ctx)
	if errors.Is(err, ask.ErrUnanswered) {
		return nil // the command plan: the stores answer in a later exchange of files
	} else if err != nil {
		return err
	}
	if d.mode.planIsFixed {
		for _, m := range d.members { // a disk may have got worse since the interruption
			m.Problems = append(m.Problems, problem.Describe(m.unreadableRows(d.plan))...)
		}
		return nil
	}
	if err := d.retryWithoutUnreadable(); err != nil {
		return err
	}
	if d.plan.ToTS == 0 {
		return nil
	}
	// The rest concerns only a new rewind.
	d.result.Loss = sumLoss(d.plan, d.reports, d.members)
	d.result.Loss.Limits, o.Problems = limitsOfT, d.result.Loss.Problems
	if !d.mode.fromFiles {
		d.cancelEmptyRewinds()
	}
	// reset does not heal. If it has met damage, it shows the preview and then refuses.
	if d.refusesDamage() {
		o.Refused = d.damageRefusal()
	}
	return nil
}

// acceptedProblems returns the problems that the operator accepted, when planning or now.
func acceptedProblems(planned, now []string) map[string]bool {
	out := map[string]bool{}
	for _, name := range slices.Concat(planned, now) {
		out[name] = true
	}
	return out
}

// refuseIfBlocked sets o.Refused if a new plan has a problem that the operator has not accepted. It
// returns whether the preparation goes on. The dry run of a rewind can go on in spite of the
// refusal, to show what would be lost.
func (d *driver) refuseIfBlocked(o *Options) (goOn bool) {
	blocking := d.plan.Blocking()
	// In a mend, the refusal is left to the store.
	if len(blocking) == 0 || d.mode.planIsFixed || d.mode.isMend {
		return true
	}
	o.Refused = &base.Error{Class: base.ErrProblems, Op: d.options.Command,
		Reason: blocking[0].Name + ": " + blocking[0].What + "; nothing was written",
		Advice: blocking[0].NextStep()}
	return d.options.DryRun && d.plan.ToTS != 0 && d.plan.Final &&
		blocking[0].Severity != problem.Fatal
}

// prepareRegions sends the plan to each store, lets the store plan its changes of regions, and sets
// d.members. It adds the problems that the operator accepted in an interrupted run to o.Force. It
// returns errAgain if the driver must make a new plan: see excludeStuck.
func (d *driver) prepareRegions(ctx context.Context, run *Options) error {
	// These are the directories of PD that have a region-meta, PD's cache of region descriptors.
	pdDirs, err := d.findMetas(ctx)
	if err != nil {
		return err
	}
	perHost := d.options.Threads // how many stores of one host work at the same time
	if d.mode.planIsFixed {
		perHost = ask.InTurn
	}
	var members []*Member
	sentPlan, dirs := agent.Send(d.plan), append(d.dirs(), pdDirs...)
	if d.mode.onePart {
		members, dirs = []*Member{{Store: d.stores[0]}}, nil
	} else {
		if err := d.checkAllStoresGiven(nil); err != nil {
			return err // a host may have reported another store
		}
		for _, part := range d.plan.Stores {
			members = append(members, &Member{Store: d.store(part.StoreID)})
		}
	}
	// Each store gets the plan, and plans its changes in its view.
	stuck := make([]uint64, len(members)) // for each store, a region that cannot apply its log
	err = ask.Each(ctx, members, perHost, func(ctx context.Context, i int, m *Member) error {
		if err := agent.TakePlan.Do(ctx, m, sentPlan); err != nil {
			return err
		}
		prepared, err := agent.Prepare.Of(ctx, m,
			agent.Preparation{Force: run.Force, PDDirs: pdDirs,
				Dirs: dirs, Elapsed: time.Since(d.began), OnePart: d.mode.onePart,
				Unasked: d.options.Confirm == nil && !d.options.OnlyFence})
		if err != nil {
			if e, ok := errors.AsType[*base.Error](err); ok && errors.Is(e, base.ErrPlanMismatch) {
				stuck[i] = e.Region
			}
			return err
		}
		if d.plan.Store(prepared.Result.StoreID) == nil {
			return remote.Malformed(m.Dir(), "it answers for a store that the plan lacks", nil)
		}
		m.Prepared = *prepared
		return nil
	})
	optionsChanged := d.excludeStuck(stuck)
	if optionsChanged {
		return errAgain
	}
	// Keep the stores that have answered, also after an error: they may be fenced already.
	d.members = slices.DeleteFunc(members, func(m *Member) bool { return m.Result == nil })
	for _, m := range d.members {
		for _, name := range m.Accepted {
			run.Force[name] = true
		}
	}
	return err
}

// excludeStuck tells the planner to keep no stuck replica in its next plan. A replica is stuck
// if it has failed to apply the log entries that the plan names. A wrong region record can cause
// that, and no report shows it.
//
// regions[i] is the stuck region of the plan's store i, or 0. The result is true if a new plan can
// help: this command may plan again, and the planner has not known one of these replicas.
func (d *driver) excludeStuck(regions []uint64) (changed bool) {
	if d.mode.planIsFixed || d.mode.fromFiles || d.mode.isMend {
		return false
	}
	for i, region := range regions {
		at := plan.RegionStore{Region: region, Store: d.plan.Stores[i].StoreID}
		if region != 0 && !slices.Contains(d.options.Plan.Stuck, at) {
			d.options.Say("planning again: store %d cannot apply the log of region %d", at.Store, region)
			d.options.Plan.Stuck, changed = append(d.options.Plan.Stuck, at), true
		}
	}
	return changed
}

// preview asks each store that changes for the preview of its part. Meanwhile it finds the limits
// of T, the evidence for the choice of that time. They are nil without a new rewind.
func (d *driver) preview(ctx context.Context) (found *limits.Limits, err error) {
	reading, _ := base.NewGroup(ctx)
	// For the command plan (fromFiles), the limits cost the operator another exchange of files.
	// That is not worth it if the plan already has evidence against whole transactions.
	newRewind := d.plan.ToTS != 0 && !d.mode.planIsFixed
	if newRewind && (!d.mode.fromFiles || d.plan.Consistency.Holds()) {
		reading.Go(func() (err error) {
			found, err = d.findLimits(ctx)
			return err
		})
	}
	err = ask.Each(ctx, d.members, d.storesAtOnce(),
		func(ctx context.Context, _ int, m *Member) error {
			if !m.Changes {
				return nil
			}
			if !d.mode.onePart {
				ask.Say(ctx, "store %d, %s", m.Result.StoreID, m.Dir())
			}
			p, err := agent.MakePreview.Of(ctx, m, ask.None{})
			if err != nil {
				return err
			}
			m.Preview, m.Problems, m.Work = p.Preview, p.Problems, p.Work
			m.update(p.Result)
			return nil
		})
	limitsErr := reading.Wait()
	return found, cmp.Or(err, limitsErr)
}

// findLimits asks the stores for the limits of T. It returns nil if a store has yet to answer
// through a file.
func (d *driver) findLimits(ctx context.Context) (*limits.Limits, error) {
	var pd *plan.PDReport
	if len(d.options.PD) > 0 {
		pd = d.options.PD[0]
	}
	var stores []ask.Store
	for _, m := range d.members {
		stores = append(stores, m)
	}
	// The unapplied entries are applied already or never will be, so the raft logs add no limit.
	found, err := rewindlimits.Find(ctx, stores, pd,
		rewindlimits.Options{NoLogs: true, Until: d.plan.ToTS,
			Memory: d.options.Memory, PerHost: d.storesAtOnce()})
	if errors.Is(err, ask.ErrUnanswered) {
		return nil, nil
	}
	return found, err
}

// retryWithoutUnreadable starts a new attempt if that may save rows which the previews could not
// read. If other replicas have them, it excludes the unreadable replicas in the options, and
// returns errAgain. If healing may help, it returns agent.ErrDamageMet.
func (d *driver) retryWithoutUnreadable() error {
	unreadable := unreadableReplicas(d.plan, d.reports, d.members)
	isNew := func(r plan.RegionStore) bool { return !slices.Contains(d.options.Plan.Unreadable, r) }
	if slices.ContainsFunc(unreadable, isNew) {
		d.options.Say("planning again without %s: rows of them cannot be read, and other stores have "+
			"these rows", text.Plural(len(unreadable), "replica", "replicas"))
		d.options.Plan.Unreadable = slices.Concat(d.options.Plan.Unreadable, unreadable)
		return errAgain
	}
	if d.mode.healsOnRetry() && slices.ContainsFunc(d.members,
		func(m *Member) bool { return len(m.unreadableRows(d.plan)) > 0 }) {
		return agent.ErrDamageMet // the raft logs may have the values
	}
	return nil
}

// cancelEmptyRewinds cancels the rewind of the stores that are at T already.
func (d *driver) cancelEmptyRewinds() {
	for _, m := range d.members {
		if p := m.Preview; p != nil && p.Unchanged {
			m.Changes, d.plan.Store(m.Result.StoreID).Rewind = false, false
		}
	}
	d.plan.Seal() // the plan may have changed, so compute its hash again
}
