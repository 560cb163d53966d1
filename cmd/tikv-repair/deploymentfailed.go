package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// This file interprets --failed-stores under --tiup and --kube. The operator may name a lost store
// by node, host or store id. The run needs its node, to leave it out. The planner needs its id, or
// the address by which PD knows it.

// leaveOutFailed leaves out the stores that --failed-stores names by node or host. In failed, it
// replaces these names by the advertised addresses. It returns the names that were hosts.
func (t *deployed) leaveOutFailed(failed *console.List) (hosts []string) {
	var names []string
	var lost deploy.Nodes
	for _, name := range *failed {
		stores := t.Nodes.Of(deploy.TiKV).Named(name)
		if len(stores) == 0 || name == string(deploy.TiKV) {
			names = append(names, name)
			continue
		}
		for _, n := range stores {
			names = append(names, n.Advertised)
		}
		lost = append(lost, stores...)
		if stores[0].OnHost(name) {
			hosts = append(hosts, stores[0].Host)
		}
	}
	*failed = names
	t.leaveOut(lost, "--failed-stores")
	return hosts
}

// leaveOutFailedIDs leaves out the nodes of the stores that --failed-stores names by id. It finds
// the node of an id in three ways, in this order. PD knows the address of the store. A node tells
// its own store id. Or as many nodes are empty or unreachable as ids remain.
//
// A wrong guess does no harm: the planner refuses if the regions list a store that is neither given
// nor named.
func (a *app) leaveOutFailedIDs(cmd *cobra.Command) {
	t, ctx := a.deployed, cmd.Context()
	// ids are the stores whose nodes are yet to be found. Those of the last repair are left out
	// already.
	var ids []uint64
	for _, name := range *listFlag(cmd, "failed-stores") {
		id, err := strconv.ParseUint(name, 10, 64)
		if err == nil && !slices.Contains(ids, id) &&
			!(len(t.lost) > 0 && slices.Contains(t.lastRepair.FailedStores, id)) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return
	}
	var lost deploy.Nodes
	var found []uint64
	take := func(id uint64, nodes ...deploy.Node) {
		if i := slices.Index(ids, id); i >= 0 && len(nodes) > 0 {
			ids, lost, found = slices.Delete(ids, i, i+1), append(lost, nodes...), append(found, id)
		}
	}
	// First way: by the address that PD knows.
	pd := a.readPDSummary(ctx)
	for _, s := range pd.Stores {
		// Another store may have the address of a tombstone now.
		if s.State == pdstate.StoreTombstone || !slices.Contains(ids, s.ID) {
			continue
		}
		nodes := t.Nodes.Of(deploy.TiKV).Where(
			func(n deploy.Node) bool { return n.IsStore(s) })
		// A node that has replicas under another id stays: it may have the last copy of a row.
		seen := a.probe(ctx, nodes.Without(t.leftOut), true)
		hasOtherStore := func(n deploy.Node) bool {
			return seen[n].ReplicasOf == pd.ClusterID && seen[n].Store != s.ID
		}
		if slices.ContainsFunc(nodes, hasOtherStore) {
			ids = slices.DeleteFunc(ids, func(id uint64) bool { return id == s.ID })
		} else {
			take(s.ID, nodes...)
		}
	}
	// Second way: by the id in the data directory.
	if rest := t.remaining(deploy.TiKV).Without(lost); len(ids) > 0 {
		seen := a.probe(ctx, rest, true)
		for _, n := range rest {
			take(seen[n].Store, n)
		}
		// Third way: by their number.
		gone := rest.Where(func(n deploy.Node) bool { return seen[n].Gone })
		if len(gone) == len(ids) {
			lost, found = append(lost, gone...), append(found, ids...)
		}
	}
	slices.Sort(found)
	t.leaveOut(lost, "--failed-stores: "+text.Stores(found))
}

// readPDSummary returns what the members of PD know; it is empty if none can tell. The command
// reports the errors of the members that it needs.
func (a *app) readPDSummary(ctx context.Context) pdstate.Summary {
	if live := a.askRunningPD(ctx); live.ClusterID != 0 {
		return *live
	}
	var members []*show.PDMember
	for _, s := range a.TryReach(a.deployed.remaining(deploy.PD).Dirs()) {
		if s.Err != nil {
			continue
		}
		if m, err := show.AskPDMember(ctx, a.At(s)); err == nil {
			members = append(members, m)
		}
	}
	if len(members) == 0 {
		return pdstate.Summary{}
	}
	pd, err := show.JoinPD(members)
	if err != nil {
		return pdstate.Summary{}
	}
	return pd.Evidence.Summary
}

// askRunningPD asks a member that the deployment takes for running, once in a run. The answer is
// empty if there is none, or if PD has no leader.
func (a *app) askRunningPD(ctx context.Context) *pdstate.Summary {
	t := a.deployed
	if t.livePD != nil {
		return t.livePD
	}
	t.livePD = new(pdstate.Summary)
	running := t.State().Running.Of(deploy.PD)
	if 2*len(running) <= len(t.Nodes.Of(deploy.PD)) {
		return t.livePD
	}
	running = append(running.Without(t.leftOut), running...)
	live, err := deploy.AskRunningPD(ctx, a.FS, t.Deployment, running[0])
	if err != nil {
		a.Warn("%s runs, and does not answer: %v", running[0].ID(), err)
		return t.livePD
	}
	live.Newest.ClientURLs = []string{running[0].Advertised}
	t.livePD = live
	return live
}

