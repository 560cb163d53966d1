// Package resume brings a repaired cluster back to service. It carries out the steps of package
// internal/plan/restart on a running PD, and waits where they need time.
//
// member.go brings back a PD that has lost its majority.
package resume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// Options say what was repaired, and how to reach PD.
type Options struct {
	URL, CACert, Cert, Key string // of PD; the last three are files
	// Way is how a deployment reaches PD. URL and the three files replace its fields.
	Way pdclient.Options
	// The repair is read from the plan file Plan, or else from the undo files in the data
	// directories Dirs. Results show which stores have applied Plan.
	Plan    string
	Dirs    []string
	Results []string // result files of apply, or data directories
	// ResultDirs are the stores among Results.
	ResultDirs []string
	// Cluster is the state of the repair. The caller has refused a mixed one.
	Cluster undo.State
	// AfterRepair is the next action for that state, in case that it does not await resume.
	AfterRepair hint.Message
	// Location says whether Dirs, and the PD of a Launcher, are where they last ran.
	Location relocation.Status
	// Reach connects to the hosts of Dirs.
	Reach func(dirs []string) (steps.Dirs, error)
	// ReadResults reads one of Results; nil: undo.ReadResults.
	ReadResults func(path string, p *plan.Plan) ([]*agent.Result, error)
	State       string // path of the state file; empty: a file in Cache
	Cache       string // the user's cache; empty: none
	Deployment  string // names the cluster of tiup or Kubernetes; empty: none
	Release     string // of the TiKV that starts; empty: the same as before
	DryRun      bool

	Now func() time.Time
	// Sleep waits, and returns an error when the run must end.
	Sleep   func(context.Context, time.Duration) error
	Say     func(format string, args ...any)
	Preview func([]restart.Step)
	// Gate refuses a start that check would reject; it may be nil.
	Gate    *Gate
	Confirm func() (bool, error)
	// Launcher starts the servers through tiup or Kubernetes. It is nil if the operator starts
	// them.
	Launcher *Launcher
	// SaveRows writes a deleted-rows file while TiKV runs on dirs.
	SaveRows func(ctx context.Context, dirs []string, o saverows.Options) (*saverows.Result, error)
	// FreeLinks is saverows.Free for these directories.
	FreeLinks func(ctx context.Context, dirs []string) (bytes int64, _ error)
	// Tools says how a deployment runs br and curl; nil without one.
	Tools func() restart.Tools
	// AdaptCurl rewrites commands in place, so that they reach the PD of a deployment; it may be
	// nil.
	AdaptCurl func(commands []string)
}

// State of a Result.
const (
	StateDryRun = "dry-run"
	StateDone   = "done"
	StateBefore = "done-before"
	// StateReleased: the run has only let held servers start.
	StateReleased = "released"
)

// Result tells what was done, and what is left for people.
type Result struct {
	State     string `json:"state"`
	URL       string `json:"pd_url"`
	ClusterID uint64 `json:"cluster_id"`
	// File has the steps that are done, and the old values of PD's settings.
	File  string         `json:"state_file"`
	Steps []restart.Step `json:"steps"`
	Left  []restart.Step `json:"left"`
	// LossSummary is that of the repair.
	LossSummary *loss.Summary `json:"loss_summary,omitempty"`
	// NoSQL: the deployment has a TiDB, and none runs.
	NoSQL bool `json:"sql_unavailable,omitempty"`
	// Changed are the settings of PD that differ from the old ones when a run ends.
	Changed restart.Changed `json:"changed,omitzero"`
}

