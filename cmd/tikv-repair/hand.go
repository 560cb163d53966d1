package main

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file has the common code of the commands with which the operator edits regions by hand,
// without the planner. It also has the flags of all commands that write.

// writeFlags are --force, --dry-run and --yes.
type writeFlags struct {
	force       []string
	dryRun, yes bool
}

func (o *writeFlags) addForce(f *pflag.FlagSet) {
	f.Var((*term.List)(&o.force), "force", "accept this `problem`; repeat for more")
}

func (o *writeFlags) addAsk(f *pflag.FlagSet) {
	f.BoolVarP(&o.dryRun, "dry-run", "n", false, "show what would change, and write nothing")
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask; problems still need --force")
}

// editOptions are the flags of the commands with which the operator edits single regions:
// apply-tail, cut-tail, tombstone, set-peers and mend --key.
type editOptions struct {
	writeFlags
	regions term.IDs
	all     bool
	// sources are the stores of apply-tail --from.
	sources []term.Store
	// consulted are the opened stores of mend --other-store.
	consulted []rpc.Client
}

// add registers --regions with the given help text, and the common flags.
func (o *editOptions) add(a *app, cmd *cobra.Command, regionsHelp string) {
	cmd.Flags().Var(&o.regions, "regions", regionsHelp)
	o.addCommon(a, cmd.Flags())
}

func (o *writeFlags) addCommon(a *app, f *pflag.FlagSet) {
	o.addForce(f)
	o.addAsk(f)
	a.StoreFlags(f)
}

// ids returns the regions in order, each once.
func (o *editOptions) ids() []uint64 {
	return slices.Compact(slices.Sorted(slices.Values(o.regions)))
}

// editRegions runs a command that edits single regions of one store.
// It connects to dir, which is DIR or HOST:DIR. regionedit.Edit does the work, and calls back to
// print the preview and to ask the operator.
func (a *app) editRegions(cmd *cobra.Command, dir string, command regionedit.Command,
	args regionedit.Arguments, o *editOptions) error {
	force, err := parseForce(o.force)
	if err != nil {
		return err
	}
	stores, err := a.Reach([]string{dir})
	if err != nil {
		return err
	}
	// Refuse if an unfinished repair is in the way. If the store itself refuses later for that
	// reason, addAdvice adds the next step for the entire cluster to its error.
	addAdvice, err := a.checkBeforeRepair(cmd.Context(), string(command), stores)
	if err != nil {
		return err
	}
	options := regionedit.Options{Command: command, Args: args, Force: force, DryRun: o.dryRun,
		Now: a.Now(), Version: a.Version, Say: a.Say, Sources: a.AtAll(o.sources),
		Consulted: o.consulted, Others: a.deployed.OtherStores(),
		Typed: undo.Repeatable(a.Typed())}
	screen := a.screen(string(command), slices.Collect(maps.Keys(force)))
	// screen formats the output. shown keeps the problems of the preview, so that explainRefusal
	// can name all of them if the edit is refused.
	var shown []problem.Record
	options.Preview = func(r *agent.Result) {
		shown = r.Problems
		a.ShowDoc(screen.Store(r, stores[0].Name))
	}
	options.Confirm = func() (bool, error) { return a.Ask("Change this store?", o.yes) }
	a.Track(stores) // for the progress display
	res, err := regionedit.Edit(cmd.Context(), a.At(stores[0]), options)
	err = a.explainRefusal(screen, shown, addAdvice(err))
	addLossSummary(res, nil, o.force)
	return printOutcome(a, res, err,
		func(r *agent.Result) *term.Doc { return screen.StoreEnd(r, stores[0].Name) })
}

// parseForce returns the set of problems that --force accepts. An unknown name is an error.
func parseForce(list []string) (map[string]bool, error) {
	force := map[string]bool{}
	for _, n := range list {
		if !slices.Contains(problem.Names(), n) {
			return nil, term.Usagef("--force=%s: there is no such problem; known are %s", n,
				strings.Join(problem.Names(), ", "))
		}
		force[n] = true
	}
	return force, nil
}
