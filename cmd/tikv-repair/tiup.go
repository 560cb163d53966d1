package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/resume"
	"github.com/tikv-repair/tikv-repair/resume/steps"
	"github.com/tikv-repair/tikv-repair/tiup"
)

// tiupRun is the cluster of --tiup, as far as this run uses it.
type tiupRun struct {
	*tiup.Cluster
	// out are all nodes that the run leaves out. --without names those that are excluded. Later
	// commands leave out the implied ones by themselves.
	out, excluded, implied tiup.Nodes
	// reasons say why, for the screen.
	reasons []string
	// last is the newest repair of the cluster. Because of it, the nodes lost are out.
	last steps.LastRepair
	lost tiup.Nodes
	// doubted are the nodes that were lost when this user last looked: see lostNote.
	doubted tiup.Nodes
	// gone are the nodes that check goes on without.
	gone look.Gone
	// tried are the nodes that the run has tried to reach.
	tried tiup.Nodes
	// records: the run is a repair, and tells the commands afterRepair which nodes are out.
	records bool
	// whole: there are no arguments. Otherwise chosen are the nodes that they name.
	whole  bool
	chosen tiup.Nodes
}

// left returns the nodes of these roles that are not left out.
func (t *tiupRun) left(roles ...tiup.Role) tiup.Nodes { return t.Nodes.Of(roles...).Without(t.out) }

// allStores tells whether the run has all stores that are left.
func (t *tiupRun) allStores() bool {
	return t.whole || len(t.left(tiup.TiKV).Without(t.chosen)) == 0
}

var (
	// pdAsArgument are the commands that take the directories of PD among those of the stores.
	pdAsArgument = []string{"inspect", "check", "status", "undo", "clean", "discard"}
	// pdAsFlag are the commands that get them with --pd.
	pdAsFlag = []string{"recover", "reset", "collect", "apply"}
	// pdIfStopped are the commands that can do without PD, and get the members that are stopped.
	// Some read them only with this flag.
	pdIfStopped = map[string]string{"compare": "", "mend": "", "check": "for", "inspect": "space"}
	// afterRepair are the commands that are about the last repair.
	afterRepair = []string{"resume", "status", "undo", "clean", "discard"}
)

func addTiupFlags(f *pflag.FlagSet) {
	f.String("tiup", "", "take all HOST:DIR from this `cluster` of tiup")
	f.Var(new(console.List), "without", "leave these hosts or `nodes` of --tiup out")
}

// withTiup lets a command take its directories from tiup.
func (a *app) withTiup(cmd *cobra.Command) {
	check, run := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch on := cmd.Flag("tiup").Changed; {
		case on && cmd.Name() == "plan":
			return console.Usagef("plan reads reports, and no hosts: leave --tiup out")
		case on:
			return nil
		case cmd.Flag("without").Changed:
			return console.Usagef("--without needs --tiup CLUSTER")
		}
		return check(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flag("tiup").Changed {
			return run(cmd, args)
		}
		args, err := a.tiupArgs(cmd, args)
		if err == nil {
			err = check(cmd, args)
		}
		if err == nil {
			err = run(cmd, args)
		}
		switch t, class := a.tiup, console.ClassOf(err); {
		case t == nil || !t.whole && t.chosen == nil:
		case errors.Is(class, base.ErrInUse) && !errors.Is(err, base.ErrOtherRun):
			return advise(err, t.stopAdvice())
		case errors.Is(class, base.ErrNotStore):
			return a.adviseLost(cmd, err, nil)
		}
		return err
	}
}

// tiupArgs returns the directories of a command, and sets its --pd. Except for status, all of
// them have answered.
func (a *app) tiupArgs(cmd *cobra.Command, args []string) ([]string, error) {
	c, err := tiup.Load(a.FS, tiup.Home(), cmd.Flag("tiup").Value.String())
	if err != nil {
		return nil, err
	}
	t := &tiupRun{Cluster: c, whole: len(args) == 0,
		records: cmd.Name() == "recover" || cmd.Name() == "reset"}
	a.tiup, a.Hosts.SSHFlags = t, t.sshFlags
	for _, name := range *list(cmd, "without") {
		if len(c.Nodes.Named(name)) == 0 {
			return nil, t.unknown(name)
		}
	}
	t.excluded = t.leave(c.Nodes.Named(*list(cmd, "without")...), "--without")
	lostHosts := t.takeFailed(list(cmd, "failed-stores"))
	others, err := t.choose(args)
	if err != nil {
		return nil, err
	}
	nodes, members := t.nodesOf(cmd)
	if len(nodes) > 1 && strings.HasSuffix(cmd.Use, " DIR") {
		return nil, console.Usagef("%s works on one store: name one of %s", cmd.Name(),
			strings.Join(nodes.IDs(), ", "))
	}
	if err := a.reachNodes(cmd, slices.Concat(nodes, members), lostHosts); err != nil {
		return nil, err
	}
	nodes, members = nodes.Without(t.out), members.Without(t.out)
	if named := t.out.Without(t.implied); len(named) > 0 {
		*list(cmd, "without"), cmd.Flag("without").Changed = t.names(named), true
	}
	a.Hosts.Shorten = t.shorten
	a.Nodes = look.Nodes{Stores: t.left(tiup.TiKV).Dirs(), PDs: t.left(tiup.PD).Dirs(),
		IDs: map[string]string{}, Gone: t.gone, Excluded: len(t.excluded.Of(tiup.TiKV)) > 0}
	for _, n := range t.left(tiup.TiKV) {
		a.Nodes.IDs[n.Data.String()] = n.ID()
	}
	if err := a.refuseUnits(cmd, slices.Concat(nodes, members)); err != nil {
		return nil, err
	}
	if err := a.setPD(cmd, members); err != nil {
		return nil, err
	}
	if cmd.Name() == "recover" && !cmd.Flags().Changed("pd") {
		err = a.failedWithoutPD(cmd, nodes)
	}
	if t.records && !isSet(cmd, "dry-run") && len(t.out) > 0 {
		a.writeNote(steps.LastRepair{LostNodes: t.out.IDs()})
	}
	return append(nodes.Dirs(), others...), err
}

