package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/examine"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// This file has the options and the result of Cluster, and the end of its run: the driver fills in
// the result, and tells the operator how to finish or undo a repair that has stopped halfway.

// ClusterOptions configures a repair of all stores. Nothing is written before Confirm returns.
type ClusterOptions struct {
	Command string // reset or recover
	// Typed are the flags of the command line that status repeats in its advice.
	Typed []advice.Flag
	Plan  plan.Options
	// Given is the plan that apply carries out; its fences stay until the command release. If it is
	// nil, Cluster makes the plan.
	Given  *plan.Plan
	PD     []*plan.PDReport
	PDDirs []ask.Store // the repair sets their region-meta aside
	DryRun bool
	Quick  bool // skip old data: look for no damage there, and do not read the values at T
	// RaftLost means that a missing raft directory is lost for good.
	RaftLost bool
	// OnlyFence ends the run when all stores are fenced. A run without it continues.
	OnlyFence bool
	// StoreID and ClusterID are for a store that has lost its identity; 0: unknown.
	StoreID, ClusterID uint64
	// Threads and Memory are for the stores of one host together. See rewrite.Options. With one
	// thread, they take turns in a fixed order. The stores of this process each start up to Threads
	// goroutines, so that none is idle at the end: the caller limits GOMAXPROCS.
	Threads int
	Memory  int64
	Now     time.Time
	Version string
	// Rehearsal is nil unless check makes this dry run.
	Rehearsal *Rehearsal
	// Foresee is called once, before a command without Quick reads all data; may be nil.
	Foresee func(Forecast)
	// Show is called once, before anything is written.
	Show func(*Summary)
	// Confirm asks the operator, after Show. If it is nil, nobody is asked.
	Confirm func(*Summary) (bool, error)
	// Say gets the messages about the cluster, and Step those that each store repeats. If Step is
	// nil, Say gets them, too.
	Say, Step func(format string, args ...any)

	// onePart is set by Apply: only one store of the plan is given.
	onePart bool

	// damageMet is the error with which an earlier attempt has met damaged files. planAll sets it,
	// so that the next attempt reads all files.
	damageMet error
	// reports is set for the command plan, which reaches no store. It has all reports and answers.
	reports *plan.Input
	// reportFiles is set by Mend. It has the other stores that were given as report files. These
	// answer no questions.
	reportFiles *plan.Input
}

// ClusterResult is the result of Cluster.
type ClusterResult struct {
	PlanID           string          `json:"plan_id"`
	State            string          `json:"state"` // done, unchanged, dry-run, refused, unfinished
	Plan             *plan.Plan      `json:"plan"`
	Stores           []*agent.Result `json:"stores"` // without those that stay as they are
	examine.Coverage                 // of the last examination
	Loss             *Loss           `json:"loss,omitempty"` // by the rewind; nil after a resume
	// Losses is the statement of the plan, with the rows that the guard has found since.
	Losses *plan.Losses `json:"losses,omitempty"`
	Dirs   []string     `json:"-"` // of all stores
	// Unread: damage in the SSTs was not looked for.
	Unread bool `json:"tables_not_read,omitempty"`
	// DoneBefore: an earlier run of the same command has done everything.
	DoneBefore    bool    `json:"done_before,omitempty"`
	Seconds       float64 `json:"seconds"`
	*agent.Totals         // of a rewind of one store
	// The caller sets the rest when it has finished with PD's directories: those whose damaged
	// LevelDBs it has set aside, the problems that are left, and the input of the next steps.
	PDCleaned  []string       `json:"pd_cleaned,omitempty"`
	PDProblems []problem.JSON `json:"pd_problems,omitempty"`
	Restart    restart.Input  `json:"-"`

	dirsInPlanOrder []string // Dirs, in the order of the plan
}

// Spell replaces the next steps of the problems, except in the plan: its hash covers them.
func (r *ClusterResult) Spell(spell advice.Speller) {
	problem.Spell(spell, r.PDProblems)
	for _, s := range r.Stores {
		s.Spell(spell)
	}
	if r.Loss != nil {
		problem.Spell(spell, r.Loss.Listed)
	}
	if r.Totals != nil {
		problem.Spell(spell, r.Totals.Problems)
	}
}

// finish completes d.result at the end of a run. A state that the result already has stays. If
// state is "" as well, commit.Halted chooses "unfinished" or "refused", by whether writing has
// begun.
func (d *driver) finish(state string) {
	r := d.result
	r.State = cmp.Or(r.State, state, commit.Halted(d.hasBegun()))
	r.Seconds, r.Dirs = time.Since(d.began).Seconds(), d.dirs()
	// If a continued plan has no summary of PD, the result shows that of this run. It goes into a
	// copy, because the stored plan must keep its hash.
	if d.mode.planIsFixed && d.plan.PD == nil { // always so in a plan of format 1
		shown := *d.plan
		shown.PD, r.Plan = plan.JoinPDSummaries(d.options.PD), &shown
	}
	for _, m := range d.members {
		r.dirsInPlanOrder = append(r.dirsInPlanOrder, m.Result.Dir)
		// The result leaves out an idle store, unless the command writes only this store, or the
		// run is refused and the store has problems.
		refusedWithProblems := state == commit.StateRefused && len(m.Result.Problems) > 0
		idle := d.plan.Store(m.Result.StoreID).Idle()
		writesOneStore := d.mode.onePart || d.mode.isMend
		if !idle || writesOneStore || refusedWithProblems {
			m.Result.State = cmp.Or(m.Result.State, commit.Halted(m.Begun))
			r.Stores = append(r.Stores, m.Result)
		}
	}
	if r.Plan != nil {
		r.Losses = r.Plan.Loss()
	}
	if r.Plan != nil && r.Plan.ToTS != 0 && len(d.stores) == 1 {
		r.Totals = d.totals()
	}
}

