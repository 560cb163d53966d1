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
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/restart/steps"
	"github.com/tikv-repair/tikv-repair/tiup"
)

// tiupRun is the cluster of --tiup, as far as this run uses it.
type tiupRun struct {
	*tiup.Cluster
	// out are the nodes that are lost, or that --without names.
	out tiup.Nodes
	// whole: there are no arguments. Otherwise chosen are the nodes that they name.
	whole  bool
	chosen tiup.Nodes
}

// left returns the nodes of these roles that are not left out.
func (t *tiupRun) left(roles ...tiup.Role) tiup.Nodes { return t.Nodes.Of(roles...).Without(t.out) }

var (
	// pdAsArgument are the commands that take the directories of PD among those of the stores.
	pdAsArgument = []string{"inspect", "check", "status", "undo", "clean", "discard"}
	// pdAsFlag are the commands that get them with --pd.
	pdAsFlag = []string{"recover", "reset", "collect"}
	// afterRepair are the commands that learn from the last repair which nodes are lost.
	afterRepair = []string{"resume", "status", "undo", "discard"}
)

func addTiupFlags(f *pflag.FlagSet) {
	f.String("tiup", "", "take all HOST:DIR from this `cluster` of tiup")
	f.Var(new(console.List), "without", "leave these hosts or `nodes` of --tiup out")
	f.Lookup("without").Annotations = map[string][]string{console.Rare: nil}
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
		if errors.Is(console.ClassOf(err), base.ErrInUse) && a.tiup != nil &&
			(a.tiup.whole || a.tiup.chosen != nil) {
			return advise(err, a.tiup.stopAdvice())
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
	t := &tiupRun{Cluster: c, whole: len(args) == 0}
	a.tiup, a.Hosts.SSHFlags = t, c.SSHFlags
	for _, name := range *list(cmd, "without") {
		if len(c.Nodes.Named(name)) == 0 {
			return nil, t.unknown(name)
		}
		t.out = append(t.out, c.Nodes.Named(name)...)
	}
	lostHosts := t.takeFailed(list(cmd, "failed-stores"))
	others, err := t.choose(args)
	if err != nil {
		return nil, err
	}
	withPD := slices.Contains(pdAsFlag, cmd.Name()) && !cmd.Flags().Changed("pd") &&
		!cmd.Flags().Changed("answer")
	nodes := t.chosen
	if t.whole {
		nodes = t.left(tiup.TiKV)
		if slices.Contains(pdAsArgument, cmd.Name()) && !isSet(cmd, "space") ||
			cmd.Name() == "resume" {
			nodes = t.left(tiup.TiKV, tiup.PD)
		}
	}
	if len(nodes) > 1 && strings.HasSuffix(strings.TrimSuffix(cmd.Use, " [-o RESULT]"), " DIR") {
		return nil, console.Usagef("%s works on one store: name one of %s", cmd.Name(),
			strings.Join(nodes.IDs(), ", "))
	}
	used := nodes
	if withPD {
		used = slices.Concat(nodes, t.left(tiup.PD))
	}
	if err := a.reachNodes(cmd, used, lostHosts); err != nil {
		return nil, err
	}
	if withPD {
		for _, dir := range t.left(tiup.PD).Dirs() {
			if err := cmd.Flags().Set("pd", dir); err != nil {
				return nil, err
			}
		}
	}
	if failed := list(cmd, "failed-stores"); withPD && len(t.left(tiup.PD)) == 0 {
		// Only PD knows the ids of addresses. The planner names the stores that nobody has named.
		*failed = slices.DeleteFunc(*failed, func(s string) bool { return len(t.out.Named(s)) > 0 })
	}
	if len(t.out) > 0 {
		*list(cmd, "without"), cmd.Flag("without").Changed = t.outNames(), true
	}
	a.Hosts.Shorten = t.shorten
	return append(nodes.Without(t.out).Dirs(), others...), a.refuseUnits(cmd, used.Without(t.out))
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
		Next: "name a host, or one of " +
			strings.Join(t.Nodes.Of(tiup.TiKV, tiup.PD).IDs(), ", ")}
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

// takeFailed leaves out the stores of --failed-stores, and gives them the addresses that PD knows.
// It returns the hosts that are named as a whole.
func (t *tiupRun) takeFailed(failed *console.List) (hosts []string) {
	var names []string
	for _, name := range *failed {
		stores := t.Nodes.Of(tiup.TiKV).Named(name)
		if len(stores) == 0 || name == string(tiup.TiKV) {
			names = append(names, name)
			continue
		}
		for _, n := range stores {
			names = append(names, n.Advertised)
		}
		if t.out = append(t.out, stores...); stores[0].OnHost(name) {
			hosts = append(hosts, stores[0].Host)
		}
	}
	*failed = names
	return hosts
}

// reachNodes starts the far ends of nodes. A node may fail to answer only if the operator, now or
// at the last repair, has said that it is lost.
func (a *app) reachNodes(cmd *cobra.Command, nodes tiup.Nodes, lostHosts []string) error {
	t := a.tiup
	stores := a.TryReach(nodes.Dirs())
	if slices.Contains(afterRepair, cmd.Name()) && t.whole {
		lost := a.givenUp(cmd.Context(), nodes, stores)
		for _, n := range lost {
			lostHosts = append(lostHosts, n.Host)
		}
		t.out = append(t.out, lost...)
	}
	for _, host := range lostHosts {
		// Perhaps only a disk is lost. Then the other servers of the host still count.
		if !slices.ContainsFunc(nodes, func(n tiup.Node) bool {
			return n.Host == host && !remote.Unreachable(stores[slices.Index(nodes, n)].Err)
		}) {
			others := t.Nodes.Named(host)
			t.out = append(t.out, others.Without(others.Of(tiup.TiKV))...)
		}
	}
	var silent tiup.Nodes
	var errs []error
	for i, n := range nodes {
		if slices.Contains(t.out, n) {
			continue
		}
		if errs = append(errs, stores[i].Err); remote.Unreachable(stores[i].Err) {
			silent = append(silent, n)
		}
	}
	if len(t.out) > 0 {
		a.Say("left out: %s", strings.Join(t.outNames(), ", "))
	}
	if cmd.Name() == "status" { // it shows the nodes that answer, and names the others
		return nil
	}
	err := a.FirstError(errs)
	if len(silent) == 0 || len(silent) == len(errs) { // then ssh is more likely at fault
		return err
	}
	next, flags := base.Advice(err), advice.Say("`--without %s`", strings.Join(silent.IDs(), ","))
	if kv := silent.Of(tiup.TiKV); len(kv) > 0 && cmd.Flag("failed-stores") != nil {
		flags = advice.Say("`--failed-stores %s`", strings.Join(kv.IDs(), ","))
		if pd := silent.Of(tiup.PD); len(pd) > 0 {
			flags = advice.Say("`--failed-stores %s --without %s`", strings.Join(kv.IDs(), ","),
				strings.Join(pd.IDs(), ","))
		}
	}
	return advise(err,
		advice.Say("%s; only if their disks are lost for ever, add: %s", next, flags))
}

var lastRepairTask = look.NewTask("tiup/last-repair",
	func(j look.Job, _ remote.None) (steps.LastRepair, error) { return steps.Last(j.FS, j.Dir) })

// givenUp returns the nodes that the newest repair of the stores has taken for lost.
func (a *app) givenUp(ctx context.Context, nodes tiup.Nodes, stores []console.Store) tiup.Nodes {
	var asked []console.Store
	for i, n := range nodes {
		if n.Role == tiup.TiKV {
			asked = append(asked, stores[i])
		}
	}
	var last steps.LastRepair
	// A store that cannot tell is no reason to leave out any. The command reports its error.
	for o := range lastRepairTask.Each(ctx, a.App, asked, remote.None{}, nil) {
		if o.Err == nil && o.Result.Started > last.Started {
			last = o.Result
		}
	}
	return nodes.Where(func(n tiup.Node) bool {
		return n.Role == tiup.TiKV && slices.Contains(last.LostStores, n.Advertised) ||
			n.Role == tiup.PD && slices.Contains(last.LostMembers, n.Name)
	})
}

// outNames returns a value of --without for the nodes that are left out.
func (t *tiupRun) outNames() (names []string) {
	for _, n := range t.out {
		if len(t.Nodes.Named(n.Host).Without(t.out)) == 0 {
			names = append(names, n.Host)
		} else {
			names = append(names, n.ID())
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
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
	return short
}

var unitTask = look.NewTask("tiup/unit",
	func(j look.Job, units map[string]tiup.Unit) (tiup.UnitState, error) {
		return units[j.Name].State(j.Ctx), nil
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
	states, err := unitTask.All(cmd.Context(), a.App, stores, units, nil)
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
		a.tiup.whole {
		a.Warn("a reboot would start servers too early. To prevent it:\n  %s",
			a.tiup.Command("disable", on))
	}
	return nil
}

// clients are the roles that read or write the data of TiKV.
var clients = []tiup.Role{tiup.TiDB, tiup.TiFlash, tiup.CDC, tiup.KVCDC}

// servers are the roles that make up PD, and TiKV.
var servers = []tiup.Role{tiup.PD, tiup.TSO, tiup.Scheduling, tiup.TiKV}

// stopAdvice returns the lines that stop the servers of this run, and keep them stopped.
func (t *tiupRun) stopAdvice() advice.Text {
	// Clients have lines of their own: tiup ends at a host that does not answer.
	lines := slices.Concat(t.Stop(t.left(clients...)), t.Stop(t.left(servers...)))
	if t.chosen != nil {
		lines = []tiup.Command{t.Command("stop", t.chosen)}
	}
	text := "stop the servers with these lines, and run the same command again"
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
