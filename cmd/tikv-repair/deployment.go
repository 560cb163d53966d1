package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/kinds"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// With --tiup or --kube, the operator names a cluster instead of its directories. This file wraps
// each command: package ops selects the servers (nodes), and stops them if necessary. The
// command then runs with the HOST:DIR arguments and the flags that the operator would have typed.

func addDeploymentFlags(f *pflag.FlagSet) {
	for _, kind := range kinds.All {
		f.String(kind.Flag, "", kind.Help)
	}
	f.Var(new(term.List), "without", "exclude these hosts, `nodes` or pods")
}

// addDeploymentSupport wraps the Args and RunE of a command, so that it can take its directories
// from a deployment. For example, "check --tiup prod" runs as "check h1:/data h2:/data ...".
func (a *app) addDeploymentSupport(cmd *cobra.Command) {
	checkArgs, run := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch kind, err := kinds.Select(cmd.Flags().Changed); {
		case err != nil:
			return term.Usagef("%v", err)
		case kind != nil && cmd.Name() == "plan":
			return term.Usagef("plan reads reports, and no hosts: omit --%s", kind.Flag)
		case kind != nil:
			return nil // RunE checks the arguments when the nodes are known
		}
		return checkArgs(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !term.NamesDeployment(cmd) {
			return adviseOnTablets(cmd.Name(), run(cmd, args))
		}
		err := a.runDeployed(cmd, args, func(dirs []string) error {
			// check has a verdict even if PD runs, and no store is left to read.
			if err := checkArgs(cmd, dirs); err != nil && !a.deployed.IsPlainCheck() {
				return err
			}
			return adviseOnTablets(cmd.Name(), run(cmd, dirs))
		})
		return a.adviseOnNodes(cmd.Context(), err)
	}
}

// runDeployed finds the directories of a command, stops their servers if it writes, and runs it.
func (a *app) runDeployed(cmd *cobra.Command, args []string, run func(dirs []string) error) error {
	if _, err := parseForce(*listFlag(cmd, "force")); err != nil { // before any server stops
		return err
	}
	d, err := a.openDeployment(cmd)
	if err != nil {
		return err
	}
	a.Hosts.Close = func() {
		if err := d.Close(); err != nil {
			a.Warn("%v; %s", err, errs.Advice(err))
		}
	}
	// Suggested commands must repeat --tiup or --kube with the value that the deployment gives.
	if err := a.SetHostFlag(d.Topology().Flag); err != nil {
		return err
	}
	t := ops.New(d, a.requestOf(cmd, args), a.targetEnv(cmd))
	a.deployed, a.Hosts.Route, a.Hosts.Shorten, a.Hosts.WorkDir = t, t.RouteTo, t.Shorten, t.WorkDir
	ctx := cmd.Context()
	if err := t.Select(ctx); err != nil {
		return err
	}
	if step := os.Getenv(scriptStepEnv); step != "" && t.Capabilities().HoldsServers {
		return a.runScriptStep(ctx, step)
	}
	a.UseDeployment(ctx, t)
	typed, err := t.Arguments(ctx)
	flagsErr := a.setFlags(cmd, typed) // the advice of an error needs the flags, too
	if err := cmp.Or(err, flagsErr); err != nil {
		return err
	}
	return run(typed.Dirs)
}

// scriptStepEnv is an environment variable. docs/fleet/kubernetes/repair.sh sets it to run only one
// step of a command:
//   - "stop": recover only stops the servers.
//   - "pd": resume only starts PD.
const scriptStepEnv = "TIKV_REPAIR_SCRIPT_STEP"

// runScriptStep runs instead of the command, when its servers are stopped.
func (a *app) runScriptStep(ctx context.Context, step string) error {
	if step != "pd" {
		return nil
	}
	// The pods of lost servers would start together with the others, and bring old data back.
	t := a.deployed
	if err := t.NewPDStart(ctx).GiveUpLostVolumes(ctx); err != nil {
		return err
	}
	return t.Start(t.Remaining(deploy.OfPD...)).Run(ctx)
}

// openDeployment reads the cluster that the command line names.
func (a *app) openDeployment(cmd *cobra.Command) (deploy.Deployment, error) {
	kind, err := kinds.Select(cmd.Flags().Changed)
	if err != nil {
		return nil, err
	}
	c := deploy.Console{Command: cmd.Name(), Memory: int64(a.Memory), Say: a.Say, Warn: a.Warn,
		Ask: func(question string) (bool, error) {
			const assumeYes = false // --yes does not answer these questions
			yes, err := a.Ask(question, assumeYes)
			if errors.Is(err, errs.ErrDeclined) {
				return false, nil
			}
			return yes, err
		},
		Reach: func(nodes deploy.Nodes) []rpc.Client { return a.AtAll(a.TryReach(nodes.Dirs())) }}
	return kind.Open(cmd.Context(), a.FS, cmd.Flag(kind.Flag).Value.String(), c)
}