// run is the state of one call of Run.
type run struct {
	Options
	fs fsys.FS
	// pd is the client for Options.URL. If launch revives PD from one member, it replaces the
	// client with one for that member.
	pd *pdclient.Client
	// saved is the content of the state file: the steps, and how many are done. loadState finds
	// that of an earlier run; nil if there is none. prepare makes a new one for a new repair.
	saved *savedState
	stateFiles
	// planned is the repair of Options.Plan; zero without one. outlineOfPlan can be large, so the
	// run keeps it only until it has its steps.
	planned       Repair
	outlineOfPlan *plan.Plan
	// appliedDirs are the directories of this machine that the results of apply name.
	appliedDirs []string
	// res is the result. Run creates it when PD has answered.
	res *Result
	// pdStores are the stores that PD knew at the beginning of the run.
	pdStores []pdstate.Store
	// dirs are those of Options.Dirs, once readRepair has connected to them.
	dirs steps.Dirs
	// begun means that this run, or an earlier one, may have changed PD. An error then says how to
	// restore the settings. prepare and doSteps set it.
	begun bool
	// sent counts the steps whose requests may have reached PD. doSteps sets it. It is one more
	// than saved.Done while a step waits for its effect.
	sent int
	// staysStrict is set by awaitAllTombstones if a lost store is no tombstone yet. PD must then
	// keep strictly-match-label on, which refuses that store.
	staysStrict bool
	// confirmed is set by launch when the operator has said yes before the start of PD. The run
	// does not ask again.
	confirmed bool
	// clearStart sets clearance, and the directories that it is for.
	clearance   *Clearance
	clearedDirs []string
	// hasFreedLinks is set by freeLinks.
	hasFreedLinks bool
	// onlyPD stands in for a plan if PD needs a revival, and the stores needed no repair. launch
	// sets it.
	onlyPD *plan.Plan
	// awaitsIsolatedPD is set when isolateGivenPD has asked the operator to start PD.
	awaitsIsolatedPD bool
	// isolatesStoppedPD is set if this run isolates PD before its start. tasksBeforeStart are then
	// those of the stopped PD.
	isolatesStoppedPD bool
	tasksBeforeStart  []pdstate.ReplicationTask
	// unmetWaits has a step for people for each wait that ended without success. These steps go
	// into Result.Left.
	unmetWaits []restart.Step
}

func (o *Options) newClient(fs fsys.FS, url string) (*pdclient.Client, error) {
	options := o.Way
	options.URL, options.CACert, options.Cert, options.Key = url, o.CACert, o.Cert, o.Key
	return pdclient.New(fs, options)
}

// Run brings the cluster back to service. It starts PD if it has a Launcher, and waits for PD's
// leader. It then computes the steps from the repair and from PD's settings, shows them, asks the
// operator, and carries them out. Typical steps stop PD's schedulers, remove the lost stores, start
// TiKV, and restore the settings.
//
// Run saves its progress in a state file after each step. If it is interrupted, the same call
// continues from there.
func Run(ctx context.Context, fs fsys.FS, o Options) (*Result, error) {
	pd, err := o.newClient(fs, o.URL)
	if err != nil {
		return nil, err
	}
	if o.ReadResults == nil {
		o.ReadResults = func(path string, p *plan.Plan) ([]*agent.Result, error) {
			return undo.ReadResults(fs, path, p)
		}
	}
	r := &run{Options: o, fs: fs, pd: pd}
	if r.Plan != "" {
		if r.outlineOfPlan, err = agent.ReadOutline(fs, r.Plan); err != nil {
			return nil, err
		}
		r.planned = repairOf(r.outlineOfPlan)
	}
	if err := r.readStates(); err != nil {
		return nil, err
	}
	if dryRunResult, err := r.launch(ctx); dryRunResult != nil || err != nil {
		return dryRunResult, err
	}
	// The wait for a PD that is still stopped tells the operator to start it.
	if o.Launcher == nil && !r.Location.HasMoved() &&
		r.Location.Names(relocation.Dir.IsStoppedMember) != nil {
		if err := r.clearStart(ctx); err != nil {
			return nil, err
		}
	}
	if err := r.awaitPDLeader(ctx); err != nil {
		return nil, err
	}
	live, err := r.pd.State(ctx)
	if err != nil {
		return nil, err
	}
	r.pdStores = live.Stores
	r.loadState(live.ClusterID)
	r.res = &Result{URL: r.pd.URL(), ClusterID: live.ClusterID, Left: []restart.Step{}}
	res, err := r.confirmAndDoSteps(ctx, live)
	r.res.File = r.State // the cache may have been unwritable
	if !r.hasWritten {
		r.res.File = r.foundIn
	}
	if err != nil && r.begun && !errors.Is(err, ErrServing) {
		err = r.addRestoreAdvice(ctx, err)
	}
	return res, err
}

