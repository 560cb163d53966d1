package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

type applyOptions struct {
	writeFlags
	plan, out string
}

func (a *app) applyCmd() *cobra.Command {
	var o applyOptions
	cmd := console.Command("apply", func(cmd *cobra.Command, args []string) error {
		return a.apply(cmd, args[0], &o)
	})
	f := cmd.Flags()
	f.StringVar(&o.plan, "plan", "", "`file` that plan has written")
	f.StringVarP(&o.out, "output", "o", "", "write the result, for release, to this `file`")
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
	ao.Preview = func(r *repair.Result) {
		forced := maps.Clone(ao.Force)
		for _, n := range p.Forced {
			forced[n] = true
		}
		a.Show(fmt.Sprintf("store %d\n", r.StoreID) + changesText(r) +
			storeText(r, forced, a.Width()))
	}
	if !o.yes {
		ao.Confirm = func() (bool, error) { return a.Ask("Change this store?", false) }
	}
	res, err := repair.Apply(cmd.Context(), a.FS, dir, a.ScanOptions(), ao)
	if err == nil && o.out != "" && !o.dryRun {
		err = a.writeJSON(o.out, res)
	}
	return outcome(a, res, err, func(r *repair.Result) string { return a.applyText(r, p, dir, o) })
}

// planFile reads --plan.
func (a *app) planFile(path string) (*plan.Plan, error) {
	if path == "" {
		return nil, console.Usagef("missing flag: --plan FILE, the file that plan has written")
	}
	return console.ReadOwn(a.App.App, path, repair.ReadPlan)
}

// writeJSON writes the file of -o.
func (a *app) writeJSON(path string, v any) error {
	return a.WriteOwn(path, func(fs base.FS, path string) error {
		return commit.WriteJSON(fs, path, v)
	})
}

// changesText lists the regions that a store's part of a plan changes.
func changesText(r *repair.Result) string {
	var b strings.Builder
	for i, l := range r.Lines {
		if i == maxRegionLines {
			fmt.Fprintf(&b, "and %s; --json lists them all\n",
				text.Plural(len(r.Lines)-i, "more region", "more regions"))
			break
		}
		fmt.Fprintf(&b,
			"region %-8d %s: %s\n                before  %s\n                after   %s\n",
			l.Region, l.Kind, l.Reason, l.Before, l.After)
		if t := l.Applied; t != nil {
			fmt.Fprintf(&b, "                log     %d to %d applied first: %s\n",
				t.From+1, t.To, text.Plural(t.Records, "record", "records"))
		}
		if l.Deleted > 0 {
			fmt.Fprintf(&b, "                deleted %s of the range\n",
				text.Plural(l.Deleted, "record", "records"))
		}
	}
	return b.String() + raftText(r)
}

// storeText lists the versions that a rewind deletes on a store, and the problems of the store's
// part of the plan.
func storeText(r *repair.Result, accepted map[string]bool, width int) string {
	var b strings.Builder
	if pv := r.Preview(); pv != nil {
		b.WriteString(previewText(pv, r.Rewind.Unapplied, width))
	}
	for _, d := range r.Problems {
		word, next := "problem", "\n                next: "+d.Next
		if accepted[d.Name] {
			word, next = "accepted", ""
		}
		fmt.Fprintf(&b, "%-15s %s (%s), %s: %s%s\n", word, d.Name, d.Severity, d.Where, d.What,
			next)
	}
	return b.String()
}

func (a *app) applyText(r *repair.Result, p *plan.Plan, dir string, o *applyOptions) string {
	var b strings.Builder
	what := text.Plural(len(r.Lines), "region", "regions")
	if r.Rewind != nil {
		what += fmt.Sprintf(", %s newer than %s",
			text.Plural(r.Rewind.VersionsRemoved, "version", "versions"), r.Rewind.ToTime)
	}
	switch r.State {
	case commit.StateUnchanged:
		return fmt.Sprintf("Nothing to do: the plan changes no region of store %d. Nothing was "+
			"written, and the store needs no release.\n", r.StoreID)
	case commit.StateDryRun:
		return fmt.Sprintf("Dry run, nothing was written. Store %d would change: %s.\n", r.StoreID,
			what)
	}
	if r.DoneBefore {
		fmt.Fprintf(&b, "Nothing to do: this plan was done on store %d before (%s). Nothing was "+
			"written now.\n", r.StoreID, what)
	} else {
		fmt.Fprintf(&b, "%s: store %d, %s; %s written in %.2f s.\n", doneText(p), r.StoreID, what,
			console.Bytes(uint64(r.Written)), r.Seconds)
	}
	b.WriteString(a.verdictText(p) + a.fleetCure(p))
	if r.Fenced {
		fmt.Fprintf(&b, "The store stays fenced until all stores of the plan are done. Its "+
			"result: %s\n", cmp.Or(o.out, r.Backup+"/result.json"))
		fmt.Fprintf(&b, "Then, on each store: tikv-repair release --plan %s %s RESULT…   (the "+
			"results, or the data directories, of the others)\n", o.plan, dir)
	}
	fmt.Fprintf(&b, "To go back: tikv-repair undo %s   (until you start TiKV; backup in %s)\n",
		dir, r.Backup)
	return b.String()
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
	for o := range resultsTask.Each(ctx, a.App, stores, sent, nil) {
		if o.Err != nil {
			return o.Err
		}
		ro.Results = append(ro.Results, o.Result...) // Release names the stores without a result
		if a.isDir(o.Store) {
			dirs = append(dirs, o.Store)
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
		text := "%s has no fence: there is nothing to release.\n"
		if res.State == repair.StateReleased {
			released, text = true, "Released: %s\n"
		}
		if !a.JSON {
			if err := a.Print(fmt.Sprintf(text, dir)); err != nil {
				return err
			}
		}
	}
	switch {
	case a.JSON:
		return a.PrintJSON(out)
	case released && len(dirs) < p.Busy():
		err = a.Print(a.verdictText(p) + a.fleetCure(p) +
			"Release all other stores of the plan before you start TiKV on any. Then:\n")
	case released:
		err = a.Print(a.verdictText(p) + a.fleetCure(p) +
			"All stores of the plan are released. Now:\n")
	}
	if err == nil && released {
		err = a.Print(look.ShortText(plan.RestartOf(p), "--plan", file))
	}
	return err
}
