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
		// Keep a name that is no node, such as a store id. Also keep the role "tikv", which would
		// match all stores.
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

// leaveOutFailedIDs leaves out the nodes of the stores that --failed-stores names by id. It has
// three ways to find the node of an id, and tries them in this order:
//   - PD knows the address of the store.
//   - The data directory of a node has that id.
//   - The counts match. For example, two ids are still without a node, and exactly two nodes are
//     empty or unreachable.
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
		if err != nil {
			continue // it is no id
		}
		lostEarlier := len(t.outsideLastRepair) > 0 &&
			slices.Contains(t.lastRepair.FailedStores, id)
		if !lostEarlier && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return
	}
	var lost deploy.Nodes
	var found []uint64
	// take assigns nodes to a lost store, unless its id is no longer in ids.
	take := func(id uint64, nodes ...deploy.Node) {
		if i := slices.Index(ids, id); i >= 0 && len(nodes) > 0 {
			ids = slices.Delete(ids, i, i+1)
			lost, found = append(lost, nodes...), append(found, id)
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
		// Open the store at that address. It may be another store of this cluster by now,
		// with replicas. Such a node stays in the run, because it may have the last copy of a row.
		// The id then has no node.
		seen := a.probe(ctx, nodes.Without(t.leftOut), openStores)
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
	if len(ids) > 0 {
		rest := t.remaining(deploy.TiKV).Without(lost)
		seen := a.probe(ctx, rest, openStores)
		for _, n := range rest {
			take(seen[n].Store, n)
		}
		// Third way: by their count.
		gone := rest.Where(func(n deploy.Node) bool { return seen[n].Gone })
		if len(gone) == len(ids) {
			lost, found = append(lost, gone...), append(found, ids...)
		}
	}
	slices.Sort(found)
	t.leaveOut(lost, "--failed-stores: "+text.Stores(found))
}

// readPDSummary returns PD's knowledge of the cluster. It asks the running PD, or else reads the
// directories of the members. If both fail, the result is empty. It ignores errors: a command that
// needs a member reports them itself.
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

// askRunningPD asks PD over the network, and caches the answer for the run. The answer is empty,
// with ClusterID 0, if no majority of the members runs, or if PD has no leader or does not answer.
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
	// Prefer a member that is not left out.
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

// stillFailedStores returns the ids of the stores that the last repair has given up, so that a
// second repair names them again. It must, because resume tells PD only of the failed stores in the
// newest plan.
//
// The result is nil without a deployment, or if TiKV has run since that repair (InPlace is false).
// It is also nil if this run uses one of these stores again.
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

// resolveFailedWithoutPD replaces the addresses of nodes in --failed-stores by store ids, if there
// is no PD to ask. It finds the ids by elimination. For example, the deployment has three stores,
// and the operator names two as lost. The survivor is store 1, and its regions have peers on stores
// 1, 4 and 5. So the lost stores are 4 and 5.
//
// The addresses are always removed from the flag. If the elimination is not certain, no id is
// added, and the planner reports the stores as missing.
func (a *app) resolveFailedWithoutPD(cmd *cobra.Command, survivors deploy.Nodes) error {
	t, failed, tiflash := a.deployed, listFlag(cmd, "failed-stores"),
		listFlag(cmd, "tiflash-stores")
	lost := t.Nodes.Of(deploy.TiKV).Named(*failed...)
	*failed = slices.DeleteFunc(*failed, func(s string) bool { return len(lost.Named(s)) > 0 })
	// If TiKV has not run since the last repair, the stores that it has given up need no search.
	// The regions no longer list them.
	if t.lastRepair.InPlace {
		lost = lost.Without(t.nodesLostAt(t.lastRepair))
	}
	// Do not guess if the flag has other values too, such as ids. Each store of the deployment must
	// also be accounted for: lost, a survivor, or left out by the tool itself (omittedFromAdvice).
	// Otherwise a missing id could be that of a sound store.
	unaccounted := t.Nodes.Of(deploy.TiKV).Without(slices.Concat(lost, survivors,
		t.omittedFromAdvice))
	if len(*failed) > 0 || len(lost) == 0 || len(unaccounted) > 0 {
		return nil
	}
	voters, learners, err := a.findMissingStores(cmd, survivors)
	if err != nil {
		return err
	}
	// A missing store with only learners may be one of TiFlash. If the deployment has no TiFlash,
	// it is a lost TiKV. Otherwise it counts as TiFlash if the voters already explain all lost
	// nodes, and TiFlash has enough nodes. The operator's own --tiflash-stores is never changed.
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

// findMissingStores reads the regions on nodes, and returns the other stores on which these regions
// have peers. learners are the stores with only learners, and voters are the rest. Both lists are
// empty if a node has lost its own id, because it could be any of those stores.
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
	if err != nil {
		return nil, nil, err
	}
	var in plan.Input
	if _, err := reports.WriteTo(&plan.LineWriter{Add: in.Add}); err != nil {
		return nil, nil, err
	}
	if err := in.Close(); err != nil {
		return nil, nil, err
	}
	if len(in.Unidentified) > 0 {
		return nil, nil, nil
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
	// The planner raises MissingReport for each store that has a peer, and no report.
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
