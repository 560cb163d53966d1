// Package repair drives the repair of a cluster. It runs on the control host, and knows the stores
// only by their answers.
//
//	earlier.go      continue an interrupted run, or find that nothing is left to do
//	open.go         open all stores; identify.go gives them lost records back
//	examine.go      compare their replicas
//	plan.go         collect the reports, and let the planner decide
//	prepare.go      let each store plan its part; losscheck.go and loss.go judge what it deletes
//	deletedrows.go  count the versions that a rewind deletes, and save them
//	examined.go     for check: stop here, and plan another choice on the open stores
//	run.go          show, ask, fence, write, examine again, release
//
// recover, apply, mend and plan differ only in their mode, and in their stores: for plan,
// offline.go has stores that answer from files. Package agent answers beside the data, and package
// undo takes a repair back.
//
// The driver begins again, and reads the stores a second time, in rare cases. For example, --quick
// meets damage, or a rewind finds rows that cannot be read and that another replica has.
package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// driver is one run of a command. It makes one attempt to plan, or rarely more: see repeat.
type driver struct {
	// options are the caller's options. The driver adds its own results, such as the consistent T,
	// the examination and the replicas to avoid. So these reach the next attempt.
	options ClusterOptions
	// began is the start of the run.
	began  time.Time
	stores []*clusterStore // in the order of the command line
	opening
	attempt

	// overview is the preview for the operator. It is nil until show has run.
	overview *Overview
	// warnedOfMemory keeps a second attempt from repeating that warning.
	warnedOfMemory bool
	// staysOpen is set by Examine: only damage makes the driver open the stores again.
	staysOpen bool
	// lastForecast and timeOfLossChecks are for silent dry runs; see dryrun.go.
	lastForecast     Forecast
	timeOfLossChecks time.Duration
}

// attempt is the state of one pass from opening the stores to the preview. repeat clears it before
// each pass.
type attempt struct {
	// mode says how the command behaves. openAndExamine sets it before it opens the stores.
	mode mode
	// result is the result for the caller. The steps add to it, and finish completes it.
	result *ClusterResult
	// schema is the SQL schema by which the examination before the repair has skipped dropped
	// tables; may be nil. updatePlannerInput sets it, so that the last examination skips them, too.
	schema compare.Schema
	// equalReplicas are those in which that examination has found the same rows, by region id. The
	// loss check need not read them again.
	equalReplicas map[uint64]plan.EqualReplicas
	// reports are the input from which decide has made the plan; nil if this run has not made it.
	reports *report.Input
	// plan is the latest plan of decide, the given plan, or that of an earlier run. It is nil until
	// there is one.
	plan *plan.Plan
	// members are the stores that have prepared their parts, in the order of the plan. They include
	// stores that do not change. prepareMembers sets them.
	members []*Participant
	// pdsWithMeta are the directories of PD that have a region-meta. findMetas sets them.
	pdsWithMeta []rpc.Client
	// lossCheckFinished is set by runLossCheck if the loss check had work to do, and has finished
	// it.
	lossCheckFinished bool
	// skipsLossCheck is set by prepare if a silent dry run has no time for the loss check.
	skipsLossCheck bool
}

// clusterStore is a store with its latest answers. driver.close clears the answers.
type clusterStore struct {
	rpc.Client
	// earlier is the run of the same command that the store remembers. findPlanToContinue sets it.
	earlier agent.Earlier
	// notStore is the error of openStore if the directory holds no store.
	notStore error
	// load is how much there is to read. openStore copies it out of Opened, because later answers
	// lack it.
	load agent.Load
	// Opened is set by openStore. It is replaced when the store is identified, and when it is
	// healed.
	agent.Opened
}

func newDriver(stores []rpc.Client, o ClusterOptions) *driver {
	if o.Say == nil {
		o.Say = func(string, ...any) {}
	}
	if o.Step == nil {
		o.Step = o.Say
	}
	d := &driver{options: o, began: time.Now()}
	for _, s := range stores {
		d.stores = append(d.stores, &clusterStore{Client: s})
	}
	return d
}

// Cluster repairs the stores of a cluster. It combines the commands `collect`, `plan`, `apply`,
// `verify` and `release`. After a crash or a cut link, the same call continues, on any machine:
// every store that it has begun to change has the plan in its undo files.
func Cluster(ctx context.Context, stores []rpc.Client, o ClusterOptions) (*ClusterResult, error) {
	if err := o.DeletedRows.Check(); err != nil {
		return nil, err
	}
	d := newDriver(stores, o)
	defer d.close()
	return d.run(ctx)
}

// run plans the repair that d.options ask for, and carries it out.
func (d *driver) run(ctx context.Context) (*ClusterResult, error) {
	o := d.options
	run := Options{Preview: d.show, Verified: d.examineAndResetPD, OnlyFence: o.OnlyFence,
		beforeCommit: d.keepDeletedRows,
		keepsRows:    func() bool { return !d.declinesRows() },
		atOnce:       d.storesAtOnce(),
		isSilent:     o.Silent != nil, Command: o.Command, DryRun: o.DryRun, Say: d.options.Step}
	if o.Confirm != nil {
		run.Confirm = func() (bool, error) { return o.Confirm(d.overview) }
	}
	state, err := Run(ctx, run, d.planAll)
	if err == nil && d.skipsLossCheck {
		err = ErrTooLong
	}
	if errs.IsInterrupted(err) { // the plan may lack its counts
		d.options.Show = nil
	}
	d.show()
	err = d.explainStop(ctx, d.adviseOnDamage(err))
	if err == nil && (state == commit.StateDone || d.result.DoneBefore) {
		err = d.saveDeletedRows(ctx)
	}
	d.finish(state)
	if d.result.Plan == nil {
		return nil, err
	}
	return d.result, err
}

