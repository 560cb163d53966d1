package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/verify"
	"github.com/tikv-repair/tikv-repair/restart"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/history"
)

// TogetherOptions of Together.
type TogetherOptions struct {
	Command string // reset or recover
	Plan    plan.Options
	PD      []*plan.PDReport
	DryRun  bool
	Quick   bool // do not read the values at T; without T: do not read all tables
	Threads int
	Memory  int64 // see rewrite.Options; for all stores together
	Now     time.Time
	Version string
	// Show is called once, before anything is written.
	Show func(*Summary)
	// Confirm asks the operator, after Show. If it is nil, nobody is asked.
	Confirm func(*Summary) (bool, error)
	Say     func(format string, args ...any)
	// Step gets the lines that are said for each store; nil: Say gets them.
	Step  func(format string, args ...any)
	Watch func(step string, m *scan.Meter) (stop func())
}

// TogetherResult is the result of Together.
type TogetherResult struct {
	PlanID   string     `json:"plan_id"`
	State    string     `json:"state"` // done, unchanged, dry-run, refused, unfinished
	Plan     *plan.Plan `json:"plan"`
	Stores   []*Result  `json:"stores"`
	Compared int        `json:"regions_compared"` // whose replicas are equal
	Loss     *Loss      `json:"loss,omitempty"`   // by the rewind; nil after a resume
	// Unread: damage in the tables was not looked for.
	Unread bool `json:"tables_not_read,omitempty"`
	// DoneBefore: an earlier run of the same command has done everything.
	DoneBefore bool    `json:"done_before,omitempty"`
	Seconds    float64 `json:"seconds"`
	*Totals            // of a rewind of one store
	// The caller sets the rest when it has finished with PD's directories: those whose damaged
	// LevelDBs it has set aside, the problems that are left, and the input of the next steps.
	PDCleaned  []string       `json:"pd_cleaned,omitempty"`
	PDProblems []problem.JSON `json:"pd_problems,omitempty"`
	Restart    restart.Input  `json:"-"`
}

// Together repairs the stores of a cluster that are on one machine. It does what collect, plan,
// apply, verify and release do for stores on several machines. After a crash, the same call
// continues: every store that it has begun to change has the plan in its backup.
func Together(ctx context.Context, fs base.FS, dirs []string, so scan.Options,
	o TogetherOptions) (*TogetherResult, error) {
	if o.Say == nil {
		o.Say = func(string, ...any) {}
	}
	if o.Step == nil {
		o.Step = o.Say
	}
	if o.Watch == nil {
		o.Watch = func(string, *scan.Meter) func() { return func() {} }
	}
	began := time.Now()
	t := &together{fs: fs, dirs: dirs, so: so, o: o, res: &TogetherResult{Stores: []*Result{}}}
	defer t.close()
	ro := Options{Command: o.Command, Version: o.Version, DryRun: o.DryRun, Now: o.Now, Say: o.Step,
		Preview: t.show, Together: t.verified}
	if o.Confirm != nil {
		ro.Confirm = func() (bool, error) { return o.Confirm(t.summary) }
	}
	state, err := Run(ctx, ro, t.planAll)
	t.show()
	t.finish(state, time.Since(began))
	if err = t.stopped(err); t.res.Plan == nil {
		return nil, err
	}
	return t.res, err
}

type together struct {
	fs   base.FS
	dirs []string
	so   scan.Options
	o    TogetherOptions
	res  *TogetherResult

	plan    *plan.Plan
	reports *plan.Input // of which the plan was made
	summary *Summary    // nil until it is shown
	resumed bool        // the plan is that of an interrupted run
	stores  []*opened
	parts   []*planned     // all stores of the plan, also those that it does not change
	found   *limits.Limits // the limits of T before the rewind
	damaged error          // why a rewind will refuse its stores; the preview lacks their gaps
	heals   bool           // the rewind has met damage, and heals the stores
}

func (t *together) close() {
	for _, s := range t.stores {
		s.Close()
	}
	t.stores, t.parts = nil, nil
}

