package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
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
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/resume"
	"github.com/tikv-repair/tikv-repair/resume/steps"
	"github.com/tikv-repair/tikv-repair/tiup"
)

// deployed is the cluster of --tiup or --kube, as far as this run uses it. A node is one server of
// that cluster: TiKV, PD, or a client such as TiDB.
//
// Before the command runs, selectNodes fills this type: it decides which nodes the command gets,
// and which are left out, mostly because they are lost. setArguments then turns the nodes into the
// HOST:DIR arguments and flags that the operator would otherwise type.
type deployed struct {
	deploy.Deployment
	deploy.Topology
	// leftOut are all nodes that the run does not use, for any reason; leaveOut adds to them. The
	// other two lists are parts of leftOut.
	//
	// namedByWithout are the nodes that the operator has typed after --without.
	//
	// implied are the nodes that suggested commands do not get in their --without. Most need no
	// flag, because the next command leaves them out by itself. Others are only silent or empty,
	// and the operator must decide whether they are lost.
	leftOut, namedByWithout, omittedFromAdvice deploy.Nodes
	// leftOutLines has a line for the screen for each group of nodes that leaveOut has added.
	leftOutLines []string
	// lastRepair is the newest repair of the cluster. lostAtLastRepair is the part of leftOut that
	// this repair has given up. leaveOutLostEarlier sets both, and also notedLost and tried.
	lastRepair       steps.LastRepair
	lostAtLastRepair deploy.Nodes
	// notedLost are the nodes that the lostNote in this user's cache calls lost.
	notedLost deploy.Nodes
	// gone describes the silent or empty nodes that check goes on without. Nobody has declared them
	// lost yet. leaveOutGone sets it.
	gone look.Gone
	// tried are the nodes that the run has tried to reach.
	tried deploy.Nodes
	// recordsLeftOut is true for recover and reset. They record the nodes that they leave out, so
	// that the commands in afterRepair need no --without.
	recordsLeftOut bool
	// entireCluster is true if the command has no arguments. Otherwise chosen are the nodes that
	// the arguments name.
	entireCluster bool
	namedByArgs   deploy.Nodes
	// argNodes are the nodes that become the arguments of the command, and members those for its
	// --pd. otherArgs are its arguments that name no node.
	argNodes, pdFlagNodes deploy.Nodes
	otherArgs             []string
	// livePD caches the answer of askRunningPD; nil before its first call.
	livePD *pdstate.Summary
}

// scope returns the part of the cluster that the run is about.
func (t *deployed) scope() deploy.Scope {
	return deploy.Scope{Nodes: slices.Concat(t.argNodes, t.pdFlagNodes), Out: t.leftOut,
		Named: t.namedByArgs,
		Whole: t.hasAllStores()}
}

// remaining returns the nodes of these roles that are not left out.
func (t *deployed) remaining(roles ...deploy.Role) deploy.Nodes {
	return t.Nodes.Of(roles...).Without(t.leftOut)
}

// hasAllStores tells whether the command gets every store that is not left out. That is so if it
// has no arguments, or if they name all these stores.
func (t *deployed) hasAllStores() bool {
	return t.entireCluster || len(t.remaining(deploy.TiKV).Without(t.namedByArgs)) == 0
}