// confirmAndDoSteps shows the steps that are left, asks, and does them.
func (r *run) confirmAndDoSteps(ctx context.Context, live *pdstate.ClusterState) (*Result, error) {
	if err := r.prepare(ctx, live); err != nil {
		return nil, err
	}
	r.outlineOfPlan = nil
	r.upgradeSteps(live)
	r.addStartOfTiDB()
	r.updateRowSteps()
	if r.clearance != nil && r.saved.Finished == "" { // a continued run may have accepted more
		r.saved.Loss = r.saved.Loss.Accept(r.clearance.Accepted...)
	}
	r.res.Steps, r.res.Left = r.saved.Steps, r.saved.stepsForPeople()
	r.res.LossSummary = r.saved.Loss
	if r.saved.Finished != "" {
		r.res.State = StateBefore
		if live.ClusterID == r.saved.ClusterID {
			r.res.Left = dropClosedSteps(r.res.Left, live)
		}
		return r.res, nil
	}
	r.warnOfUnchecked()
	if !r.confirmed {
		if err := r.preview(ctx, r.saved.Steps[r.saved.Done:]); err != nil {
			return nil, err
		}
	}
	if r.DryRun {
		r.res.State = StateDryRun
		return r.res, nil
	}
	if err := r.confirmAndStartPD(ctx); err != nil {
		return nil, err
	}
	r.res.State = StateDone
	if err := r.doSteps(ctx); err != nil {
		return r.res, err
	}
	r.res.Changed = r.findChangedSettings(ctx)
	progress.Unwind(r.fs) // all is done: a late interrupt must not cost the closing steps
	r.res.Steps, r.res.Left = r.saved.Steps, slices.Concat(r.unmetWaits, r.saved.stepsForPeople())
	return r.res, nil
}

// prepare sets r.saved. It keeps the state of an earlier run for the same plan, or else computes
// the steps from the plan and the live PD. It refuses if there is no repair, if PD is of another
// cluster or remembers newer regions, or if TiKV has started too early.
func (r *run) prepare(ctx context.Context, live *pdstate.ClusterState) error {
	// in has the facts from which the steps are computed. outline is the plan of the repair without
	// its long lists; nil if no repair was found.
	in, outline, err := r.readRepair(ctx)
	unfinished := r.saved != nil && r.saved.Finished == ""
	canContinue := unfinished && !r.lacksIsolation(r.saved)
	// An unfinished run may have started TiKV, which locks the stores. Its saved steps are enough,
	// unless another repair has come since.
	lockedByOurTiKV := canContinue && errors.Is(err, errs.ErrInUse) && r.findContinued() != nil
	if err != nil && !lockedByOurTiKV {
		return r.explainUnreadStores(ctx, err, live)
	}
	if r.Launcher != nil {
		// The Launcher must not start a store that the repair has given up.
		if err := r.refuseLost(in); err != nil {
			return err
		}
	}
	if outline != nil && outline.ClusterID != live.ClusterID {
		return r.otherClusterError(live.ClusterID, "the plan", outline.ClusterID)
	}
	// Refuse if the plan file, or the unfinished run, belongs to a repair that is undone.
	if c := r.Cluster; c.Phase == undo.Undone && r.onlyPD == nil {
		planUndone := r.Plan != "" && outline != nil && outline.PlanID == c.RepairID
		runUndone := unfinished && r.saved.PlanID == c.RepairID
		if planUndone || runUndone {
			return r.refuseNoRepair(ctx)
		}
	}
	if unfinished {
		r.upgradeClusterID(ctx, outline, live.ClusterID)
		if err := r.checkStateCluster(in, live.ClusterID); err != nil {
			return err
		}
		if err := r.checkPDOfContinued(live); err != nil {
			return err
		}
		r.begun = true
	}
	if canContinue && (outline == nil || outline.PlanID == r.saved.PlanID) {
		r.Say("continuing from %s", r.foundIn)
		if r.saved.Done < indexOfStart(r.saved.Steps) {
			if err := r.checkTiKVStopped(ctx, r.saved.Steps); err != nil {
				return err
			}
		}
		return r.clearStart(ctx)
	}
	in.Live = live
	if err := r.checkPDOfMoved(ctx, &in); err != nil {
		return err
	}
	if outline == nil && in.Location.HasMoved() && len(in.Stores) > 0 {
		if id := in.Stores[0].ClusterID; id != live.ClusterID {
			return r.otherClusterError(live.ClusterID, in.Stores[0].Dir, id)
		}
		r.onlyPD = r.newEmptyPlan(in)
		in, outline = r.withOnlyPD(in)
	}
	if outline == nil {
		return r.refuseNoRepair(ctx)
	}
	if r.saved != nil && r.saved.Finished != "" && r.saved.PlanID == outline.PlanID &&
		!r.lacksIsolation(r.saved) {
		return nil // an earlier run has done all steps
	}
	return r.computeSteps(ctx, in, outline, live)
}

