package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/remote"
)

// A node is gone if its host is silent, or its directory is empty. It may come back: perhaps a disk
// is just not mounted. Only the operator can declare it lost. This file finds such nodes, and
// prepares the advice that says which flags declare them lost.

// leaveOutGone lets check go on without the nodes that are gone, so that it can suggest a repair of
// the others. It does nothing if no store would remain. failure has each node's connection error.
//
// This does not make the nodes lost. For any later command, the operator has to name them.
func (a *app) leaveOutGone(ctx context.Context, failure connectErrors) {
	t := a.deployed
	nodes := t.tried.Without(t.leftOut)
	probed := a.probeForCheck(ctx, nodes)
	gone := nodes.Where(func(n deploy.Node) bool { return probed[n].isSilentOrEmpty() })
	if len(gone) == 0 || len(nodes.Without(gone).Of(deploy.TiKV)) == 0 {
		return
	}
	silentServers := gone.Where(func(n deploy.Node) bool { return !probed[n].Empty })
	storesInPD := a.readPDSummary(ctx).Stores
	var silentClients deploy.Nodes
	if len(silentServers) > 0 {
		if failure[silentServers[0]] != nil {
			a.PrintError(groupByCause(silentServers, failure)[0])
		}
		silentClients = a.findSilentClients(silentServers)
	}
	found := goneNodes{servers: gone, silentServers: silentServers, silentClients: silentClients}
	t.fillGoneAdvice(found, storesInPD, failure)
	t.leaveOutForThisRun(found)
}

// goneNodes are the nodes that check goes on without.
type goneNodes struct {
	servers       deploy.Nodes // TiKV and PD, silent or empty
	silentServers deploy.Nodes // a subset of servers
	silentClients deploy.Nodes // such as TiDB
}

func (g goneNodes) all() deploy.Nodes    { return slices.Concat(g.servers, g.silentClients) }
func (g goneNodes) silent() deploy.Nodes { return slices.Concat(g.silentServers, g.silentClients) }

// fillGoneAdvice sets t.gone. From it, check takes its exit status, and the flags with which
// the operator can declare the nodes lost.
func (t *deployed) fillGoneAdvice(gone goneNodes, storesInPD []pdstate.Store,
	failure connectErrors) {
	t.gone = look.Gone{Members: len(gone.servers.Of(deploy.PD)), Class: base.ErrNotStore}
	if len(gone.silentServers) > 0 {
		t.gone.Class = base.ErrIO
	}
	stores := currentStores(gone.servers, storesInPD)
	lostHosts := t.noteGoneStores(stores, gone.silent(), storesInPD)
	t.noteOtherGoneNodes(gone.all().Without(stores), lostHosts, failure)
}

// leaveOutForThisRun leaves out the nodes. Suggested commands do not inherit this exclusion,
// because the operator has yet to decide whether they are lost.
func (t *deployed) leaveOutForThisRun(gone goneNodes) {
	silent := t.leaveOut(gone.silent(), look.NoAnswer)
	empty := t.leaveOut(gone.servers.Without(gone.silentServers), look.NoData)
	t.omittedFromAdvice = slices.Concat(t.omittedFromAdvice, silent, empty)
}

// probeForCheck looks which nodes are silent or empty.
func (a *app) probeForCheck(ctx context.Context, nodes deploy.Nodes) map[deploy.Node]probeResult {
	probed := a.probe(ctx, nodes, onlyListDirs)
	if a.deployed.stopsServers() {
		// On Kubernetes, if PD has lost its majority, members without usable data count as empty.
		// Otherwise check would print manual steps for them, which people cannot type there.
		withoutData, _ := a.findLostMajority(ctx)
		for _, n := range withoutData {
			probed[n] = probeResult{Empty: true, Gone: true}
		}
	}
	return probed
}

// noteGoneStores adds stores to t.gone. It returns the hosts whose remaining stores are all silent.
// The advice names such a host instead of its stores, because --failed-stores HOST also leaves out
// its members of PD and its clients.
func (t *deployed) noteGoneStores(stores, silent deploy.Nodes, known []pdstate.Store) []string {
	var lostHosts []string
	silentStores := stores.Among(silent)
	for _, n := range stores {
		m := look.MissingStore{Address: addressIn(known, n), Node: n.ID(), Why: look.NoData}
		if slices.Contains(silent, n) {
			m.Why = look.NoAnswer
			storesOfHost := t.remaining(deploy.TiKV).Named(n.Host)
			if len(storesOfHost.Without(silentStores)) == 0 {
				m.Host, lostHosts = n.Host, append(lostHosts, n.Host)
			}
		}
		t.gone.Stores = append(t.gone.Stores, m)
	}
	return lostHosts
}