// totals returns the numbers of the rewind of a single store, with the problems of the plan, the
// store and the loss in one list. For compatibility, reset of one store prints these at the top
// level of its JSON.
func (d *driver) totals() *agent.Totals {
	r := d.result
	rewind := &agent.Rewind{ToTS: r.Plan.ToTS, ToTime: r.Plan.ToTime,
		Unapplied: []agent.RegionLine{}}
	problems := r.Plan.Problems
	for _, m := range d.members {
		if m.Result.Rewind != nil {
			copied := *m.Result.Rewind
			rewind = &copied
		}
		rewind.RepairID, rewind.PlanID = m.Result.RepairID, m.Result.RepairID
		rewind.Backup = m.Result.Backup
		problems = append(slices.Clone(problems), m.Result.Problems...)
	}
	if r.Loss != nil {
		problems = append(slices.Clone(problems), r.Loss.Listed...)
		rewind.Limits = r.Loss.Limits
	}
	rewind.Problems = []problem.JSON{}
	for _, p := range problems { // a store reports some problems twice
		if !slices.ContainsFunc(rewind.Problems, func(q problem.JSON) bool {
			return q.Name == p.Name && q.Where == p.Where && q.What == p.What
		}) {
			rewind.Problems = append(rewind.Problems, p)
		}
	}
	rewind.State, rewind.Seconds = r.State, r.Seconds
	return (*agent.Totals)(rewind)
}

// hasBegun tells whether this run, or the one that it continues, has begun to change a store.
func (d *driver) hasBegun() bool {
	return slices.ContainsFunc(d.members, func(m *Member) bool { return m.Begun })
}

// undoCommand returns the command that takes the repair back.
// %D formats data directories.
func (d *driver) undoCommand() advice.Text {
	var pds []string
	for _, p := range d.options.PDDirs {
		pds = append(pds, p.Dir())
	}
	return advice.Say("`undo %D`", undoDirs(d.dirs(), pds))
}

// UndoDirs returns the arguments of undo for a finished repair.
func (r *ClusterResult) UndoDirs() []string {
	var pds []string
	for _, s := range r.Stores {
		pds = s.PDDirs // each store records the list of the entire repair
	}
	return undoDirs(r.dirsInPlanOrder, pds)
}

// undoDirs returns the directories to name in an undo. If all are on this machine, it leaves out
// those of PD, because the stores have recorded them.
func undoDirs(stores, pds []string) []string {
	all := slices.Concat(stores, pds)
	if slices.ContainsFunc(all, func(dir string) bool { return remote.Parse(dir).Remote() }) {
		return all
	}
	return stores
}

// explainStop wraps the error of a run that has left stores fenced. It adds how to finish the
// repair, or to undo it. Other errors pass unchanged.
func (d *driver) explainStop(ctx context.Context, err error) error {
	if err == nil || d.options.DryRun {
		return err
	}
	begun, undo := d.hasBegun(), d.undoCommand()
	interrupted := errors.Is(err, context.Canceled) && !remote.Unreachable(err)
	if interrupted {
		// A store may have written its fence without answering, so ask again.
		begun = d.isAnyFenced(context.WithoutCancel(ctx), begun)
	}
	switch {
	case !begun || errors.Is(err, base.ErrPlanMismatch):
		return err
	case interrupted:
		return &base.Error{Class: base.ErrInterrupted, Op: d.options.Command +
			" was interrupted; the stores that it began to change are fenced, no data is lost",
			Err: err, Advice: advice.Say("run the same command again to finish, or: %s", undo)}
	}
	// A single store has explained its own state, and some errors have the undo command already.
	// But an unreachable host cannot give advice.
	advisesUndo := errors.Is(err, base.ErrPartial) && base.Next(err) == undo.String()
	explained := len(d.members) == 1 || advisesUndo
	if explained && !remote.Unreachable(err) {
		return err
	}
	return &base.Error{Class: base.ErrPartial, Op: d.options.Command,
		Reason: "the stores that are done are still fenced", Err: err,
		Advice: advice.Say("remove the cause and run the same command again, or: %s", undo)}
}

// isAnyFenced asks the stores for their fences. ifUnknown is the answer of a store that fails.
func (d *driver) isAnyFenced(ctx context.Context, ifUnknown bool) bool {
	fenced := make([]bool, len(d.stores))
	// The callback returns no error.
	_ = ask.Each(ctx, d.stores, ask.InTurn,
		func(ctx context.Context, i int, s *clusterStore) error {
			hasFence, err := agent.Fenced.Of(ctx, s, ask.None{})
			assumed := err != nil && ifUnknown
			fenced[i] = hasFence || assumed
			return nil
		})
	return slices.Contains(fenced, true)
}
