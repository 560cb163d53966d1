package main

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

func (a *app) recoverCmd() *cobra.Command { return a.newRepairCmd("recover", new(planOptions)) }

// resetCmd returns reset, which is short for recover --quick --to-ts. Its help has only the flags
// of a plain rewind.
func (a *app) resetCmd() *cobra.Command {
	o := new(planOptions)
	cmd := a.newRepairCmd("reset", o)
	checkFlags := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if o.toTS == "" {
			return datadir.MissingTime("to-ts")
		}
		o.quick = true
		return checkFlags(cmd, args)
	}
	cmd.Flag("to-ts").Usage = "delete all commits after time `T`, or: consistent"
	for _, name := range []string{"quick", "failed-stores", "tiflash-stores", "alloc-id", "winner",
		"tombstone", "raft-lost", "store-id", "cluster-id", "output", "look-in"} {
		cmd.Flag(name).Hidden = true
	}
	return cmd
}

// asRecover spells a command line of reset out.
func asRecover(cmd *cobra.Command, args []string) []string {
	i := slices.Index(args, "reset")
	if cmd.Name() != "reset" || i < 0 {
		return args
	}
	return slices.Concat(args[:i], []string{"recover", "--quick"}, args[i+1:])
}

func (a *app) newRepairCmd(name string, o *planOptions) *cobra.Command {
	cmd := term.Command(name, func(cmd *cobra.Command, args []string) error {
		return a.repairCluster(cmd, args, o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if o.out != "" && !o.dryRun {
			return term.Usagef("-o keeps a plan for later: add --dry-run")
		}
		return a.checkRepairFlags(cmd, o)
	}
	f := cmd.Flags()
	o.add(f)
	f.BoolVar(&o.quick, "quick", false, term.QuickHelp)
	o.addDeletedRows(f)
	f.BoolVar(&o.raftLost, "raft-lost", false,
		"declare missing raft directories permanently lost")
	f.Uint64Var(&o.storeID, "store-id", 0, "`id` of a store whose identity is lost")
	f.Uint64Var(&o.clusterID, "cluster-id", 0, "`id` of its cluster")
	cmd.MarkFlagsRequiredTogether("store-id", "cluster-id")
	f.StringVarP(&o.out, "output", "o", "", "with --dry-run: write the plan to this `file`")
	a.LookInFlag(f)
	o.addAsk(f)
	a.StoreFlags(f)
	return cmd
}

func (o *planOptions) addDeletedRows(f *pflag.FlagSet) {
	f.StringVar(&o.deletedRows, "deleted-rows", "",
		"`file` for the rows that a rewind deletes, or: none")
}

// rowsFileOptions reads --deleted-rows.
func (a *app) rowsFileOptions(o *planOptions) (r deletedrows.Options, err error) {
	r = deletedrows.Options{FS: a.FS, File: o.deletedRows, Dirs: a.OutputDirs}
	switch {
	case o.out != "" && r.IsDemanded():
		return r, term.Usagef("apply writes no file: omit -o, or run deleted-rows after apply")
	case o.out != "":
		return deletedrows.Options{File: r.File}, nil
	case r.File == "-":
		return r, term.Usagef("--deleted-rows cannot write to standard output: specify a file")
	case r.IsDemanded():
		r.File, err = fsys.Abs(r.File)
	}
	return r, err
}

// clusterRun is a run of recover or reset that is ready for the driver.
type clusterRun struct {
	stores  []term.Store
	options repair.ClusterOptions
	// last is the state of the last repair. If a store refuses because that one is unfinished,
	// addAdvice adds the next step for the entire cluster to the error.
	last      undo.State
	addAdvice func(error) error
}

// prepareRun reaches the stores, and turns the flags into the options of the driver.
func (a *app) prepareRun(cmd *cobra.Command, dirs []string, o *planOptions) (*clusterRun, error) {
	ctx, command := cmd.Context(), cmd.Name()
	// Several stores are fine, unless a flag such as --raft-dir would name one path for two.
	if err := a.OneStore(dirs); err != nil {
		return nil, err
	}
	deletedRows, err := a.rowsFileOptions(o)
	if err != nil {
		return nil, err
	}
	r := new(clusterRun)
	if r.stores, err = a.reachOnce(dirs); err != nil {
		return nil, err
	}
	o.pd = a.withoutRetired(ctx, o.pd)
	planner, pdReports, err := a.buildPlanOptions(command, o)
	if err != nil {
		return nil, err
	}
	if err := a.nameStores(&planner, o, pdReports); err != nil {
		return nil, err
	}
	if r.last, r.addAdvice, err = a.checkBeforeRepair(ctx, command, r.stores, o.pd...); err != nil {
		return nil, err
	}
	r.options = repair.ClusterOptions{Command: command, Plan: planner, PD: pdReports,
		DryRun: o.dryRun, Quick: o.quick, Now: a.Now(), Threads: a.Threads, Memory: int64(a.Memory),
		Version: a.Version, Say: a.Say, Step: a.sayStep, RaftLost: o.raftLost,
		StoreID: o.storeID, ClusterID: o.clusterID, DeletedRows: deletedRows, Typed: o.inherited}
	return r, recommend.RefuseLostRepair(command, r.last.Coverage)
}

// repairCluster runs recover or reset, and prints its result.
func (a *app) repairCluster(cmd *cobra.Command, dirs []string, o *planOptions) error {
	run, replaced, err := a.prepareOnOriginalStores(cmd, dirs, o)
	if err != nil {
		return err
	}
	command, options, planner := cmd.Name(), run.options, run.options.Plan
	// A rewind writes many SSTs, and gains from spare threads. But each thread of Go has its own
	// caches of the heap, which a small --memory cannot afford.
	mayRewind := planner.ToTS != 0 || planner.Consistent
	if a.SpareThreads != nil && mayRewind && a.Memory > 128<<20 {
		a.SpareThreads()
	}
	options.Foresee = func(f repair.Forecast) {
		if line := render.Forecast(f); line != "" {
			a.Say("%s", line)
		}
	}
	// screen renders the preview and the result. With --verbose it may suggest another T, so it
	// gets the operator's command line with --to-ts replaced (WithT).
	screen := a.screen(command, planner.Forced)
	screen.Consistent = term.WithT(a.Args, term.Consistent)
	screen.History = hint.Say("`history %D`", dirs).With
	screen.Replaces, screen.IsStillInPlace = replaced, o.dryRun
	if !run.last.Coverage.RewindsTo(planner.ToTS) { // or some stores have this rewind already
		screen.WithT = func(value string) hint.Message {
			return term.WithT(asRecover(cmd, a.Args), value)
		}
	}
	// The driver calls Show with the preview. If it then refuses, its error names only the first
	// problem. shown keeps all problems, so that explainRefusal can name them.
	var shown []problem.Record
	options.Show = func(s *repair.Overview) {
		for _, name := range s.Plan.Forced { // an interrupted run may have accepted more
			screen.Accepted[name] = true
		}
		shown = render.Problems(s)
		a.addToPage(s)
		a.ShowDoc(screen.Cluster(s))
		screen.NotePreview(s)
	}
	res, err := a.runCluster(cmd.Context(), run.stores, o.pd, o.yes, options)
	err = a.explainRefusal(screen, shown, run.addAdvice(err))
	if replaced != "" && !o.dryRun && (res == nil || res.State == commit.StateRefused) {
		a.Warn("%s stays undone: the stores are not repaired now", replaced)
	}
	if err == nil && res != nil {
		err = a.finishPD(command, res, options.PD, dirs, o)
	}
	if err == nil && o.out != "" {
		err = a.keepPlan(res, o.out)
	}
	if res != nil { // a repair that was done before has shown no preview
		a.Page.SetLossSummary(res.LossSummary)
	}
	var beforeStart hint.Message
	if err == nil && res != nil {
		beforeStart, err = a.checkUnchanged(cmd.Context(), command, res, o.pd, dirs)
	}
	// --json prints the result after an error, too.
	return printOutcome(a, res, err, func(r *repair.ClusterResult) *term.Doc {
		if o.out != "" && r.State == commit.StateDryRun {
			return keptPlanDoc(o.out, dirs, o.pd)
		}
		d := screen.ClusterEnd(r, func() *term.Doc {
			return a.afterRepairDoc(r.Restart, r.LossSummary, slices.Concat(o.pd, dirs),
				dirs...)
		})
		if r.State == commit.StateUnchanged && !r.DoneBefore { // any other result has steps
			d = warnOfMove(a.findLocationOrWarn(slices.Concat(o.pd, dirs)), d)
		}
		if beforeStart != nil {
			render.Steps(d.Section("Next"), beforeStart)
			d.Result(term.Warning, "The stores need no repair, but the cluster would not serve.")
		}
		return d
	})
}

// withoutRetired leaves out the members of PD that resume has emptied, unless there is no other.
func (a *app) withoutRetired(ctx context.Context, members []string) []string {
	if len(members) < 2 || a.deployed != nil { // a deployment has chosen its members
		return members
	}
	place, _ := a.FindLocation(ctx, members) // the repair meets the same error
	others := place.Names(
		func(d relocation.Dir) bool { return !d.IsMember() || !d.Member.IsRetired })
	if len(others) == 0 {
		return members
	}
	return others
}

// checkUnchanged keeps "Nothing to do" from being the last word. It fails if check wants a repair.
// If the cluster would not serve for another reason, it sets res.StartObstacles, and returns the
// next step.
func (a *app) checkUnchanged(ctx context.Context, command string, res *repair.ClusterResult,
	pds, stores []string) (hint.Message, error) {
	if res.State != commit.StateUnchanged || res.DoneBefore {
		return nil, nil
	}
	dirs := slices.Concat(pds, stores)
	v, err := a.JudgeQuickly(ctx, dirs)
	if err != nil {
		return nil, err
	}
	if err := v.RefuseNothingToDo(command, res.Plan.FailedStores, res.Plan.Forced); err != nil {
		return nil, err
	}
	if len(pds) == 0 || !v.NeedsPreparation() {
		return nil, nil
	}
	next := v.CheckFirst(dirs)
	a.EndWith(next)
	res.StartObstacles = problem.Describe(v.Obstacles())
	return next.Text(), nil
}

// runCluster runs repair.Cluster on stores that may be on other hosts. The caller has already
// connected to the stores in dirs. runCluster connects to pdDirs, each a DIR or HOST:DIR of PD.
func (a *app) runCluster(ctx context.Context, dirs []term.Store, pdDirs []string, yes bool,
	o repair.ClusterOptions) (*repair.ClusterResult, error) {
	pdMembers, err := a.Reach(pdDirs)
	if err != nil {
		return nil, err
	}
	if !yes {
		o.Confirm = func(s *repair.Overview) (bool, error) {
			return a.Ask(a.screen(o.Command).Question(s), yes)
		}
	}
	// AtAll returns an rpc.Client for each directory. Typed are flags of this command line. The
	// undo files keep them, so that status can repeat them in its advice.
	o.PDDirs, o.Typed = a.AtAll(pdMembers), undo.Repeatable(slices.Concat(o.Typed, a.Typed()))
	a.Track(dirs) // the progress display sums up the work on these stores
	defer a.WarnOfMemory()
	return repair.Cluster(ctx, a.AtAll(dirs), o)
}
