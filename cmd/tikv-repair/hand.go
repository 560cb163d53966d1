package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/mend"
	"github.com/tikv-repair/tikv-repair/repair/region"
)

// writeFlags are the flags that the commands share which change stores.
type writeFlags struct {
	force       []string
	dryRun, yes bool
}

func (o *writeFlags) addForce(f *pflag.FlagSet) {
	f.StringArrayVar(&o.force, "force", nil, "accept this `problem`; repeat for more")
}

func (o *writeFlags) addAsk(f *pflag.FlagSet) {
	f.BoolVarP(&o.dryRun, "dry-run", "n", false, "show what would change, and write nothing")
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask; problems still need --force")
}

// handOptions are the flags that the commands for one region share.
type handOptions struct {
	writeFlags
	regions  console.IDs
	all      bool
	raftLost bool // mend
}

func (o *handOptions) add(a *app, cmd *cobra.Command, regions string) {
	cmd.Flags().Var(&o.regions, "regions", regions)
	o.addCommon(a, cmd.Flags())
}

func (o *writeFlags) addCommon(a *app, f *pflag.FlagSet) {
	o.addForce(f)
	o.addAsk(f)
	a.StoreFlags(f)
}

// ids returns the regions in order, each once.
func (o *handOptions) ids() []uint64 {
	ids := slices.Clone(o.regions)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// hand runs a command that edits single regions of one store.
func (a *app) hand(cmd *cobra.Command, dir string, command region.Command,
	args region.Arguments, o *handOptions) error {
	force, err := parseForce(o.force)
	if err != nil {
		return err
	}
	ho := region.Options{Command: command, Args: args, Force: force, DryRun: o.dryRun,
		Threads: a.Threads, Now: a.Now(), Version: a.Version, Say: a.Say,
		Elsewhere: otherHosts{a.App.App}}
	ho.Preview = func(r *repair.Result) { a.Show(handPreview(r)) }
	ho.Confirm = func() (bool, error) { return a.Ask("Change this store?", o.yes) }
	so := a.ScanOptions()
	so.Overrides.RaftLost = o.raftLost
	res, err := region.Edit(cmd.Context(), a.FS, dir, so, ho)
	return outcome(a, res, err, func(r *repair.Result) string { return handText(r, dir) })
}

// outcome prints the result of a repair, if there is one. After an error, only --json prints it.
func outcome[T any](a *app, res *T, err error, text func(*T) string) error {
	switch {
	case res == nil:
	case a.JSON:
		err = cmp.Or(err, a.PrintJSON(res))
	case err == nil:
		err = a.Print(text(res))
	}
	return err
}

// parseForce reads the names of --force.
func parseForce(list []string) (map[string]bool, error) {
	force := map[string]bool{}
	for _, names := range list {
		for _, n := range console.SplitList(names) {
			if slices.Contains(retiredProblems, n) {
				continue
			}
			if !slices.Contains(problem.Names(), n) {
				return nil, console.Usagef("--force=%s: there is no such problem; known are %s", n,
					strings.Join(problem.Names(), ", "))
			}
			force[n] = true
		}
	}
	return force, nil
}

func handPreview(r *repair.Result) string {
	var b strings.Builder
	if r.Command == string(mend.Command) {
		b.WriteString(mendPreview(r))
	} else {
		for _, l := range r.Lines {
			fmt.Fprintf(&b, "region %-8d %s\n                before  %s\n"+
				"                after   %s\n", l.Region, l.Action, l.Before, l.After)
			if l.Lost > 0 {
				fmt.Fprintf(&b, "                lost    %s\n",
					text.Plural(l.Lost, "version", "versions"))
			}
		}
	}
	b.WriteString(raftText(r))
	for _, p := range r.Problems {
		fmt.Fprintf(&b, "problem         %s (%s), %s: %s\n                next: %s\n", p.Name,
			p.Severity, p.Where, p.What, p.Next)
	}
	return b.String()
}

func raftText(r *repair.Result) string {
	if r.Raft == nil {
		return ""
	}
	return fmt.Sprintf("raft store      %s, new file %s\n",
		text.Plural(r.Raft.Regions, "region changes", "regions change"), r.Raft.File)
}

func handText(r *repair.Result, dir string) string {
	what := text.Plural(len(r.Lines), "region", "regions")
	if r.Command == string(mend.Command) && len(r.Lines) == 0 {
		what = "the damaged files"
	}
	switch r.State {
	case commit.StateUnchanged:
		return "Nothing to do. Nothing was written.\n"
	case commit.StateDryRun:
		return fmt.Sprintf("Dry run, nothing was written: %s would change.\n", what)
	}
	done := fmt.Sprintf("Done and verified: %s, %s, %s written in %.2f s.\nTo go back: "+
		"tikv-repair undo %s   (until you start TiKV; backup in %s)\n", r.Command, what,
		console.Bytes(uint64(r.Written)), r.Seconds, dir, r.Backup)
	done += replaceText(r, dir)
	if r.Command == string(mend.Command) {
		done += mendText(r)
	}
	return done
}

// replaceText says how PD comes to replace deleted replicas. By itself, it only replaces those of a
// store that is down (tikv/pd release-8.5 pkg/schedule/checker/rule_checker.go fixRulePeer).
func replaceText(r *repair.Result, dir string) string {
	ids := ""
	for _, l := range r.Lines {
		if l.Replaced {
			ids += fmt.Sprintf(" %d", l.Region)
		}
	}
	if ids == "" {
		return ""
	}
	return fmt.Sprintf(`
PD makes new replicas only when the deleted peers are removed. If the cluster runs:
  for r in%s; do pd-ctl -u PD-URL operator add remove-peer $r %d; done
If it is stopped, start PD and no TiKV. Then:
  tikv-repair resume --pd-url PD-URL %s
`, ids, r.StoreID, console.Quoted(dir))
}
