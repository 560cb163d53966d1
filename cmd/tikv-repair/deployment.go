package main

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/internal/kube"
	"github.com/tikv-repair/tikv-repair/resume"
	"github.com/tikv-repair/tikv-repair/resume/steps"
	"github.com/tikv-repair/tikv-repair/tiup"
)

// With --tiup or --kube, the operator names a cluster instead of its directories. This file wraps
// each command: it selects the servers (nodes), and stops them if necessary. It then runs the
// command with the HOST:DIR arguments and the flags that the operator would otherwise type.

func addDeploymentFlags(f *pflag.FlagSet) {
	f.String("tiup", "", "take all HOST:DIR from this `cluster` of tiup")
	f.String("kube", "", "take all pods from this `ns/name` of tidb-operator")
	f.Var(new(console.List), "without", "leave these hosts, `nodes` or pods out")
}

// addDeploymentSupport wraps the Args and RunE of a command, so that it can take its directories
// from a deployment. For example, "check --tiup prod" runs as "check h1:/data h2:/data ...".
func (a *app) addDeploymentSupport(cmd *cobra.Command) {
	checkArgs, run := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch namesDeployment, has := console.NamesDeployment(cmd), cmd.Flags().Changed; {
		case has("kube") && (has("tiup") || has("rsh")):
			return console.Usagef("--kube reaches the pods with kubectl: leave out --tiup and --rsh")
		case namesDeployment && cmd.Name() == "plan":
			return console.Usagef("plan reads reports, and no hosts: leave --tiup and --kube out")
		case namesDeployment:
			return nil // RunE checks the arguments when the nodes are known
		case has("without"):
			return console.Usagef("--without needs --tiup CLUSTER, or --kube NAMESPACE/CLUSTER")
		}
		return checkArgs(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !console.NamesDeployment(cmd) {
			return run(cmd, args)
		}
		err := a.runDeployed(cmd, args, func(dirs []string) error {
			if err := checkArgs(cmd, dirs); err != nil {
				return err
			}
			return run(cmd, dirs)
		})
		a.remindOfHold(cmd)
		return a.adviseOnNodes(cmd, err)
	}
}

// runDeployed finds the directories of a command, stops their servers if it writes, and runs it.
func (a *app) runDeployed(cmd *cobra.Command, args []string, run func(dirs []string) error) error {
	d, err := a.openDeployment(cmd)
	if err != nil {
		return err
	}
	a.Hosts.Close = func() {
		if err := d.Close(); err != nil {
			a.Warn("%v; %s", err, base.Advice(err))
		}
	}
	// Suggested commands must repeat --tiup or --kube with the value that the deployment gives.
	if err := a.SetHostFlag(d.Topology().Flag); err != nil {
		return err
	}
	// This sets a.deployed: the deployment, together with the nodes selected for this command.
	err = a.selectAndStop(cmd, d, args)
	a.sayLeftOut()
	if err != nil {
		return err
	}
	// docs/fleet/kubernetes/repair.sh sets this variable to only stop the servers, or only start
	// PD.
	if step := os.Getenv(scriptStepEnv); step != "" && a.deployed.stopsServers() {
		return a.runScriptStep(cmd.Context(), step)
	}
	dirs, err := a.setArguments(cmd)
	if err != nil {
		return err
	}
	return run(dirs)
}

// openDeployment is the only function that knows the kinds of deployments.
func (a *app) openDeployment(cmd *cobra.Command) (deploy.Deployment, error) {
	c := deploy.Console{Command: cmd.Name(), Say: a.Say, Warn: a.Warn,
		Ask: func(question string) (bool, error) {
			const assumeYes = false // --yes does not answer these questions
			yes, err := a.Ask(question, assumeYes)
			if errors.Is(err, base.ErrDeclined) {
				return false, nil
			}
			return yes, err
		},
		Reach: func(nodes deploy.Nodes) ([]ask.Store, error) {
			places, err := a.Reach(nodes.Dirs())
			return a.AtAll(places), err // a handle for calls to each directory
		}}
	if f := cmd.Flag("kube"); f.Changed {
		return kube.Open(cmd.Context(), a.FS, f.Value.String(), c)
	}
	return tiup.Open(a.FS, cmd.Flag("tiup").Value.String(), c)
}

// adviseOnNodes replaces the advice of err if a node runs or is empty. The deployment then has
// better advice than the command.
func (a *app) adviseOnNodes(cmd *cobra.Command, err error) error {
	cluster, class := a.deployed, console.ClassOf(err)
	usedNoNode := cluster == nil || (!cluster.entireCluster && cluster.namedByArgs == nil)
	switch {
	case usedNoNode: // keep the advice
	case errors.Is(class, base.ErrInUse) && !errors.Is(err, base.ErrOtherRun):
		// The directory is in use, but not by another run of this tool: its server must stop.
		return advise(err, cluster.AdviseStop(cluster.scope()))
	case errors.Is(class, base.ErrNotStore):
		return a.adviseLost(cmd, err, nil)
	}
	return err
}