// adviseOnNodes says how stopped servers start again, unless the result says that already. It
// returns err with the advice of the deployment, whose last line is then that start.
func (a *app) adviseOnNodes(ctx context.Context, err error) error {
	t := a.deployed
	if t == nil {
		return err
	}
	t.SayGone()
	if next := t.AdviseOn(ctx, term.ClassOf(err), err); next != nil {
		err = advise(err, next)
	}
	quickCheck := func() *recommend.Verdict {
		v, _ := a.JudgeQuickly(ctx, slices.Concat(a.Nodes.PDs, a.Nodes.Stores)) // it may be nil
		return v
	}
	units := t.StepsForDisabledUnits(ctx,
		func() bool { return recommend.MayStartAfter(t, err, quickCheck) })
	switch start := recommend.ForStoppedServers(t, units, err != nil); {
	case start.Steps != nil:
		var d term.Doc
		d.Section("systemd").Append(render.RestartDoc(start.Steps))
		a.ShowDoc(&d)
	case start.Exists() && err == nil:
		a.Say("%s", start.Text())
	case start.Exists():
		return advise(err, hint.Join(a.NextStep(err), start.Text()))
	}
	return err
}

// requestOf returns a command line as a value.
func (a *app) requestOf(cmd *cobra.Command, args []string) ops.Request {
	has := cmd.Flags().Changed
	return ops.Request{Command: cmd.Name(), Args: args,
		Without:       *listFlag(cmd, "without"),
		FailedStores:  *listFlag(cmd, "failed-stores"),
		TiFlashStores: *listFlag(cmd, "tiflash-stores"),
		Force:         *listFlag(cmd, "force"),

		DryRun: isSet(cmd, "dry-run"), Space: isSet(cmd, "space"),
		Checksums: isSet(cmd, "checksums"), Asks: a.Answers && !isSet(cmd, "yes"),

		HasPD: has("pd"), HasFor: has("for"), HasAnswer: has("answer"), HasPlan: has("plan"),

		Writes:            cmd.Flag("yes") != nil,
		TakesFailedStores: cmd.Flag("failed-stores") != nil,
		// The usage line of a command for several stores ends with "DIR…" instead.
		TakesOneStore: strings.HasSuffix(cmd.Use, " DIR")}
}

// setFlags gives a command the flags that name nodes.
func (a *app) setFlags(cmd *cobra.Command, typed ops.Arguments) error {
	*listFlag(cmd, "without"), cmd.Flag("without").Changed = typed.Without, typed.Without != nil
	*listFlag(cmd, "failed-stores") = typed.FailedStores
	*listFlag(cmd, "tiflash-stores") = typed.TiFlashStores
	for _, dir := range typed.PD {
		if err := cmd.Flags().Set("pd", dir); err != nil {
			return err
		}
		if _, takesOneDir := cmd.Flag("pd").Value.(*term.OnePlace); takesOneDir {
			a.Args = append([]string{"--pd=" + dir}, a.Args...) // for the far end
			break
		}
	}
	return nil
}

// listFlag returns the value of a flag; an empty one if the command has no such flag.
func listFlag(cmd *cobra.Command, flag string) *term.List {
	if f := cmd.Flag(flag); f != nil {
		return f.Value.(*term.List)
	}
	return new(term.List)
}

func isSet(cmd *cobra.Command, flag string) bool {
	return cmd.Flag(flag) != nil && cmd.Flag(flag).Value.String() == "true"
}

// targetConsole implements ops.Hosts and ops.Screen for one command.
type targetConsole struct {
	*app
	cmd *cobra.Command
}

func (a *app) targetEnv(cmd *cobra.Command) ops.Env {
	c := targetConsole{a, cmd}
	return ops.Env{FS: a.FS, CacheDir: a.CacheDir, Now: a.Now, Hosts: c, Screen: c}
}

func (c targetConsole) Connect(dirs []string) (stores []rpc.Client, errs []error) {
	for _, place := range c.TryReach(dirs) {
		stores, errs = append(stores, c.At(place)), append(errs, place.Err)
	}
	return stores, errs
}

func (c targetConsole) ReadRepairState(ctx context.Context, dirs []string) undo.State {
	return c.State(ctx, c.TryReach(dirs))
}

func (c targetConsole) WriteReports(ctx context.Context, dirs []string, quick bool,
	out io.Writer) error {
	args := datadir.CollectArgs{Now: c.Now(), Quick: quick, RaftLost: isSet(c.cmd, "raft-lost"),
		OnlyIdentifies: true}
	_, err := datadir.AskCollect.All(ctx, c.AtAll(c.TryReach(dirs)), args, out)
	return err
}

func (c targetConsole) LogError(what string, err error) { c.Log.Info(what, "error", err.Error()) }

func (c targetConsole) ShowSteps(steps []restart.Step) { c.ShowDoc(render.RestartDoc(steps)) }

func (c targetConsole) ConfirmStop(stop deploy.Change, question string) error {
	c.showChanges(c.cmd.Name()+" first makes these changes. No data changes yet:", stop)
	return c.confirm(c.cmd.Name(), question, isSet(c.cmd, "yes"))
}

func (c targetConsole) CheckBeforeStop() error {
	if c.checkBeforeStop == nil {
		return nil
	}
	return c.checkBeforeStop()
}
