package tiup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file stops servers. It goes past tiup, whose stop fails at the first dead host, and waits 90
// seconds for each server that misses PD.

var (
	askUnit = rpc.New("tiup/unit",
		func(_ *rpc.Local, ctx context.Context, u unit) (deploy.Unit, error) {
			return u.readState(ctx), nil
		})
	askKill = rpc.New("tiup/kill",
		func(_ *rpc.Local, ctx context.Context, h hostUnits) (rpc.Empty, error) {
			return rpc.Empty{}, h.kill(ctx)
		})
)

// AskUnits ignores errors: a command that needs a node reports them itself.
func (d deployment) AskUnits(ctx context.Context, nodes deploy.Nodes) { _ = d.askUnits(ctx, nodes) }

func (d deployment) askUnits(ctx context.Context, nodes deploy.Nodes) error {
	states, failures := make([]deploy.Unit, len(nodes)), make([]error, len(nodes))
	var all sync.WaitGroup
	for i, dir := range d.console.Reach(nodes) {
		all.Go(func() {
			states[i], failures[i] = askUnit.Of(ctx, dir, unit{nodes[i].Unit(), d.UserUnits})
		})
	}
	all.Wait()
	for i, n := range nodes {
		if failures[i] == nil && ctx.Err() == nil {
			d.units[n] = states[i]
		}
	}
	return cmp.Or(append(failures, errs.Interrupted(ctx))...)
}

func (d deployment) Unit(n deploy.Node) deploy.Unit { return d.units[n] }

func (d deployment) isActive(n deploy.Node) bool  { return d.units[n].Active }
func (d deployment) isEnabled(n deploy.Node) bool { return d.units[n].Enabled }

// Stop looks at the units of s.Nodes. The lock of a data directory is not enough: a server in a
// crash loop holds none most of the time, and systemd would start it after the repair.
//
// If a unit is active, a repair of the entire cluster gets the change that kills all remaining
// servers and clients. Any other command fails. If none is active, Stop warns of enabled ones.
func (d deployment) Stop(ctx context.Context, s deploy.Scope) (deploy.Change, error) {
	if err := d.askUnits(ctx, s.Nodes); err != nil {
		return deploy.Change{}, err
	}
	active := s.Nodes.Where(d.isActive)
	if len(active) == 0 {
		if enabled := s.Nodes.Where(d.isEnabled); len(enabled) > 0 && s.IsEntire {
			d.console.Warn("a reboot would start servers too early. To prevent it:\n  %s",
				d.Command("disable", enabled))
		}
		return deploy.Change{}, nil
	}
	refuse := func(more string) (deploy.Change, error) {
		return deploy.Change{}, &errs.Error{Class: errs.ErrInUse, Op: d.console.Command,
			Reason: "systemd keeps these servers running: " + strings.Join(active.IDs(), ", ") +
				more + "; nothing was written"}
	}
	if !s.IsEntire || !s.IsRepair {
		return refuse("")
	}
	remaining := d.Nodes.Without(s.Out)
	if err := d.askUnits(ctx, remaining.Without(s.Nodes)); err != nil {
		d.console.Warn("a client may keep running until resume: %v", err)
	}
	toKill := remaining.Where(func(n deploy.Node) bool { return d.isActive(n) || d.isEnabled(n) })
	for _, n := range toKill {
		if !d.units[n].MayKill {
			return refuse("; " + n.Data.Login() + " may not run systemctl without a password")
		}
	}
	return deploy.Change{Do: d.Kill(toKill).Do, Effects: []string{
		"disable and kill these servers, until resume: " + strings.Join(toKill.IDs(), ", ")}}, nil
}

func (d deployment) Kill(nodes deploy.Nodes) (c deploy.Change) {
	if len(nodes) == 0 {
		return c
	}
	hosts, units := d.groupByHost(nodes)
	for i, n := range hosts {
		const withTerminal = "-t" // sudo may ask for a password
		c.Commands = append(c.Commands, d.onHost(n, units[i].killScript(), withTerminal))
	}
	c.Do = func(ctx context.Context) error {
		for _, n := range nodes { // assume so, if a failure or Ctrl-C prevents the next look
			d.units[n] = deploy.Unit{Disabled: true}
		}
		errs := make([]error, len(hosts))
		var all sync.WaitGroup
		for i, dir := range d.console.Reach(hosts) {
			all.Go(func() { _, errs[i] = askKill.Of(ctx, dir, units[i]) })
		}
		all.Wait()
		return errors.Join(errs...)
	}
	return c
}

// groupByHost returns one node for each host, and the units of all nodes on that host.
func (d deployment) groupByHost(nodes deploy.Nodes) (hosts deploy.Nodes, units []hostUnits) {
	for _, n := range nodes {
		i := slices.IndexFunc(hosts, func(other deploy.Node) bool {
			return other.Data.Host == n.Data.Host && other.SSHPort == n.SSHPort
		})
		if i < 0 {
			i, hosts = len(hosts), append(hosts, n)
			units = append(units, hostUnits{User: d.UserUnits})
		}
		units[i].Names = append(units[i].Names, strings.TrimSuffix(n.Unit(), ".service"))
	}
	return hosts, units
}

// AdviseStop returns the lines with which the operator stops the servers. If the command covers all
// remaining stores (s.IsEntire), they kill all nodes but those in s.Out. Otherwise the cluster may
// serve, and tiup stops only the named servers.
func (d deployment) AdviseStop(s deploy.Scope) hint.Message {
	lines := d.Kill(d.Nodes.Without(s.Out)).Commands
	if !s.IsEntire {
		lines = d.change(s.Named, "stop").Commands
		if d.Locked { // tiup stops nothing while an unfinished scale-out has its lock
			lines = slices.Insert(lines, 0, d.Unlock())
		}
	}
	return hint.Words("stop the servers with these lines, and run the same command again\n    " +
		strings.Join(lines, "\n    "))
}
