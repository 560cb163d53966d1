package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// apply and release are the last two commands of a repair with a plan file. The operator runs apply
// on each store. It writes that store's part of the plan, and saves its result with -o. If the plan
// changes several stores, apply leaves the fence, because the others may not be repaired yet.
// release then checks the results of all stores, and removes the fence, so that TiKV can start.

type applyOptions struct {
	writeFlags
	plan, out, until string
	pd               []string
	deletedRows      deletedrows.Options
}

func (a *app) applyCmd() *cobra.Command {
	var o applyOptions
	cmd := term.Command("apply", func(cmd *cobra.Command, args []string) error {
		switch several := len(args) != 1 || len(o.pd) > 0; {
		case o.until != "" && (several || o.out != ""):
			return term.Usagef("--until is for one store, without --pd and -o")
		case several:
			return a.applyAll(cmd.Context(), args, &o)
		}
		return a.apply(cmd.Context(), args[0], &o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if o.until != "" && o.until != "fence" {
			return term.Usagef("--until is fence, not %q", o.until)
		}
		a.checkBeforeStop = func() error { return a.checkApplyBeforeStop(cmd.Context(), &o) }
		return nil
	}
	cmd.Args = dirsOrPD(&o.pd)
	f := cmd.Flags()
	f.StringVar(&o.plan, "plan", "", "`file` that plan has written")
	f.StringVarP(&o.out, "output", "o", "", "write the result, for release, to this `file`")
	f.Var((*term.Places)(&o.pd), "pd",
		"data `directory` of the stopped PD; repeat for more members")
	f.StringVar(&o.until, "until", "", "stop after this `step`: fence")
	f.Var((*onlyNone)(&o.deletedRows.File), "deleted-rows", onlyNoneHelp)
	o.addCommon(a, f)
	a.LookInFlag(f)
	return cmd
}

// apply carries out the part of one store.
func (a *app) apply(ctx context.Context, dir string, o *applyOptions) error {
	p, forced, err := a.readGivenOutline(o)
	if err != nil {
		return err
	}
	stores, err := a.Reach([]string{dir})
	if err != nil {
		return err
	}
	if err := a.checkBeforeApply(ctx, stores, p); err != nil {
		return err
	}
	a.warnUnchecked(p, o.plan)
	screen := a.screenAfterPlan("apply", p.Forced, forced)
	// screen formats the output. shown keeps the problems of the preview, so that explainRefusal
	// can name all of them if the repair is refused.
	var shown []problem.Record
	options := repair.ClusterOptions{Given: p, Plan: plan.Options{Forced: forced}, DryRun: o.dryRun,
		Threads: a.Threads, Memory: int64(a.Memory), Now: a.Now(), Version: a.Version, Say: a.Say,
		OnlyFence: o.until != "", Typed: undo.Repeatable(a.Typed()), DeletedRows: o.deletedRows}
	options.Show = func(s *repair.Overview) {
		// Each of these describes the incomplete end of a file, which TiKV would drop, too.
		for _, tail := range s.DroppedTails {
			a.Say("note: %s", tail)
		}
		for _, r := range s.Stores {
			if !r.DoneBefore { // a part that an earlier run has applied needs no preview
				shown = r.Problems
				a.ShowDoc(screen.Apply(s.Plan, r))
			}
		}
	}
	if !o.yes {
		options.Confirm = func(*repair.Overview) (bool, error) {
			return a.Ask("Change this store?", o.yes)
		}
	}
	a.Track(stores) // for the progress display
	res, err := repair.Apply(ctx, a.At(stores[0]), options)
	if err == nil && o.out != "" && !o.dryRun {
		err = commit.WriteJSON(a.FS, o.out, res)
	}
	err = a.explainRefusal(screen, shown, err)
	addLossSummary(res, p, slices.Concat(p.Forced, forced))
	return printOutcome(a, res, err, func(r *agent.Result) *term.Doc {
		return screen.ApplyEnd(p, r, stores[0].Name, o.plan, o.out, o.deletedRows)
	})
}

// readGivenPlan is readGivenOutline for the entire plan.
func (a *app) readGivenPlan(o *applyOptions) (p *plan.Plan, forced []string, err error) {
	if p, forced, err = a.readGivenOutline(o); err == nil {
		p, err = p.WithPart(plan.AllStores)
	}
	return p, forced, err
}

// readGivenOutline returns the outline of the plan of apply, and the problem names in --force. It
// makes sure that the result can be written.
func (a *app) readGivenOutline(o *applyOptions) (p *plan.Plan, forced []string, err error) {
	if p, err = a.readPlanFile(o.plan); err != nil {
		return nil, nil, err
	}
	if o.out != "" {
		if err := collect.MayReplace(a.FS, o.out, collect.ResultFile); err != nil {
			return nil, nil, err
		}
	}
	force, err := parseForce(o.force)
	return p, slices.Collect(maps.Keys(force)), err
}

// readPlanFile reads the outline of --plan.
func (a *app) readPlanFile(path string) (*plan.Plan, error) {
	if path == "" {
		return nil, term.Usagef("missing flag: --plan FILE, the file that plan has written")
	}
	return agent.ReadOutlineWithRows(a.FS, path)
}

func (a *app) releaseCmd() *cobra.Command {
	var file string
	var yes bool
	cmd := term.Command("release", func(cmd *cobra.Command, args []string) error {
		return a.release(cmd.Context(), args, file, yes)
	})
	f := cmd.Flags()
	f.StringVar(&file, "plan", "", "`file` that plan has written")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask")
	a.StoreFlags(f)
	return cmd
}

// release deletes the fence of each data directory in paths. paths can also have the result files
// that apply -o has written for stores on other machines.
func (a *app) release(ctx context.Context, paths []string, planFile string, yes bool) error {
	p, err := a.readPlanFile(planFile)
	if err != nil {
		return err
	}
	stores, err := a.Reach(paths)
	if err != nil {
		return err
	}
	// Gather the results of apply from all paths. Each store checks all of them before it removes
	// its fence, and names the stores whose result is missing.
	request := datadir.ReleaseArgs{Plan: agent.PlanFile{Plan: p}}
	var dirs []term.Store
	var names []string
	results, err := datadir.AskResults.All(ctx, a.AtAll(stores),
		agent.PlanFile{Plan: p.Header()}, nil)
	if err != nil {
		return err
	}
	request.Results = slices.Concat(results...)
	for _, s := range stores {
		if a.isDir(s) {
			dirs, names = append(dirs, s), append(names, s.Name)
		}
	}
	if len(dirs) == 0 {
		return term.Usagef("missing argument: the data directory of a stopped store")
	}
	var out releasedStores
	// released becomes true if a store is now ready to start. Only then do the next steps follow.
	released := false
	for _, s := range dirs {
		dir := s.Name
		res, err := a.releaseOne(ctx, s, request, yes)
		if errs.Unreadable(err) { // the same command would fail again
			return advise(err, hint.Say("start no store. Revert the repair on all stores, and then "+
				"run check: `undo %D`", names))
		} else if err != nil {
			return err
		}
		out.Stores = append(out.Stores, res)
		out.Released = out.Stores[0] // --json also has the first store on its own
		text := "%s has no fence: there is nothing to release."
		if res.State == undo.StateReleased {
			released, text = true, "Released: %s"
		}
		if res.NotCompared > 0 {
			a.Warn("the replicas of %d regions were not compared, because a result has no hashes, "+
				"or the expiries of raw pairs leave a doubt; to compare them: compare DIR…",
				res.NotCompared)
		}
		// Busy counts the stores that the plan changes. If this store is the only one, apply has
		// left no fence on it, and it is ready, too.
		if part := p.Store(res.StoreID); part != nil && !part.Idle() && p.Busy() == 1 {
			released = true
		}
		if !a.JSON {
			var d term.Doc
			d.Line(text, dir)
			if err := a.PrintDoc(&d); err != nil {
				return err
			}
		}
	}
	refusal := a.checkReleased(ctx, names)
	if a.JSON {
		return cmp.Or(a.PrintJSON(out), refusal)
	} else if !released || refusal != nil {
		return refusal
	}
	d := a.screenAfterPlan("release").Transactions(p)
	if len(dirs) < len(p.Stores) {
		d.Title("Release all other stores of the plan before you start TiKV on any. Then:")
	} else {
		d.Title("All stores of the plan are released. Now:")
	}
	d.Append(a.afterRepairDoc(plan.RestartOf(p), summarize.Plan(p), names,
		resumeArgs(p, planFile, names, len(paths) > len(names))...))
	return a.PrintDoc(d)
}

// releasedStores is the JSON result of the command release. The fields of the first store also
// stand at the top level, where scripts for a single store read them.
type releasedStores struct {
	*undo.Released
	Stores []*undo.Released `json:"stores"`
}

// isDir tells whether an argument is a data directory, and not a file with results.
func (a *app) isDir(s term.Store) bool {
	if s.Session != nil {
		return true
	}
	st, err := a.FS.Stat(s.Dir)
	return err == nil && st.IsDir()
}

// releaseOne removes the fence of a store. Another host cannot prompt the operator, so without
// --yes it declines. releaseOne then prompts here, and sends the request again.
func (a *app) releaseOne(ctx context.Context, s term.Store, o datadir.ReleaseArgs,
	yes bool) (*undo.Released, error) {
	o.Yes, o.Ask = yes, func() (bool, error) { return a.Ask("Let TiKV start on "+s.Name+"?", yes) }
	r, releaseErr := datadir.AskRelease.Of(ctx, a.At(s), o)
	needsPrompt := s.Session != nil && errors.Is(releaseErr, errs.ErrDeclined)
	if !needsPrompt {
		return r, releaseErr
	}
	if confirmed, err := o.Ask(); err != nil || !confirmed {
		return nil, cmp.Or(err, releaseErr)
	}
	o.Yes = true
	return datadir.AskRelease.Of(ctx, a.At(s), o)
}