var (
	// pdAsArgument are the commands that take the directories of PD among those of the stores.
	pdAsArgument = []string{"inspect", "check", "status", "undo", "clean", "discard"}
	// pdAsFlag are the commands that get them with --pd.
	pdAsFlag = []string{"recover", "reset", "collect", "apply"}
	// pdIfStopped are the commands that can do without PD, and get the members that are stopped.
	// If the value is not empty, the command reads PD only with the flag of that name.
	pdIfStopped = map[string]string{"compare": "", "mend": "", "check": "for", "inspect": "space"}
	// flagsWithDir take a data directory, and no name of a node.
	flagsWithDir = []string{"--pd", "--other-store", "--from"}
	// afterRepair are the commands that are about the last repair.
	afterRepair = []string{"resume", "status", "undo", "clean", "discard"}
)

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
		// If a node runs or is empty, the deployment has better advice than the command.
		switch t, class := a.deployed, console.ClassOf(err); {
		case t == nil || (!t.entireCluster && t.namedByArgs == nil): // the command has used no node
		case errors.Is(class, base.ErrInUse) && !errors.Is(err, base.ErrOtherRun):
			return advise(err, t.AdviseStop(t.scope()))
		case errors.Is(class, base.ErrNotStore):
			return a.adviseLost(cmd, err, nil)
		}
		return err
	}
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
			stores, err := a.Reach(nodes.Dirs())
			return a.AtAll(stores), err
		}}
	if f := cmd.Flag("kube"); f.Changed {
		return kube.Open(cmd.Context(), a.FS, f.Value.String(), c)
	}
	return tiup.Open(a.FS, cmd.Flag("tiup").Value.String(), c)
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
	if err := a.SetHostFlag(d.Topology().Flag); err != nil {
		return err
	}
	err = a.selectAndStop(cmd, d, args)
	a.sayLeftOut()
	if err != nil {
		return err
	}
	// The repair script for Kubernetes sets this variable to run only one part of a command.
	if step := os.Getenv(scriptStep); step != "" && a.deployed.stopsServers() {
		return a.runScriptStep(cmd.Context(), step)
	}
	dirs, err := a.setArguments(cmd)
	if err != nil {
		return err
	}
	return run(dirs)
}

// selectNodes decides which nodes the command gets, connects to them, and stores the result in
// a.deployed. It fails if a needed node does not answer. Only status goes on in that case.
func (a *app) selectNodes(cmd *cobra.Command, d deploy.Deployment, args []string) (err error) {
	t := &deployed{Deployment: d, Topology: d.Topology(),
		recordsLeftOut: cmd.Name() == "recover" || cmd.Name() == "reset"}
	a.deployed, a.Hosts.Route, a.Hosts.Shorten = t, t.route, t.shorten
	// If a repair keeps pods stopped (a hold), commands such as resume work on these pods.
	if args, err = t.argsDuringHold(cmd, args); err != nil {
		return err
	}
	t.entireCluster = len(args) == 0
	for _, name := range *listFlag(cmd, "without") {
		if len(t.Nodes.Named(name)) == 0 {
			return t.unknownNodeError(name)
		}
	}
	t.namedByWithout = t.leaveOut(t.Nodes.Named(*listFlag(cmd, "without")...), "--without")
	// --failed-stores leaves out stores, too. lostHosts are the entire hosts among its values.
	lostHosts := t.leaveOutFailed(listFlag(cmd, "failed-stores"))
	if t.otherArgs, err = t.resolveArgs(args); err != nil {
		return err
	}
	// If resume has only the last held servers to start, it needs no directory.
	if cmd.Name() == "resume" && t.onlyHoldRemains() {
		t.leaveOutAsHoldDid(cmd)
		return nil
	}
	nodes, members := t.nodesOf(cmd)
	// The usage line of a command for several stores ends with "DIR…" instead.
	if len(nodes) > 1 && strings.HasSuffix(cmd.Use, " DIR") {
		return console.Usagef("%s works on one store: name one of %s", cmd.Name(),
			strings.Join(nodes.IDs(), ", "))
	}
	if err := a.reachNodes(cmd, slices.Concat(nodes, members), lostHosts); err != nil {
		return err
	}
	t.argNodes, t.pdFlagNodes = nodes.Without(t.leftOut), members.Without(t.leftOut)
	return nil
}

// setArguments returns the directories of a command, and sets the flags that name nodes.
func (a *app) setArguments(cmd *cobra.Command) (dirs []string, err error) {
	t := a.deployed
	// Suggested commands copy --without from this one. Complete the flag, so that they leave out
	// the same nodes.
	if named := t.leftOut.Without(t.omittedFromAdvice); len(named) > 0 {
		*listFlag(cmd, "without"), cmd.Flag("without").Changed = t.names(named), true
	}
	a.Nodes = look.Nodes{Stores: t.remaining(deploy.TiKV).Dirs(),
		PDs: t.remaining(deploy.PD).Dirs(),
		IDs: map[string]string{}, Gone: t.gone, Excluded: len(t.namedByWithout.Of(deploy.TiKV)) > 0}
	for _, n := range t.remaining(deploy.TiKV) {
		a.Nodes.IDs[n.Data.String()] = n.ID()
	}
	if cmd.Name() == "check" && t.stopsServers() {
		a.Nodes.Live = a.describeLive(cmd.Context())
	}
	if err := a.setPD(cmd, t.pdFlagNodes); err != nil {
		return nil, err
	}
	// The planner needs the nodes in --failed-stores as ids, or as addresses that PD knows.
	if cmd.Name() == "recover" && !cmd.Flags().Changed("pd") {
		err = a.resolveFailedWithoutPD(cmd, t.argNodes)
	} else {
		a.useAddressesOfPD(cmd)
	}
	// Note the lost nodes in the user's cache, so that the next command does not wait for them.
	if t.recordsLeftOut && !isSet(cmd, "dry-run") && len(t.leftOut) > 0 {
		a.writeNote(steps.LastRepair{LostNodes: t.leftOut.IDs()})
	}
	return append(t.argNodes.Dirs(), t.otherArgs...), err
}

