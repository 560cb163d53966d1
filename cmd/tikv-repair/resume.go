package main

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

func (a *app) resumeCmd() *cobra.Command {
	var o resume.Options
	var yes bool
	cmd := term.Command("resume", func(cmd *cobra.Command, args []string) error {
		// The arguments are the data directories. With --plan, they name the results of the stores
		// instead, as files or as directories.
		o.Dirs = args
		if o.Plan != "" {
			o.Dirs, o.Results = nil, args
		}
		return a.resume(cmd, o, yes)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if _, err := parseForce(*listFlag(cmd, "force")); err != nil {
			return err
		}
		if (o.Cert == "") != (o.Key == "") {
			return term.Usagef("--cert and --key need each other")
		}
		if o.Plan != "" && isSet(cmd, relocation.Flag) {
			return term.Usagef("--isolate needs the directories of PD and of the stores: " +
				"pass them instead of --plan")
		}
		return nil
	}
	cmd.Args = func(_ *cobra.Command, args []string) (err error) {
		for i, arg := range args {
			if args[i], err = term.Place(arg); err != nil {
				return err
			}
		}
		return nil
	}
	f := cmd.Flags()
	f.StringVar(&o.URL, "pd-url", "", "client `URL` of the running PD")
	f.StringVar(&o.CACert, "cacert", "", "certificate `file` of the CA, for https")
	f.StringVar(&o.Cert, "cert", "", "certificate `file` of this client")
	f.StringVar(&o.Key, "key", "", "key `file` of this client")
	f.StringVar(&o.Plan, "plan", "", "`file` of the plan that all stores have applied")
	f.Var((*releaseFlag)(&o.Release), "tikv-release", "`release` of TiKV, if it changes: 8.5.7")
	f.StringVar(&o.State, "state", "", "`file` that remembers the steps done")
	f.Bool(relocation.Flag, false, "treat the cluster as a copy, and isolate it")
	f.Var(new(term.List), "force", "accept this `problem`, and start anyway")
	f.BoolVarP(&o.DryRun, "dry-run", "n", false, "show the steps, and send nothing")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask")
	a.StoreFlags(f)
	return cmd
}

// resume brings a repaired cluster back to service.
func (a *app) resume(cmd *cobra.Command, o resume.Options, yes bool) error {
	deployment := a.deployed // nil without --tiup and --kube
	// resume starts the servers itself (launches) if the command is about the entire deployment, or
	// if a repair keeps pods stopped (Holds). Otherwise, and with --plan, PD must run already.
	controlsServers := deployment != nil && (deployment.IsEntire() || deployment.State().Holds)
	launches := controlsServers && o.Plan == ""
	isCopy := isSet(cmd, relocation.Flag)
	if isCopy && deployment != nil && !deployment.IsEntire() {
		return term.Usagef("--isolate works only on the entire cluster: name no node")
	}
	if deployment != nil && !launches {
		if err := deployment.SetPDConnection(cmd.Context(), &o); err != nil {
			return err
		}
	}
	if o.URL == "" && !launches {
		return term.Usagef("missing flag: --pd-url URL, the client URL of the running PD, " +
			"such as http://HOST:2379")
	}
	var err error
	// With --plan, an argument may be a file of results. Only directories have the state of a
	// repair.
	given := a.TryReach(slices.Concat(o.Dirs, o.Results))
	if o.Plan != "" {
		given = slices.DeleteFunc(given,
			func(s term.Store) bool { return s.Err != nil || !a.isDir(s) })
		for _, s := range given {
			o.ResultDirs = append(o.ResultDirs, s.Name)
		}
		place, err := a.FindLocation(cmd.Context(), o.ResultDirs)
		if err != nil {
			return err
		}
		o.ResultDirs = place.Names(func(d relocation.Dir) bool { return !d.IsMember() })
	}
	if o.Cluster, err = a.refuseIfMixed(cmd.Context(), "resume", given, nil); err != nil {
		return err
	}
	o.AfterRepair = recommend.AfterRepair(o.Cluster).Text()
	if name := new(problem.LivingStore).Name(); slices.Contains(*listFlag(cmd, "force"), name) {
		o.Cluster.LossSummary = o.Cluster.LossSummary.Accept(name)
	}
	if o.Location, err = a.FindLocation(cmd.Context(), o.Dirs); err != nil {
		return err
	}
	if isCopy {
		o.Location = o.Location.DeclareCopy()
	}
	// Give package resume its access to the clock, the hosts and the terminal.
	o.Now, o.Sleep, o.Say = a.Now, resume.Sleep, a.Say
	o.Reach, o.Cache, o.Deployment = a.StepsDirs, a.CacheDir, a.ClosingNotes().Deployment
	o.ReadResults = func(path string, p *plan.Plan) ([]*agent.Result, error) {
		at, err := a.Reach([]string{path})
		if err != nil {
			return nil, err
		}
		return datadir.AskResults.Of(cmd.Context(), a.At(at[0]), agent.PlanFile{Plan: p.Header()})
	}
	o.Gate, o.SaveRows = a.newGate(*listFlag(cmd, "force")), a.saveRowsInService
	o.FreeLinks = a.freeLinksInService
	o.Preview = func(steps []restart.Step) { a.ShowDoc(render.ResumePreview(steps)) }
	o.Confirm = func() (bool, error) {
		return a.Ask("Do these steps for the PD at "+o.URL+"?", yes)
	}
	var res *resume.Result
	if launches {
		res, err = a.resumeDeployment(cmd.Context(), o, yes)
	} else {
		res, err = resume.Run(cmd.Context(), a.FS, o)
	}
	var status hint.Message
	if err == nil && res.State == resume.StateDone {
		status = a.noteClosing(o, res)
		if deployment != nil {
			names := deployment.NameExcluded()
			*listFlag(cmd, "without"), cmd.Flag("without").Changed = names, names != nil
		}
	}
	if err == nil && res.State == resume.StateDone && len(o.Cluster.Unread.Dirs) > 0 {
		a.readOldDataInService(cmd.Context(), o.Cluster.Unread)
	}
	if res != nil {
		res.Left = a.ClosingNotes().WithoutDoneRereads(o.Cluster.Unread, res.Left)
		res.Left = a.spellClosing(res.Left)
		if err == nil && res.State != resume.StateDryRun {
			a.noteSteps(res.Left)
		}
	}
	return printOutcome(a, res, err,
		func(r *resume.Result) *term.Doc { return render.ResumeEnd(r, status) })
}

// reconnect comes before resume asks the running stores. The connections may have been idle for
// hours, or lead to helper pods that are gone.
func (a *app) reconnect(ctx context.Context) error {
	if err := a.Disconnect(); err != nil || a.deployed == nil {
		return err
	}
	if d, ok := a.deployed.Deployment.(deploy.Refresher); ok {
		return d.Refresh(ctx)
	}
	return nil
}

// saveRowsInService implements resume.Options.SaveRows.
func (a *app) saveRowsInService(ctx context.Context, dirs []string,
	o saverows.Options) (*saverows.Result, error) {
	if err := a.reconnect(ctx); err != nil {
		return nil, err
	}
	defer a.Track(nil)
	return a.SaveRows(ctx, dirs, o)
}

// freeLinksInService implements resume.Options.FreeLinks.
func (a *app) freeLinksInService(ctx context.Context, dirs []string) (int64, error) {
	if err := a.reconnect(ctx); err != nil {
		return 0, err
	}
	return a.FreeLinks(ctx, dirs)
}

// readOldDataInService reads what a quick repair has skipped. The cluster serves by now, so a
// failure does not keep resume from printing the steps that are left.
func (a *app) readOldDataInService(ctx context.Context, u undo.Unread) {
	defer a.Track(nil)
	if err := a.reconnect(ctx); err != nil {
		a.Warn("resume has not read the old data: %s", errs.Reason(err))
	} else if err := a.ReadOldData(ctx, u); err != nil {
		a.FailWith(err)
	}
}

// newGate returns the check before the start of stores. forced are the values of --force.
func (a *app) newGate(forced []string) *resume.Gate {
	hasChecked := false
	return &resume.Gate{Reach: a.StepsDirs,
		Check: func(ctx context.Context, s resume.Start) (resume.Clearance, error) {
			if hasChecked { // a proxy may have cut the links while they were idle
				if err := a.Disconnect(); err != nil {
					return resume.Clearance{}, err
				}
			}
			hasChecked = true
			defer a.Track(nil) // the work on the stores says nothing about the waits that follow
			return a.ClearStart(ctx, s, slices.Concat(forced, s.Accepted))
		}}
}

// releaseFlag is a flag with a release of TiKV. It holds the bare number; empty means none.
type releaseFlag string

func (r *releaseFlag) Set(text string) error {
	*r = ""
	if text == "" {
		return nil
	}
	v, err := compat.Parse(text)
	*r = releaseFlag(v.String())
	return err
}

func (r *releaseFlag) Type() string   { return "string" }
func (r *releaseFlag) String() string { return string(*r) }