// computeSteps sets r.saved to the new steps for the plan p. It refuses if TiKV has started too
// early, or if PD remembers newer regions.
func (r *run) computeSteps(ctx context.Context, in restart.Input, p *plan.Plan,
	live *pdstate.ClusterState) error {
	// The steps must restore PD's own settings at the end, and not those with which an earlier run
	// has halted the scheduling.
	original, toRevert := live, []restart.Step(nil)
	var replacedLimits []pdstate.Limit
	in.LeftStrict = restart.LeftStrict(live)
	if r.saved != nil && r.saved.Finished == "" { // the run for an earlier repair is unfinished
		original, toRevert = r.saved.oldSettings(), r.saved.stepsToRevertLater()
		replacedLimits = r.saved.ReplacedLimits
	} else if restart.Halted(live) { // by a run whose file is lost
		original, replacedLimits = r.findOriginalLimits(live, in.PD, p.PD)
	}
	live.Limits, live.AddPeer, live.DefaultAddPeer = original.Limits, original.AddPeer,
		original.DefaultAddPeer
	in.URL, in.Release = r.pd.URL(), r.Release
	pdRegions, newerInPD, err := r.countPDRegions(ctx, p)
	if err != nil {
		return err
	}
	in.NoRegions = pdRegions == 0
	r.restoreEarlierStates(live, p.PD)
	list := r.steps(in)
	if err := r.checkTiKVStopped(ctx, list); err != nil {
		return err
	}
	if newerInPD > 0 {
		return &errs.Error{Class: errs.ErrProblems, Op: "resume", Path: r.pd.URL(),
			Reason: fmt.Sprintf("PD remembers newer states of %s of %d, and would reject the "+
				"repaired ones", humanize.Plural(newerInPD, "region", "regions"), pdRegions),
			Advice: hint.Say("stop all PD members, run on each: `clean PD-DIR`. Then start PD, " +
				"and run the same command again")}
	}
	if err := r.clearStart(ctx); err != nil {
		return err
	}
	r.saved = &savedState{Format: stateFormat, PlanID: p.PlanID, ClusterID: p.ClusterID,
		Deployment: r.Deployment, Flags: r.flagsForPD(), Dirs: r.owner().dirs, PausesTasks: true,
		Limits: live.Limits, AddPeer: live.AddPeer, DefaultAddPeer: live.DefaultAddPeer,
		MaxReplicas: live.MaxReplicas, Regions: in.Regions, Steps: list, Earlier: toRevert,
		Loss: r.summarizeLoss(in), ReplacedLimits: replacedLimits}
	if in.Location.HasMoved() {
		r.saved.OldStores = in.Location.OldStores()
	}
	if r.isolatesStoppedPD && len(live.MemberIDs) == 1 {
		r.saved.IsolatedMember = live.MemberIDs[0]
	}
	r.saved.TiFlash = pdstate.TiFlashIDs(live.Stores)
	return nil
}