// nodesOf returns the nodes for the arguments of a command, and those that it needs for --pd.
func (t *deployed) nodesOf(cmd *cobra.Command) (nodes, members deploy.Nodes) {
	name := cmd.Name()
	nodes = t.namedByArgs
	if t.entireCluster {
		nodes = t.remaining(deploy.TiKV)
		// resume reads the directories of PD until it has started PD. The commands of pdAsArgument
		// read them too, except with --space or --checksums: these are about the stores, and PD may
		// run.
		startsPD := name == "resume" && !t.State().HasStarted(deploy.PD)
		onlyStores := isSet(cmd, "space") || isSet(cmd, "checksums")
		takesPD := slices.Contains(pdAsArgument, name) && !onlyStores
		if startsPD || takesPD {
			nodes = t.remaining(deploy.TiKV, deploy.PD)
		}
	}
	if !slices.Contains(pdAsFlag, name) {
		return nodes, nil
	}
	members, nodes = nodes.Of(deploy.PD), nodes.Of(deploy.TiKV)
	// If the operator has named no member, --pd gets all of them. collect --answer needs none, and
	// neither does apply on only some stores.
	namesPD := len(members) > 0 || cmd.Flags().Changed("pd")
	appliesToSome := name == "apply" && !t.entireCluster
	if !namesPD && !cmd.Flags().Changed("answer") && !appliesToSome {
		members = t.remaining(deploy.PD)
	}
	return nodes, members
}