// nodesOf returns the nodes for the arguments of a command, and those that it needs for --pd.
func (t *tiupRun) nodesOf(cmd *cobra.Command) (nodes, members tiup.Nodes) {
	name := cmd.Name()
	if nodes = t.chosen; t.whole {
		nodes = t.left(tiup.TiKV)
		// --space and --checksums are about the stores, and PD may run.
		if name == "resume" || slices.Contains(pdAsArgument, name) && !isSet(cmd, "space") &&
			!isSet(cmd, "checksums") {
			nodes = t.left(tiup.TiKV, tiup.PD)
		}
	}
	if !slices.Contains(pdAsFlag, name) {
		return nodes, nil
	}
	members, nodes = nodes.Of(tiup.PD), nodes.Of(tiup.TiKV)
	// apply changes some stores without PD.
	if len(members) == 0 && !cmd.Flags().Changed("pd") && !cmd.Flags().Changed("answer") &&
		(t.whole || name != "apply") {
		members = t.left(tiup.PD)
	}
	return nodes, members
}

// setPD gives a command its --pd. members are those that it needs.
func (a *app) setPD(cmd *cobra.Command, members tiup.Nodes) error {
	with, optional := pdIfStopped[cmd.Name()]
	optional = optional && !cmd.Flags().Changed("pd") && (with == "" || cmd.Flags().Changed(with))
	if optional {
		members = a.tiup.left(tiup.PD)
	}
	known := a.askMembers(cmd.Context(), members)
	if optional {
		members = members.Where(func(n tiup.Node) bool {
			return known[n].State == resume.MemberStopped
		})
		if _, one := cmd.Flag("pd").Value.(*console.OnePlace); one && len(members) > 0 {
			members = members[:1]
			a.Args = append([]string{"--pd=" + members.Dirs()[0]}, a.Args...) // for the far end
		}
	}
	empty := members.Where(func(n tiup.Node) bool { return known[n].State == resume.MemberEmpty })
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

// list returns the value of a flag; an empty one if the command has no such flag.
func list(cmd *cobra.Command, flag string) *console.List {
	if f := cmd.Flag(flag); f != nil {
		return f.Value.(*console.List)
	}
	return new(console.List)
}

func isSet(cmd *cobra.Command, flag string) bool {
	return cmd.Flag(flag) != nil && cmd.Flag(flag).Value.String() == "true"
}

func (t *tiupRun) unknown(name string) error {
	return &base.Error{Class: base.ErrUsage, Op: "usage",
		Reason: fmt.Sprintf("cluster %s has no node %s", t.Name, name),
		Advice: advice.Words("name a host, or one of " + strings.Join(t.Nodes.Of(tiup.TiKV,
			tiup.PD).IDs(), ", "))}
}

// choose finds the nodes that arguments name. It returns the other arguments.
func (t *tiupRun) choose(args []string) (others []string, err error) {
	for _, arg := range args {
		named := t.Nodes.Of(tiup.TiKV, tiup.PD).Named(arg)
		if stores := named.Of(tiup.TiKV); len(stores) > 0 { // a host means its stores
			named = stores
		}
		if len(named) == 0 && !strings.Contains(arg, "/") {
			if there, _ := base.Exists(base.NewOS(), arg); !there {
				return nil, t.unknown(arg)
			}
		}
		if t.chosen = append(t.chosen, named.Without(t.chosen)...); len(named) == 0 {
			others = append(others, arg)
		}
	}
	return others, nil
}

// shorten takes the directories out of a suggested command, if --tiup alone means the same.
func (t *tiupRun) shorten(command []advice.Arg) []advice.Arg {
	var short []advice.Arg
	missing := t.left(tiup.TiKV)
	for _, arg := range command {
		named := t.left(tiup.TiKV, tiup.PD).Named(arg.Text)
		switch {
		case arg.Kind == advice.Dir && len(named) > 0:
			missing = missing.Without(named)
		case arg.Kind == advice.Dir:
			return command
		case arg.Text == "DIR…":
			missing = nil
		case !strings.HasPrefix(arg.Text, "PD-DIR"):
			short = append(short, arg)
			continue
		}
		if n := len(short) - 1; short[n].Text == "--pd" {
			short = short[:n]
		}
	}
	if len(missing) > 0 {
		return command
	}
	if i := slices.Index(short, advice.Arg{Text: "--pd-url"}); i >= 0 {
		short = slices.Delete(short, i, i+2)
	}
	if i := slices.Index(short, advice.Arg{Text: "--without"}); i >= 0 && t.records &&
		slices.Contains(afterRepair, short[0].Text) {
		return slices.Delete(short, i, i+2)
	}
	return short
}

var askUnit = ask.New("tiup/unit",
	func(j look.Job, ctx context.Context, units map[string]tiup.Unit) (tiup.UnitState, error) {
		return units[j.Name].State(ctx), nil
	})

// refuseUnits refuses a change while systemd would start a server. One that crashes holds no lock
// most of the time, and would start as soon as the repair is done.
func (a *app) refuseUnits(cmd *cobra.Command, nodes tiup.Nodes) error {
	if cmd.Flag("yes") == nil || isSet(cmd, "dry-run") || isSet(cmd, "space") ||
		cmd.Name() == "resume" || cmd.Name() == "discard" {
		return nil
	}
	stores, err := a.Reach(nodes.Dirs())
	if err != nil {
		return err
	}
	units := map[string]tiup.Unit{}
	for i, n := range nodes {
		units[stores[i].Name] = tiup.Unit{Name: n.Unit(), User: a.tiup.UserUnits}
	}
	states, err := askUnit.All(cmd.Context(), a.AtAll(stores), units, nil)
	if err != nil {
		return err
	}
	state := func(n tiup.Node) tiup.UnitState { return states[slices.Index(nodes, n)] }
	if on := nodes.Where(func(n tiup.Node) bool { return state(n).Active }); len(on) > 0 {
		return &base.Error{Class: base.ErrInUse, Op: cmd.Name(),
			Reason: "systemd keeps these servers running: " + strings.Join(on.IDs(), ", ") +
				"; nothing was written"}
	}
	if on := nodes.Where(func(n tiup.Node) bool { return state(n).Enabled }); len(on) > 0 &&
		a.tiup.allStores() {
		a.Warn("a reboot would start servers too early. To prevent it:\n  %s",
			a.tiup.Command("disable", on))
	}
	return nil
}

var (
	// earlyClients start as soon as TiKV serves. A TiDB that writes a binlog needs Pump.
	earlyClients = []tiup.Role{tiup.Pump, tiup.TiDB}
	// lateClients have copies or jobs from before the repair, so the operator starts them.
	lateClients = []tiup.Role{tiup.TiFlash, tiup.CDC, tiup.KVCDC, tiup.Drainer, tiup.SparkMaster,
		tiup.SparkWorker}
	// clients are the roles that read or write the data of TiKV. TiProxy reaches only TiDB.
	clients = slices.Concat(earlyClients, lateClients)
)

var (
	// ofPD are PD and its microservices.
	ofPD    = []tiup.Role{tiup.PD, tiup.TSO, tiup.Scheduling, tiup.Router, tiup.Resources}
	servers = append(slices.Clone(ofPD), tiup.TiKV)
)

// toStart returns the clients of these roles that may start. A Pump or a Drainer that a scale-in
// has taken offline would come back. TiFlash has to run until PD has moved its replicas away.
func (t *tiupRun) toStart(roles ...tiup.Role) tiup.Nodes {
	return t.left(roles...).Where(func(n tiup.Node) bool {
		return !n.New && (!n.Offline || n.Role == tiup.TiFlash)
	})
}

// stopAdvice returns the lines that stop the servers of this run, and keep them stopped.
func (t *tiupRun) stopAdvice() advice.Text {
	// Clients have lines of their own: tiup ends at a host that does not answer.
	lines := slices.Concat(t.Stop(t.left(clients...)), t.Stop(t.left(servers...)))
	if !t.allStores() {
		lines = []tiup.Command{t.Command("stop", t.chosen)}
	}
	text := "stop the servers with these lines, and run the same command again"
	if t.Locked {
		text += "\n    " + t.Unlock()
	}
	for _, l := range lines {
		text += "\n    " + l.String()
	}
	return advice.Words(text)
}

// withNext is an error with another next step.
type withNext struct {
	error
	first *base.Error
}

func (e withNext) Unwrap() []error { return []error{e.first, e.error} }

func advise(err error, next advice.Text) error {
	return withNext{err, &base.Error{Class: console.ClassOf(err), Advice: next}}
}