// noteOtherGoneNodes adds the nodes that are no stores to t.gone. --failed-stores is only for
// stores, so the advice names these nodes in --without, unless they are on one of lostHosts.
func (t *deployed) noteOtherGoneNodes(others deploy.Nodes, lostHosts []string,
	failure connectErrors) {
	t.gone.Others = others.IDs()
	toName := others.Where(func(n deploy.Node) bool { return !slices.Contains(lostHosts, n.Host) })
	t.gone.Without = t.names(toName)
	// resume keeps the empty members of PD that were reached: it may need one for a new PD.
	t.gone.WithoutAtResume = t.names(toName.Where(
		func(n deploy.Node) bool { return n.Role != deploy.PD || failure[n] != nil }))
}

// findSilentClients returns the clients, such as TiDB, whose hosts are silent. The advice must
// leave them out, because resume could not stop them.
//
// silent are the silent nodes of TiKV and PD. A client on one of their hosts needs no test. If the
// run has not tried the host of a client yet, findSilentClients tries it now.
func (a *app) findSilentClients(silent deploy.Nodes) deploy.Nodes {
	t := a.deployed
	onHostOf := func(nodes deploy.Nodes) func(deploy.Node) bool {
		return func(n deploy.Node) bool { return len(nodes.Named(n.Host)) > 0 }
	}
	all := t.remaining(deploy.Clients...)
	found, apart := all.Where(onHostOf(silent)), all.Without(all.Where(onHostOf(t.tried)))
	for i, s := range a.TryReach(apart.Dirs()) {
		if remote.Unreachable(s.Err) && !remote.Refused(s.Err) {
			found = append(found, apart[i])
		}
	}
	return found
}

// currentStores returns the nodes that PD knows as stores, and not as tombstones. A deployment may
// still list a node after a scale-in. known are the stores of PD. If there are none, PD could not
// tell, and all nodes of TiKV are returned.
func currentStores(nodes deploy.Nodes, known []pdstate.Store) deploy.Nodes {
	return nodes.Of(deploy.TiKV).Where(func(n deploy.Node) bool {
		return len(known) == 0 || slices.ContainsFunc(known, func(s pdstate.Store) bool {
			return n.IsStore(s) && s.State != pdstate.StoreTombstone
		})
	})
}

// adviseLost returns err with advice about the nodes that are gone: how to bring them back, and
// which flags declare them lost. silent are the nodes that the caller has found silent.
//
// It returns err unchanged if no node is silent and no store is gone. It also does so if all nodes
// are gone, because no node would remain for the command.
func (a *app) adviseLost(cmd *cobra.Command, err error, silent deploy.Nodes) error {
	t := a.deployed
	nodes := t.tried.Without(t.leftOut)
	probed := a.probe(cmd.Context(), nodes, onlyListDirs)
	gone := nodes.Where(func(n deploy.Node) bool { return probed[n].isSilentOrEmpty() })
	if len(silent)+len(gone.Of(deploy.TiKV)) == 0 || len(gone) == len(nodes) {
		return err
	}
	// First advise how to bring the nodes back, and only then how to give them up.
	bringBack := t.adviseBringingBack(base.Advice(err), gone, silent)
	flags := a.suggestLossFlags(cmd, gone)
	return advise(err,
		advice.Say("%s; only if their disks are lost for ever, add: %s", bringBack, flags))
}

// adviseBringingBack returns how to get the gone nodes back. next is the advice for the silent
// ones.
func (t *deployed) adviseBringingBack(next advice.Text, gone, silent deploy.Nodes) advice.Text {
	if empty := gone.Without(silent); len(silent) == 0 {
		next = advice.Say("mount the disks of %s", strings.Join(empty.IDs(), ", "))
	} else if len(empty) > 0 {
		next = advice.Say("%s; mount the disks of %s", next, strings.Join(empty.IDs(), ", "))
	}
	if t.lastRepair.Undone && len(gone.Among(t.nodesLostAt(t.lastRepair))) > 0 {
		next = advice.Say("%s; %s is undone, so no node counts as lost", next, t.lastRepair.ID)
	}
	return next
}

// suggestLossFlags returns the flags of cmd that declare the gone nodes lost.
func (a *app) suggestLossFlags(cmd *cobra.Command, gone deploy.Nodes) advice.Text {
	ids := func(nodes deploy.Nodes) string { return strings.Join(nodes.IDs(), ",") }
	stores := currentStores(gone, a.readPDSummary(cmd.Context()).Stores)
	if len(stores) == 0 || cmd.Flag("failed-stores") == nil {
		return advice.Say("`--without %s`", ids(gone))
	}
	if others := gone.Without(stores); len(others) > 0 {
		return advice.Say("`--failed-stores %s --without %s`", ids(stores), ids(others))
	}
	return advice.Say("`--failed-stores %s`", ids(stores))
}