// setPD sets the --pd of a command to the directories of members. It fails if one of these is
// empty: its disk may just not be mounted, and only the operator can tell.
func (a *app) setPD(cmd *cobra.Command, members deploy.Nodes) error {
	// A command that can do without PD gets the members that are stopped, unless the operator has
	// given --pd.
	neededFlag, canDoWithout := pdIfStopped[cmd.Name()]
	readsPD := neededFlag == "" || cmd.Flags().Changed(neededFlag)
	optional := canDoWithout && readsPD && !cmd.Flags().Changed("pd")
	if optional {
		members = a.deployed.remaining(deploy.PD)
	}
	known := a.askMembers(cmd.Context(), members)
	if optional {
		members = members.Where(func(n deploy.Node) bool {
			return known[n].State == resume.MemberStopped
		})
		// The --pd of some commands takes a single directory.
		if _, one := cmd.Flag("pd").Value.(*console.OnePlace); one && len(members) > 0 {
			members = members[:1]
			a.Args = append([]string{"--pd=" + members.Dirs()[0]}, a.Args...) // for the far end
		}
	}
	empty := members.Where(func(n deploy.Node) bool { return known[n].State == resume.MemberEmpty })
	if len(empty) > 0 {
		return &base.Error{Class: base.ErrNotStore, Op: "read PD",
			Path: strings.Join(empty.Dirs(), ", "), Reason: "there are no data of a cluster",
			Advice: advice.Say("mount the disks; only if they are lost for ever, add: `--without %s`",
				strings.Join(empty.IDs(), ","))}
	}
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

func (t *deployed) unknownNodeError(name string) error {
	return &base.Error{Class: base.ErrUsage, Op: "usage",
		Reason: fmt.Sprintf("cluster %s has no node %s", t.Name, name),
		Advice: advice.Words("name a host, or one of " + strings.Join(t.Nodes.Of(deploy.TiKV,
			deploy.PD).IDs(), ", "))}
}

// resolveArgs adds the nodes that args name to t.namedByArgs, and returns the other arguments.
// These must be paths. A word without a slash that is neither a node nor an existing file is an
// error.
func (t *deployed) resolveArgs(args []string) (others []string, err error) {
	for _, arg := range args {
		named := t.Nodes.Of(deploy.TiKV, deploy.PD).Named(arg)
		if stores := named.Of(deploy.TiKV); len(stores) > 0 { // a host means its stores
			named = stores
		}
		if len(named) == 0 && !strings.Contains(arg, "/") {
			if there, _ := base.Exists(base.NewOS(), arg); !there {
				return nil, t.unknownNodeError(arg)
			}
		}
		t.namedByArgs = append(t.namedByArgs, named.Without(t.namedByArgs)...)
		if len(named) == 0 {
			others = append(others, arg)
		}
	}
	return others, nil
}

// shorten takes the directories out of a suggested command, if --tiup or --kube alone selects the
// same nodes. It then also drops --pd-url, and a --without that the repair records.
//
// For example, "undo --tiup prod h1:/data h2:/data" becomes "undo --tiup prod", if these two are
// all stores that are not left out.
func (t *deployed) shorten(command []advice.Arg) []advice.Arg {
	// Copy the command without its directories. Track the stores that it does not name.
	var short []advice.Arg
	unnamed := t.remaining(deploy.TiKV)
	for _, arg := range command {
		named := t.remaining(deploy.TiKV, deploy.PD).Named(arg.Text)
		switch {
		case arg.Kind == advice.Dir && len(named) > 0:
			unnamed = unnamed.Without(named)
		case arg.Kind == advice.Dir: // it belongs to no node that is left
			return t.withPodNames(command)
		case arg.Text == "DIR…":
			unnamed = nil
		case !strings.HasPrefix(arg.Text, "PD-DIR"):
			short = append(short, arg)
			continue
		}
		// A directory or its placeholder was dropped. Drop its flag, too.
		if n := len(short) - 1; short[n].Text == "--pd" {
			short = short[:n]
		}
	}
	// A command for only some stores must name them. But resume finds held servers itself.
	if len(unnamed) > 0 {
		resumesHold := command[0].Text == "resume" && t.isHolding()
		if !resumesHold {
			return t.withPodNames(command)
		}
	}
	if i := slices.Index(short, advice.Arg{Text: "--pd-url"}); i >= 0 {
		short = slices.Delete(short, i, i+2)
	}
	if i := slices.Index(short, advice.Arg{Text: "--without"}); i >= 0 && t.recordsLeftOut &&
		slices.Contains(afterRepair, short[0].Text) {
		return slices.Delete(short, i, i+2)
	}
	return short
}

// withPodNames names the directories in a command by their pods, if they have one.
func (t *deployed) withPodNames(command []advice.Arg) []advice.Arg {
	command = slices.Clone(command)
	for i, arg := range command {
		named := t.Nodes.Named(arg.Text)
		isValue := i > 0 && slices.Contains(flagsWithDir, command[i-1].Text)
		// A node whose id is just its host name is a pod.
		if arg.Kind == advice.Dir && !isValue && len(named) == 1 && named[0].ID() == named[0].Host {
			command[i].Text = named[0].ID()
		}
	}
	return command
}

// clientsToStart returns the remaining clients of these roles that may start. It skips a client
// that a scale-out has not started yet (New). It also skips a client that a scale-in is removing
// (Offline): a start would bring such a Pump or Drainer back. TiFlash is the exception, because it
// has to run until PD has moved its replicas away.
func (t *deployed) clientsToStart(roles ...deploy.Role) deploy.Nodes {
	return t.remaining(roles...).Where(func(n deploy.Node) bool {
		return !n.New && (!n.Offline || n.Role == deploy.TiFlash)
	})
}

// withNext replaces the advice of an error. first has the new advice. Unwrap lists it first, so
// that a search of the error tree finds it before the old advice.
type withNext struct {
	error
	first *base.Error
}

func (e withNext) Unwrap() []error { return []error{e.first, e.error} }

// advise returns err with next as its next step. The text and the class stay the same.
func advise(err error, next advice.Text) error {
	return withNext{err, &base.Error{Class: console.ClassOf(err), Advice: next}}
}