// explainUnreadStores handles the error of reading the stores beside a PD that has a leader. If
// TiKV has locked them, and no repair waits, the cluster needs no resume. The result is nil if
// r.saved shows that this resume was done before.
func (r *run) explainUnreadStores(ctx context.Context, err error,
	live *pdstate.ClusterState) error {
	if !errors.Is(err, errs.ErrInUse) || errors.Is(err, errs.ErrOtherRun) || live.New {
		return r.explainDamage(ctx, err)
	}
	switch last := r.saved; {
	case r.lacksIsolation(last):
		return r.refuseRunningCopy()
	case last != nil && last.Finished != "" && last.PlanID == r.Cluster.RepairID:
		return nil
	case r.Cluster.AwaitsResume():
		return err
	}
	return &errs.Error{Class: errs.ErrInUse, Op: "resume", Err: ErrServing,
		Reason: "nothing is left to resume: PD and TiKV are running, and no repair is pending",
		Advice: hint.Say("for the steps that are still open: `status %D`", r.Dirs)}
}

// refuseNoRepair returns the error for stores on which no repair waits for resume.
func (r *run) refuseNoRepair(ctx context.Context) error {
	if err := r.clearStart(ctx); err != nil {
		return err
	}
	c, reason := r.Cluster, "these stores were not repaired since TiKV last ran"
	next := hint.Say("start TiKV as usual. To resume after a repair, pass the plan with " +
		"`--plan`, or the data directories of the repaired stores")
	if r.Launcher != nil {
		next = hint.Words("start the cluster as usual. If resume was interrupted, start PD, " +
			"and run the same command again")
	}
	if r.clearance != nil && !r.clearance.AllowsPlainStart {
		next = hint.Say("before you start a server: `check %D`",
			NewStart(r.Dirs, r.Location).Dirs)
	}
	if doubt := r.Location.Doubt; doubt.Exists() {
		next = hint.Say("%s. If it is one, start no server, and follow %s; otherwise, %s",
			doubt.String(), relocation.Runbook, next)
	}
	if c.LossSummary.ForbidsTiDB() {
		next = hint.Words("start only PD and TiKV. TiDB must never start on this cluster")
	}
	switch c.Phase {
	case undo.Undone:
		reason, next = c.String(), r.AfterRepair
	case undo.InService:
		reason, next = c.String()+": "+reason, hint.Say("%s; after that: %s", next,
			r.AfterRepair)
	}
	return noRepairError{&errs.Error{Class: errs.ErrUsage, Op: "resume", Reason: reason,
		Advice: next}}
}

type noRepairError struct{ error }

func (e noRepairError) Unwrap() error { return e.error }

// FoundNoRepair tells whether Run has refused because no repair waits for it.
func FoundNoRepair(err error) bool { return errors.As(err, new(noRepairError)) }

// readRepair reads the repair that was done, from the plan file or from the data directories. The
// outline of the plan is nil if it finds no repair.
func (r *run) readRepair(ctx context.Context) (restart.Input, *plan.Plan, error) {
	var in restart.Input
	var p *plan.Plan
	var err error
	switch {
	case r.Plan != "":
		p = r.outlineOfPlan
		in = plan.RestartOf(p)
		in.Loss = loss.Merge(summarize.Plan(p), r.Cluster.LossSummary.Permanent())
		if r.Cluster.RepairID == p.PlanID { // the stores also know what apply has accepted
			in.Loss = cmp.Or(r.Cluster.LossSummary, in.Loss)
		}
		err = r.checkApplied(p)
	case len(r.Dirs) > 0:
		if r.dirs, err = r.Reach(r.Dirs); err != nil {
			return in, nil, err
		}
		r.dirs.Location, r.dirs.Loss = r.Location, r.Cluster.LossSummary
		in, p, err = r.dirs.Read(ctx)
		in.Launches = r.Launcher != nil
		if r.onlyPD != nil {
			in, p = r.withOnlyPD(in)
		}
		if p != nil && in.PD == nil {
			in.PD, in.PDUnseen = p.PD, p.PD == nil
		}
	case r.saved == nil || r.saved.Finished != "":
		err = &errs.Error{Class: errs.ErrUsage, Op: "usage",
			Reason: "missing argument: the data directories of the repaired stores, or --plan PLAN"}
	}
	return in, p, err
}