// addressIn returns the address by which PD knows the store of a node.
func addressIn(known []pdstate.Store, n deploy.Node) string {
	for _, s := range known {
		if n.IsStore(s) && s.State != pdstate.StoreTombstone {
			return s.Address
		}
	}
	return n.Advertised
}

// useAddressesOfPD gives the nodes in --failed-stores the addresses by which PD knows them.
func (a *app) useAddressesOfPD(cmd *cobra.Command) {
	failed := *listFlag(cmd, "failed-stores")
	lost := a.deployed.Nodes.Of(deploy.TiKV).Named(failed...)
	if len(lost) == 0 {
		return
	}
	known := a.readPDSummary(cmd.Context()).Stores
	for _, n := range lost {
		if i := slices.Index(failed, n.Advertised); i >= 0 {
			failed[i] = addressIn(known, n)
		}
	}
}

// stillFailedStores returns the stores that a repair has given up, if TiKV has not run since. The
// next repair must name them again, because resume tells PD only of those in the newest plan.
func (t *deployed) stillFailedStores() []uint64 {
	if t == nil || !t.lastRepair.InPlace ||
		len(t.nodesLostAt(t.lastRepair).Of(deploy.TiKV).Without(t.leftOut)) > 0 {
		return nil
	}
	return t.lastRepair.FailedStores
}

func addIDs(to *console.List, ids []uint64) {
	for _, id := range ids {
		*to = append(*to, fmt.Sprint(id))
	}
}

// resolveFailedWithoutPD replaces the addresses in --failed-stores by store ids, without PD's help.
// here are the surviving nodes. If they are all other stores of the topology, then each further
// store that their regions list must be a lost one. If there are more such stores than lost nodes,
// it adds no id, and the planner reports them as missing.
func (a *app) resolveFailedWithoutPD(cmd *cobra.Command, here deploy.Nodes) error {
	t, failed, tiflash := a.deployed, listFlag(cmd, "failed-stores"),
		listFlag(cmd, "tiflash-stores")
	lost := t.Nodes.Of(deploy.TiKV).Named(*failed...)
	*failed = slices.DeleteFunc(*failed, func(s string) bool { return len(lost.Named(s)) > 0 })
	if t.lastRepair.InPlace { // the regions no longer list the stores that it has given up
		lost = lost.Without(t.nodesLostAt(t.lastRepair))
	}
	if len(*failed) > 0 || len(lost) == 0 ||
		len(t.Nodes.Of(deploy.TiKV).Without(slices.Concat(lost, here, t.implied))) > 0 {
		return nil
	}
	voters, learners, err := a.findMissingStores(cmd, here)
	if err != nil {
		return err
	}
	// A store with only learners may be one of TiFlash.
	switch n := len(t.Nodes.Of(deploy.TiFlash)); {
	case n == 0:
		voters = append(voters, learners...)
	case len(voters) == len(lost) && len(learners) <= n && len(*tiflash) == 0:
		addIDs(tiflash, learners)
	}
	slices.Sort(voters)
	if len(voters) > 0 && len(voters) <= len(lost) {
		a.Say("the regions list %s besides those that are left: these are the lost ones",
			text.Stores(voters))
		addIDs(failed, voters)
	}
	return nil
}

// findMissingStores returns the stores that the regions of some nodes list, and that are not among
// the nodes. Both lists are empty if a node does not know its own id.
func (a *app) findMissingStores(cmd *cobra.Command, nodes deploy.Nodes) (voters, learners []uint64,
	err error) {
	stores, err := a.Reach(nodes.Dirs())
	if err != nil {
		return nil, nil, err
	}
	// Quick reports are enough, unless a store meets damage.
	var reports bytes.Buffer
	args := collectArgs{Now: a.Now(), Quick: true, RaftLost: isSet(cmd, "raft-lost")}
	_, err = askCollect.All(cmd.Context(), a.AtAll(stores), args, &reports)
	if errors.Is(err, agent.ErrDamageMet) {
		reports.Reset()
		args.Quick = false
		_, err = askCollect.All(cmd.Context(), a.AtAll(stores), args, &reports)
	}
	var in plan.Input
	if err == nil {
		_, err = reports.WriteTo(&plan.LineWriter{Add: in.Add})
	}
	if err == nil {
		err = in.Close()
	}
	if err != nil || len(in.Unidentified) > 0 {
		return nil, nil, err
	}
	// A store counts as a voter if any region has a peer on it that is no learner.
	votes := map[uint64]bool{}
	for r := range in.AllRegions() {
		for _, p := range r.Live {
			for _, peer := range p.Region.Peers {
				votes[peer.StoreID] = votes[peer.StoreID] || peer.Role != raftstate.Learner
			}
		}
	}
	_, problems := cluster.New(in, plan.Options{})
	for _, p := range problems {
		if m, ok := p.(*problem.MissingReport); ok && votes[m.Store] {
			voters = append(voters, m.Store)
		} else if ok {
			learners = append(learners, m.Store)
		}
	}
	return voters, learners, nil
}
