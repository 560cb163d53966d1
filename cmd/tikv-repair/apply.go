package main

import (
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

type applyOptions struct {
	writeFlags
	plan, out string
	pd        []string
}

func (a *app) applyCmd() *cobra.Command {
	var o applyOptions
	cmd := console.Command("apply", func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 || len(o.pd) > 0 {
			return a.applyAll(cmd.Context(), args, &o)
		}
		return a.apply(cmd, args[0], &o)
	})
	cmd.Args = dirsOrPD(&o.pd)
	f := cmd.Flags()
	f.StringVar(&o.plan, "plan", "", "`file` that plan has written")
	f.StringVarP(&o.out, "output", "o", "", "write the result, for release, to this `file`")
	f.Var((*console.Places)(&o.pd), "pd",
		"data `directory` of the stopped PD; repeat for more members")
	o.addCommon(a, f)
	a.LookInFlag(f)
	return cmd
}

func (a *app) apply(cmd *cobra.Command, dir string, o *applyOptions) error {
	p, err := a.planFile(o.plan)
	if err != nil {
		return err
	}
	ao := repair.ApplyOptions{Plan: p, DryRun: o.dryRun, Threads: a.Threads,
		Memory: int64(a.Memory), Now: a.Now(), Version: a.Version, Say: a.Say}
	if ao.Force, err = parseForce(o.force); err != nil {
		return err
	}
	screen := a.afterPlan("apply", p.Forced, slices.Collect(maps.Keys(ao.Force)))
	var shown []problem.JSON
	ao.Preview = func(r *agent.Result) {
		shown = r.Problems
		a.ShowDoc(screen.Apply(p, r))
	}
	if !o.yes {
		ao.Confirm = func() (bool, error) { return a.Ask("Change this store?", false) }
	}
	res, err := repair.Apply(cmd.Context(), a.FS, dir, a.ScanOptions(), ao)
	if err == nil && o.out != "" && !o.dryRun {
		err = a.writeJSON(o.out, res)
	}
	return outcome(a, res, a.refusal(screen, shown, err), func(r *agent.Result) *console.Doc {
		return screen.ApplyEnd(p, r, dir, o.plan, o.out)
	})
}

// planFile reads --plan.
func (a *app) planFile(path string) (*plan.Plan, error) {
	if path == "" {
		return nil, console.Usagef("missing flag: --plan FILE, the file that plan has written")
	}
	return console.ReadOwn(a.App.App, path, agent.ReadPlan)
}

// writeJSON writes the file of -o.
func (a *app) writeJSON(path string, v any) error {
	return a.WriteOwn(path, func(fs base.FS, path string) error {
		if err := report.MayReplace(fs, path, report.ResultFile); err != nil {
			return err
		}
		return commit.WriteJSON(fs, path, v)
	})
}

func (a *app) releaseCmd() *cobra.Command {
	var file string
	var yes bool
	cmd := console.Command("release", func(cmd *cobra.Command, args []string) error {
		return a.release(cmd.Context(), args, file, yes)
	})
	f := cmd.Flags()
	f.StringVar(&file, "plan", "", "`file` that plan has written")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask")
	a.StoreFlags(f)
	return cmd
}

// release deletes the fence of each data directory in paths. A path of a file names the result of a
// store on another machine.
func (a *app) release(ctx context.Context, paths []string, file string, yes bool) error {
	p, err := a.planFile(file)
	if err != nil {
		return err
	}
	stores, sent, err := a.reachWithPlan(paths, p, file)
	if err != nil {
		return err
	}
	ro := releaseArgs{Plan: sent}
	var dirs []console.Store
	results, err := askResults.All(ctx, a.AtAll(stores), sent, nil)
	if err != nil {
		return err
	}
	ro.Results = slices.Concat(results...) // Release names the stores without a result
	for _, s := range stores {
		if a.isDir(s) {
			dirs = append(dirs, s)
		}
	}
	if len(dirs) == 0 {
		return console.Usagef("missing argument: the data directory of a stopped store")
	}
	var out releasedStores
	released := false
	for _, s := range dirs {
		dir := s.Name
		res, err := a.releaseOne(ctx, s, ro, yes)
		if err != nil {
			return err
		}
		out.Stores = append(out.Stores, res)
		out.Released = out.Stores[0]
		text := "%s has no fence: there is nothing to release."
		if res.State == backup.StateReleased {
			released, text = true, "Released: %s"
		}
		if res.NotCompared > 0 {
			a.Warn("the replicas of %d regions were not compared, because a result has no hashes; "+
				"to compare them: verify --hash", res.NotCompared)
		}
		// If the plan changes one store, apply leaves no fence.
		if part := p.Store(res.StoreID); part != nil && !part.Idle() && p.Busy() == 1 {
			released = true
		}
		if !a.JSON {
			var d console.Doc
			d.Line(text, dir)
			if err := a.PrintDoc(&d); err != nil {
				return err
			}
		}
	}
	if a.JSON {
		return a.PrintJSON(out)
	} else if !released {
		return nil
	}
	d := a.afterPlan("release").Transactions(p)
	if len(dirs) < p.Busy() {
		d.Title("Release all other stores of the plan before you start TiKV on any. Then:")
	} else {
		d.Title("All stores of the plan are released. Now:")
	}
	d.Append(a.afterRepairDoc(plan.RestartOf(p), "--plan", file))
	return a.PrintDoc(d)
}
