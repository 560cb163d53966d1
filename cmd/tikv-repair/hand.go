package main

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file has the commands with which the operator edits regions by hand, without the planner.
// It also has the flags of all commands that write.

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
	_, addAdvice, err := a.checkBeforeRepair(cmd.Context(), string(command), stores)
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
		func(r *agent.Result) *term.Doc { return a.afterStoreRepairDoc(screen, r, stores[0].Name) })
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

// applyTailCmd returns the command apply-tail. It applies the committed, unapplied raft log entries
// of one store to its data. With --from, it also takes entries from the logs of other stores.
func (a *app) applyTailCmd() *cobra.Command {
	var o editOptions
	var to uint64
	cmd := term.Command("apply-tail", func(cmd *cobra.Command, args []string) error {
		stores, err := a.Reach(args)
		if err != nil {
			return err
		}
		// PlacesBeside reads --from from the command line, so the flag needs no variable. A path
		// without HOST: is on the store's host, unless it exists on this machine.
		from, err := a.PlacesBeside(stores[0], "from")
		if err != nil {
			return err
		}
		if o.sources, err = a.Reach(from); err != nil {
			return err
		}
		ra := regionedit.Args{Regions: o.ids(), To: to}
		for _, s := range o.sources {
			ra.From = append(ra.From, s.Name)
		}
		return a.editRegions(cmd, args[0], regionedit.ApplyTail, ra, &o)
	})
	cmd.PreRun = func(*cobra.Command, []string) {
		a.checkEditBeforeStop(cmd, regionedit.Args{Regions: o.ids()}, &o)
	}
	o.add(a, cmd, "`ids` of the regions (default all with committed entries)")
	cmd.Flags().Var(new(term.Places), "from",
		"data `directory` of a more complete store; repeat for more")
	cmd.Flags().Uint64Var(&to, "to-index", 0, "apply entries up to this `index`")
	return cmd
}

func (a *app) cutTailCmd() *cobra.Command {
	var o editOptions
	var keep bool
	cmd := term.Command("cut-tail", func(cmd *cobra.Command, args []string) error {
		return a.editRegions(cmd, args[0], regionedit.CutTail,
			regionedit.Args{Regions: o.ids(), KeepHistory: keep}, &o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if o.all == (len(o.regions) > 0) { // both flags, or neither
			return term.Usagef("missing flag: --regions IDS, or --all")
		}
		a.checkEditBeforeStop(cmd, regionedit.Args{Regions: o.ids()}, &o)
		return nil
	}
	o.add(a, cmd, "`ids` of the regions")
	cmd.Flags().BoolVar(&o.all, "all", false, "all regions with unapplied entries")
	cmd.Flags().BoolVar(&keep, "keep-history", false, "keep applied entries for other replicas")
	return cmd
}

func (a *app) tombstoneCmd() *cobra.Command {
	var o editOptions
	cmd := term.Command("tombstone", func(cmd *cobra.Command, args []string) error {
		return a.editRegions(cmd, args[0], regionedit.Tombstone, regionedit.Args{Regions: o.ids()},
			&o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if len(o.regions) == 0 {
			return term.Usagef("missing flag: --regions IDS")
		}
		a.checkEditBeforeStop(cmd, regionedit.Args{Regions: o.ids()}, &o)
		return nil
	}
	o.add(a, cmd, "`ids` of the regions")
	return cmd
}

func (a *app) setPeersCmd() *cobra.Command {
	var o editOptions
	var list []string
	var peers []raftstate.Peer
	cmd := term.Command("set-peers", func(cmd *cobra.Command, args []string) error {
		return a.editRegions(cmd, args[0], regionedit.SetPeers,
			regionedit.Args{Regions: o.ids(), Peers: peers}, &o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		if len(o.regions) != 1 {
			return term.Usagef("missing flag: --regions ID, the id of one region")
		}
		peers, err = parsePeers(list)
		a.checkEditBeforeStop(cmd, regionedit.Args{Regions: o.ids(), Peers: peers}, &o)
		return err
	}
	o.add(a, cmd, "`id` of the region")
	cmd.Flags().Var((*term.List)(&list), "peer",
		"a `peer`, as PEER@STORE or PEER@STORE:learner; repeat for each")
	return cmd
}

func parsePeers(list []string) ([]raftstate.Peer, error) {
	if len(list) == 0 {
		return nil, term.Usagef("missing flag: --peer PEER@STORE, once for each peer")
	}
	var out []raftstate.Peer
	for _, text := range list {
		ids, role, _ := strings.Cut(text, ":")
		id, store, ok := strings.Cut(ids, "@")
		p := raftstate.Peer{}
		var err1, err2 error
		p.ID, err1 = strconv.ParseUint(id, 10, 64)
		p.StoreID, err2 = strconv.ParseUint(store, 10, 64)
		switch role {
		case "", "voter":
		case "learner":
			p.Role = raftstate.Learner
		default:
			ok = false
		}
		if !ok || err1 != nil || err2 != nil {
			return nil, term.Usagef("--peer %q is not PEER_ID@STORE_ID or "+
				"PEER_ID@STORE_ID:learner", text)
		}
		out = append(out, p)
	}
	return out, nil
}