// planAll decides for all stores together, and plans the change of each. A rewind reads all SSTs
// only if it meets damage.
func (t *together) planAll(ctx context.Context, o *Options) ([]*Part, error) {
	asked := t.o.Plan
	parts, err := t.planOnce(ctx, o)
	if !t.strict() || !t.mayHeal() || !errors.Is(err, ErrDamageMet) && !base.Unreadable(err) {
		return parts, err
	}
	t.o.Say("a store is damaged: reading all files")
	t.close()
	t.o.Plan, t.heals, t.res.Plan, t.res.Unread, o.Refused = asked, true, nil, false, nil
	return t.planOnce(ctx, o)
}

func (t *together) planOnce(ctx context.Context, o *Options) ([]*Part, error) {
	done, err := t.findPlan(ctx)
	for err == nil && !done {
		t.res.PlanID, t.res.Plan = t.plan.PlanID, t.plan
		if bad := t.plan.Blocking(); len(bad) > 0 && !t.resumed {
			o.Refused = &base.Error{Class: base.ErrProblems, Op: t.o.Command,
				Reason: bad[0].Name + ": " + bad[0].What + "; nothing was written",
				Advice: bad[0].NextStep()}
			// A dry run of a rewind also shows what would be lost if the operator accepted it.
			if !t.o.DryRun || t.plan.ToTS == 0 || !t.plan.Final ||
				bad[0].Severity == problem.Fatal {
				return nil, nil
			}
		}
		o.Force = accepted(t.plan.Forced, t.o.Plan.Forced)
		err = t.planStores(ctx, o)
		if t.previews(err) {
			t.o.Say("reading again, past the damage")
			t.close()
			at := slices.IndexFunc(t.dirs, func(dir string) bool {
				return strings.Contains(err.Error(), dir+"/")
			})
			t.damaged = t.refusesDamage(t.dirs[max(at, 0)], err)
			if err = t.open(ctx); err == nil {
				err = t.decide(ctx)
			}
			continue
		}
		if err != nil {
			break
		}
		spare := t.replicasToSpare()
		if len(spare) == 0 && t.strict() && t.mayHeal() && slices.ContainsFunc(t.parts,
			func(a *planned) bool { return a.Change != nil && len(t.unreadableRows(a)) > 0 }) {
			return nil, ErrDamageMet // the raft logs may have the values
		}
		if len(spare) == 0 || t.resumed { // other stores have the interrupted plan already
			break
		}
		t.o.Say("planning again without %s: rows of them cannot be read, and other stores have "+
			"these rows", text.Plural(len(spare), "replica", "replicas"))
		t.o.Plan.Unreadable = append(t.o.Plan.Unreadable, spare...)
		t.close() // the log entries are applied to the opened stores
		if err = t.open(ctx); err == nil {
			err = t.decide(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	if t.plan.ToTS != 0 && !t.resumed && !done {
		if t.res.Loss, err = t.loss(); err != nil {
			return nil, err
		}
		o.Problems = t.res.Loss.Problems
		t.leaveUnchanged()
	}
	if t.damaged != nil {
		o.Refused = t.damaged
	}
	var parts []*Part
	for _, a := range t.parts {
		if t.resumed && a.Change != nil { // a disk may have got worse since the interruption
			a.Problems = append(a.Problems, t.unreadableRows(a)...)
		}
		parts = append(parts, &a.Part)
	}
	return parts, nil
}

// findPlan looks for the plan of an interrupted run, or makes a new one. It returns true if an
// earlier run has done everything.
func (t *together) findPlan(ctx context.Context) (done bool, err error) {
	if t.resumed, err = t.resume(ctx); err != nil {
		return false, err
	}
	if err := t.open(ctx); err != nil || t.resumed {
		return false, err
	}
	// A new plan for the same decisions of the operator would not be empty.
	if done, err = t.doneBefore(); err != nil || done {
		t.res.DoneBefore = done
		if done {
			t.res.PlanID, t.res.Plan = t.plan.PlanID, t.plan
		}
		return done, err
	}
	if t.findsT() {
		if err := t.findT(ctx); err != nil {
			return false, err
		}
	}
	return false, t.decide(ctx)
}

// planStores plans the changes of all stores. Each store is read once: its part of the rewind is
// kept until it is written.
func (t *together) planStores(ctx context.Context, o *Options) error {
	var parts []*Part
	for _, part := range t.plan.Stores {
		s := t.store(part.StoreID)
		a := newPlanned(s, t.plan, t.o.Threads, t.o.Memory/int64(len(t.dirs)))
		a.quick, a.alone, a.Result.PDDirs = t.o.Quick, len(t.dirs) == 1, t.metaDirs()
		t.parts, parts = append(t.parts, a), append(parts, &a.Part)
		done, err := a.resume(o)
		if err == nil && !done {
			err = a.edit(ctx, o)
		}
		if err != nil {
			return commit.Stopped(t.fs, a.dir(), t.o.Command, a.Tx != nil, err)
		}
	}
	o.follow(t.plan, t.o.Plan, t.o.PD)
	if err := guardRows(ctx, *o, parts); err != nil {
		return err
	}
	reading, _ := base.NewGroup(ctx)
	var found *limits.Limits
	if t.plan.ToTS != 0 && !t.resumed {
		reading.Go(func() (err error) {
			found, err = t.limits(ctx)
			return err
		})
	}
	err := cmp.Or(t.read(ctx, o), reading.Wait())
	t.found = found
	return err
}

// read reads the rows that the plan rewinds.
func (t *together) read(ctx context.Context, o *Options) error {
	for _, a := range t.parts {
		if a.Change == nil {
			continue
		}
		o.Say("store %d, %s", a.part.StoreID, a.dir())
		m := new(scan.Meter)
		stop := t.o.Watch(t.o.Command, m)
		err := a.read(ctx, o)
		if stop(); err != nil {
			return commit.Stopped(t.fs, a.dir(), t.o.Command, a.Tx != nil, err)
		}
		problem.Sort(a.Problems)
		a.Result.Problems = problem.Describe(a.Problems)
	}
	return nil
}

// limits returns the limits of T, for the preview.
func (t *together) limits(ctx context.Context) (*limits.Limits, error) {
	var pd *plan.PDReport
	if len(t.o.PD) > 0 {
		pd = t.o.PD[0]
	}
	var stores []*scan.Store
	for _, a := range t.parts {
		stores = append(stores, a.Store)
	}
	// The unapplied entries are applied already or never will be, so the raft logs add no limit.
	return history.Limits(ctx, stores, pd, history.Options{NoLogs: true, Until: t.plan.ToTS})
}

// leaveUnchanged takes the stores out of the plan that are at T already.
func (t *together) leaveUnchanged() {
	for _, a := range t.parts {
		if p := a.Result.preview; p != nil && p.Unchanged {
			a.Change, a.part.Rewind = nil, false
		}
	}
	t.plan.Seal()
}

// compare compares the replicas that a rewind keeps on several stores.
func (t *together) compare(ctx context.Context) error {
	// If one store has no fence, an earlier run has compared all. That store may have been started
	// since, so that only the other fences have to be removed.
	if !verify.Compares(t.plan) || slices.ContainsFunc(t.parts, func(a *planned) bool {
		return a.Result.DoneBefore && !a.Result.Fenced
	}) {
		return nil
	}
	t.o.Say("comparing the replicas")
	var proofs []*verify.Proof
	for _, a := range t.parts {
		m := new(scan.Meter)
		stop := t.o.Watch("verify", m)
		hashes, err := verify.Hashes(ctx, a.Store, t.plan, m)
		if stop(); err != nil {
			return err
		}
		proofs = append(proofs, &verify.Proof{StoreID: a.part.StoreID, Hashes: hashes})
	}
	differ, compared, _ := verify.Compare(t.plan, proofs)
	if t.res.Compared = compared; len(differ) == 0 {
		return nil
	}
	return &base.Error{Class: base.ErrPartial, Op: "verify",
		Reason: fmt.Sprintf("%s (%s); the stores are still fenced", differ[0],
			text.Plural(len(differ), "problem", "problems")), Advice: undoAll}
}

// finish completes the result of all stores.
func (t *together) finish(state string, took time.Duration) {
	r := t.res
	r.State, r.Seconds = cmp.Or(r.State, state, commit.Halted(t.begun())), took.Seconds()
	if t.resumed && t.plan.PD == nil { // always so in a plan of format 1
		shown := *t.plan // the stores keep the plan with its hash
		shown.PD, r.Plan = plan.JoinPDSummaries(t.o.PD), &shown
	}
	for _, a := range t.parts {
		if a.Change != nil || a.Tx != nil || state == commit.StateRefused &&
			len(a.Result.Problems) > 0 {
			a.Result.State = cmp.Or(a.Result.State, commit.Halted(a.Tx != nil))
			r.Stores = append(r.Stores, a.Result)
		}
	}
	if r.Plan == nil || r.Plan.ToTS == 0 || len(t.dirs) != 1 {
		return
	}
	w := &Rewind{ToTS: r.Plan.ToTS, ToTime: r.Plan.ToTime, Unapplied: []RegionLine{}}
	all := r.Plan.Problems
	for _, a := range t.parts {
		if a.Result.Rewind != nil {
			one := *a.Result.Rewind
			w = &one
		}
		w.RepairID, w.PlanID, w.Backup = a.Result.RepairID, a.Result.RepairID, a.Result.Backup
		all = append(slices.Clone(all), a.Result.Problems...)
	}
	if r.Loss != nil {
		all = append(slices.Clone(all), r.Loss.Listed...)
		w.Limits = r.Loss.Limits
	}
	w.Problems = []problem.JSON{}
	for _, p := range all { // a store reports some problems twice
		if !slices.ContainsFunc(w.Problems, func(q problem.JSON) bool {
			return q.Name == p.Name && q.Where == p.Where && q.What == p.What
		}) {
			w.Problems = append(w.Problems, p)
		}
	}
	w.State, w.Seconds = r.State, r.Seconds
	r.Totals = (*Totals)(w)
}

// begun tells whether this run, or the one that it continues, has begun to change a store.
func (t *together) begun() bool {
	return slices.ContainsFunc(t.parts, func(a *planned) bool { return a.Tx != nil })
}

var undoAll = advice.Say("`undo DIR` on each store")

// stopped adds the next step to an error that leaves stores fenced which this run has changed.
func (t *together) stopped(err error) error {
	if err == nil || t.o.DryRun {
		return err
	}
	if cause := progress.Refused(t.fs); cause != nil {
		err = cause // err can be a consequence of the interruption
	}
	begun := t.begun()
	interrupted := errors.Is(err, context.Canceled)
	if interrupted {
		progress.Unwind(t.fs)
		begun = slices.ContainsFunc(t.dirs, func(dir string) bool {
			f, ferr := engine.ReadFence(t.fs, dir)
			return ferr == nil && f != nil && f.Ours
		})
	}
	switch {
	case !begun || errors.Is(err, base.ErrPlanMismatch):
		return err
	case interrupted:
		return &base.Error{Class: base.ErrInterrupted, Op: t.o.Command +
			" was interrupted; the stores that it began to change are fenced, no data is lost",
			Err: err, Advice: advice.Say("run the same command again to finish, or: %s", undoAll)}
	case len(t.parts) == 1 || errors.Is(err, base.ErrPartial) && base.Next(err) == undoAll.String():
		return err
	}
	return &base.Error{Class: base.ErrPartial, Op: t.o.Command,
		Reason: "the stores that are done are still fenced", Err: err,
		Advice: advice.Say("remove the cause and run the same command again, or: %s", undoAll)}
}