// setArguments returns the directories of a command, and sets the flags that name nodes.
func (a *app) setArguments(cmd *cobra.Command) (dirs []string, err error) {
	cluster := a.deployed
	// Suggested commands copy --without from this one. Complete the flag, so that they leave out
	// the same nodes.
	if named := cluster.leftOut.Without(cluster.omittedFromAdvice); len(named) > 0 {
		*listFlag(cmd, "without"), cmd.Flag("without").Changed = cluster.names(named), true
	}
	a.Nodes = cluster.describeNodes()
	if cmd.Name() == "check" && cluster.stopsServers() {
		a.Nodes.Live = a.describeLive(cmd.Context())
	}
	if err := a.setPD(cmd, cluster.pdFlagNodes); err != nil {
		return nil, err
	}
	// The planner needs the nodes in --failed-stores as ids, or as addresses that PD knows.
	if cmd.Name() == "recover" && !cmd.Flags().Changed("pd") {
		err = a.resolveFailedWithoutPD(cmd, cluster.argNodes)
	} else {
		a.useAddressesOfPD(cmd)
	}
	// Note the lost nodes in the user's cache, so that the next command does not wait for them.
	if cluster.isNewRepair && !isSet(cmd, "dry-run") && len(cluster.leftOut) > 0 {
		a.writeNote(steps.LastRepair{LostNodes: cluster.leftOut.IDs()})
	}
	return append(cluster.argNodes.Dirs(), cluster.otherArgs...), err
}

// describeNodes returns the cluster as the commands of package look see it.
func (t *deployed) describeNodes() look.Nodes {
	nodes := look.Nodes{Stores: t.remaining(deploy.TiKV).Dirs(),
		PDs: t.remaining(deploy.PD).Dirs(),
		IDs: map[string]string{}, Gone: t.gone,
		Excluded:     len(t.namedByWithout.Of(deploy.TiKV)) > 0,
		TiFlashNodes: len(t.Nodes.Of(deploy.TiFlash))}
	for _, n := range t.remaining(deploy.TiKV) {
		nodes.IDs[n.Data.String()] = n.ID()
	}
	return nodes
}

// describeLive tells check about the servers that run. If check is about the entire cluster, it
// also takes the running members of PD out of cluster.argNodes, and asks PD over the network
// instead.
func (a *app) describeLive(ctx context.Context) *look.Live {
	cluster := a.deployed
	state := cluster.State()
	live := &look.Live{Running: state.Running.Dirs(), Holds: state.Holds,
		HasMoved: cluster.HasMoved,
		Curl:     cluster.Curl(cluster.firstMember()), Outside: state.Outside}
	if !cluster.entireCluster {
		return live
	}
	// The files of a running PD cannot be read.
	for n, m := range a.askMembers(ctx, cluster.argNodes.Of(deploy.PD)) {
		if m.State == resume.MemberRunning {
			cluster.argNodes, live.PDRuns = cluster.argNodes.Without(deploy.Nodes{n}), true
		}
	}
	if live.PDRuns {
		if answer := a.askRunningPD(ctx); answer.ClusterID != 0 {
			live.PD = answer
		}
	}
	return live
}

// setPD sets the --pd of a command to the directories of members. It fails if one of these is
// empty: its disk may just not be mounted, and only the operator can tell.
func (a *app) setPD(cmd *cobra.Command, members deploy.Nodes) error {
	if wantsStoppedPD(cmd) {
		return a.setStoppedPD(cmd)
	}
	known := a.askMembers(cmd.Context(), members)
	empty := members.Where(func(n deploy.Node) bool { return known[n].State == resume.MemberEmpty })
	if len(empty) > 0 {
		return &base.Error{Class: base.ErrNotStore, Op: "read PD",
			Path: strings.Join(empty.Dirs(), ", "), Reason: "there are no data of a cluster",
			Advice: advice.Say("mount the disks; only if they are lost for ever, add: `--without %s`",
				strings.Join(empty.IDs(), ","))}
	}
	return addPDFlags(cmd, members)
}

// wantsStoppedPD tells whether the command has no --pd and can do without it, but makes use of a
// member that happens to be stopped.
func wantsStoppedPD(cmd *cobra.Command) bool {
	has := cmd.Flags().Changed
	if has("pd") {
		return false
	}
	switch cmd.Name() {
	case "compare", "mend":
		return true
	case "check":
		return has("for")
	case "inspect":
		return has("space")
	}
	return false
}

// setStoppedPD sets --pd to the members that are stopped, if there are any.
func (a *app) setStoppedPD(cmd *cobra.Command) error {
	members := a.deployed.remaining(deploy.PD)
	known := a.askMembers(cmd.Context(), members)
	stopped := members.Where(func(n deploy.Node) bool {
		return known[n].State == resume.MemberStopped
	})
	if _, takesOneDir := cmd.Flag("pd").Value.(*console.OnePlace); takesOneDir && len(stopped) > 0 {
		stopped = stopped[:1]
		a.Args = append([]string{"--pd=" + stopped.Dirs()[0]}, a.Args...) // for the far end
	}
	return addPDFlags(cmd, stopped)
}

func addPDFlags(cmd *cobra.Command, members deploy.Nodes) error {
	for _, dir := range members.Dirs() {
		if err := cmd.Flags().Set("pd", dir); err != nil {
			return err
		}
	}
	return nil
}

// listFlag returns the value of a flag; an empty one if the command has no such flag.
func listFlag(cmd *cobra.Command, flag string) *console.List {
	if f := cmd.Flag(flag); f != nil {
		return f.Value.(*console.List)
	}
	return new(console.List)
}

func isSet(cmd *cobra.Command, flag string) bool {
	return cmd.Flag(flag) != nil && cmd.Flag(flag).Value.String() == "true"
}