// errAgain ends an attempt that has changed the options for the next one.
var errAgain = errors.New("the repair begins again")

// planAll is the Planner of a cluster.
func (d *driver) planAll(ctx context.Context, run *Options) ([]*Participant, error) {
	err := d.repeat(ctx, func() error {
		run.Refused = nil
		return d.runAttempt(ctx, run)
	})
	return d.members, err
}

// repeat makes an attempt. It makes another one, and opens the stores again, in rare cases: after
// unexpected damage, or if a step returns errAgain.
func (d *driver) repeat(ctx context.Context, steps func() error) error {
	asked := d.options.Plan
	for {
		d.attempt = attempt{result: &ClusterResult{Stores: []*agent.Result{}}}
		err := steps()
		if err == nil || errors.Is(err, errAgain) {
			// A store may have read past damage since its report. The loss check would then take
			// the rows of a bad block for rows that the plan deletes.
			err = cmp.Or(d.checkNoDamageMet(ctx, new(report.Input)), err)
		}
		metDamage := errors.Is(err, agent.ErrDamageMet) || errs.Unreadable(err)
		if metDamage && d.mode.retriesOnDamage {
			d.options.Say("a store may be damaged: reading all files")
			d.options.hasMetDamage, d.options.Quick = true, false
			d.options.Plan = asked // forget the results of the earlier attempts
		} else if !errors.Is(err, errAgain) {
			return err
		} else if d.staysOpen {
			continue
		}
		d.close()
	}
}

// openAndExamine is the part of an attempt that all choices of check share.
func (d *driver) openAndExamine(ctx context.Context) (err error) {
	if d.plan, err = d.findPlanToContinue(ctx); err != nil {
		return err
	}
	d.mode = modeOf(&d.options, d.plan)
	if err := d.open(ctx); err != nil || d.mode.planIsFixed {
		return err
	}
	return d.examineOnce(ctx)
}

// findPlan opens and examines the stores, and makes or finds the plan.
func (d *driver) findPlan(ctx context.Context) error {
	if err := d.openAndExamine(ctx); err != nil {
		return err
	}
	if !d.mode.planIsFixed {
		// Stop if the same command has finished before: a new plan would repeat its changes.
		if err := d.detectFinishedRepair(ctx); err != nil {
			return err
		}
	}
	if d.mode.planIsFixed || d.result.DoneBefore {
		if err := d.recallFileStatus(ctx); err != nil {
			return err
		}
	} else if err := d.makePlan(ctx); err != nil {
		return err
	} else if err := RefuseFutureT(d.plan.ToTS, d.options.Now, d.reports); err != nil {
		return err
	}
	d.result.PlanID, d.result.Plan = d.plan.PlanID, d.plan
	return nil
}

// runAttempt finds the plan, and lets the stores prepare their parts. It publishes no change.
func (d *driver) runAttempt(ctx context.Context, run *Options) error {
	if err := d.findPlan(ctx); err != nil || d.result.DoneBefore {
		return err
	}
	if d.staysOpen {
		// The usual check is that of a sound cluster, and the plan alone shows that.
		if d.options.Quick && d.plan.Busy() == 0 && len(d.plan.Blocking()) == 0 {
			return nil
		}
		if _, err := askEach(ctx, d.stores, rpc.InTurn, agent.Savepoint, rpc.Empty{}); err != nil {
			return err
		}
	}
	return d.prepare(ctx, run)
}

// examineAndResetPD compares the repaired stores, and then sets PD's region-meta aside. Run calls
// it when each store is verified, and before TiKV can start on any.
func (d *driver) examineAndResetPD(ctx context.Context) error {
	// If one store has no fence, an earlier run has done this. That store and PD may have been
	// started since, so that only the other fences have to be removed.
	if d.mode.isMend || slices.ContainsFunc(d.members, (*Participant).isReleased) {
		return nil
	}
	if err := d.examineResult(ctx); err != nil {
		return err
	}
	return d.setMetaAside(ctx)
}

// memoryPerStore is what a long step needs at least for the buffers of one store.
const memoryPerStore = 64 << 20

// storesAtOnce returns how many stores of a host fit into its threads and its memory, for a long
// step.
func (d *driver) storesAtOnce() int {
	n := d.options.Threads
	if d.options.Memory > 0 {
		n = min(n, int(d.options.Memory/memoryPerStore))
	}
	return max(n, 1)
}

// store returns an opened store; nil if it was not given.
func (d *driver) store(id uint64) *clusterStore {
	for _, s := range d.stores {
		if s.StoreID == id {
			return s
		}
	}
	return nil
}

// askEach asks the stores the same question, and returns their answers in the same order. After an
// error, it returns the answers that have come.
func askEach[S rpc.Client, A, R any](ctx context.Context, stores []S, perHost int,
	q rpc.Question[A, R], arg A) ([]R, error) {
	answers := make([]R, len(stores))
	err := rpc.Each(ctx, stores, perHost, func(ctx context.Context, i int, s S) (err error) {
		answers[i], err = q.Of(ctx, s, arg)
		return err
	})
	return answers, err
}

// dirs returns the directories of the stores.
func (d *driver) dirs() (dirs []string) {
	for _, s := range d.stores {
		dirs = append(dirs, s.Dir())
	}
	return dirs
}
