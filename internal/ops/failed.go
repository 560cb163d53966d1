package ops

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file interprets --failed-stores under --tiup and --kube. The operator may name a lost store
// by node, host or store id. The run needs its node, to leave it out. The planner needs its id, or
// the address by which PD knows it.

// storesNamed returns the nodes that one value of --failed-stores names. The role "tikv" names
// none: it would match all stores.
func (c *Cluster) storesNamed(name string) deploy.Nodes {
	if name == string(deploy.TiKV) {
		return nil
	}
	return c.Nodes.Of(deploy.TiKV).Named(name)
}

// failedNodes returns the stores that --failed-stores names by node or by host.
func (c *Cluster) failedNodes() (nodes deploy.Nodes) {
	for _, name := range c.request.FailedStores {
		nodes = append(nodes, c.storesNamed(name).Without(nodes)...)
	}
	return nodes
}

// failedHosts returns the entire hosts in --failed-stores.
func (c *Cluster) failedHosts() (hosts []string) {
	for _, name := range c.request.FailedStores {
		if stores := c.storesNamed(name); len(stores) > 0 && stores[0].OnHost(name) {
			hosts = append(hosts, stores[0].Host)
		}
	}
	return hosts
}

// failedNonNodes returns the values of --failed-stores that name no node, such as store ids.
func (c *Cluster) failedNonNodes() []string {
	return slices.DeleteFunc(slices.Clone(c.request.FailedStores),
		func(name string) bool { return len(c.storesNamed(name)) > 0 })
}

// failedIDs returns the store ids in --failed-stores, and those of the addresses that only PD
// knows. The command itself reports a value that means no store.
func (c *Cluster) failedIDs() (ids []uint64) {
	pd := &report.PDReport{Stores: c.facts.PD.Stores}
	for _, name := range c.failedNonNodes() {
		found, _ := plan.FindStores([]string{name}, []*report.PDReport{pd})
		ids = append(ids, found...)
	}
	return ids
}

func (c *Cluster) acceptsLivingStores() bool {
	return slices.Contains(c.request.Force, new(problem.LivingStore).Name())
}

// refuseLivingStores fails if a store of --failed-stores is not lost, unless --force accepts that.
func (c *Cluster) refuseLivingStores() error {
	var living []problem.Problem
	var reasons []string
	for _, v := range c.States {
		if v.Living != nil {
			living, reasons = append(living, v.Living), append(reasons, problem.What(v.Living))
		}
	}
	if len(living) == 0 || c.acceptsLivingStores() {
		return nil
	}
	return &errs.Error{Class: errs.ErrProblems, Op: c.request.Command,
		Reason: living[0].Name() + ": " + strings.Join(reasons, "; ") + "; nothing was written",
		Advice: problem.Advice(living[0])}
}

// addFailedAddresses names the nodes of --failed-stores by the addresses that PD knows.
func (c *Cluster) addFailedAddresses(ctx context.Context, a *Arguments) {
	failed := c.facts.Operator.FailedStores
	if len(failed) == 0 {
		return
	}
	known := c.ReadPDSummary(ctx).Stores
	for _, n := range failed {
		a.FailedStores = append(a.FailedStores, n.AddressIn(known))
	}
}

// NameFailedStores returns the values that --failed-stores has for the planner, if PD is known.
func (c *Cluster) NameFailedStores(ctx context.Context) []string {
	a := Arguments{FailedStores: c.failedNonNodes()}
	c.addFailedAddresses(ctx, &a)
	return append(a.FailedStores, c.StillFailedStores()...)
}

// StillFailedStores returns the ids of the stores that the last repair has given up, so that a
// second repair names them again. It must, because resume tells PD only of the failed stores in the
// newest plan.
//
// The result is nil without a deployment, or if TiKV has run since that repair (InPlace is false).
// It is also nil if this run uses one of these stores again.
func (c *Cluster) StillFailedStores() []string {
	if c == nil || !c.facts.Last.InPlace ||
		len(c.lostAtLastRepair().Of(deploy.TiKV).Without(c.LeftOut)) > 0 {
		return nil
	}
	return formatIDs(c.facts.Last.FailedStores)
}

func formatIDs(ids []uint64) (values []string) {
	for _, id := range ids {
		values = append(values, fmt.Sprint(id))
	}
	return values
}

// addFailedIDs names the nodes of --failed-stores by store ids, if there is no PD to ask. It finds
// the ids by elimination. For example, the deployment has three stores, and the operator names two
// as lost. The survivor is store 1, and its regions have peers on stores 1, 4 and 5. So the lost
// stores are 4 and 5.
//
// If the elimination is not certain, no id is added, and the planner reports the stores as missing.
func (c *Cluster) addFailedIDs(ctx context.Context, a *Arguments) error {
	lost, survivors := c.facts.Operator.FailedStores, c.ArgNodes
	// If TiKV has not run since the last repair, the stores that it has given up need no search.
	// The regions no longer list them.
	if c.facts.Last.InPlace {
		lost = lost.Without(c.lostAtLastRepair())
	}
	// Do not guess if the flag has other values too, such as ids. Each store of the deployment must
	// also be accounted for: lost, a survivor, or left out by the tool itself.
	// Otherwise a missing id could be that of a sound store.
	unaccounted := c.Nodes.Of(deploy.TiKV).Without(slices.Concat(lost, survivors,
		c.States.In(nodestate.Lost, nodestate.Unused)))
	if len(a.FailedStores) > 0 || len(lost) == 0 || len(unaccounted) > 0 {
		return nil
	}
	voters, learners, err := c.findMissingStores(ctx, survivors)
	if err != nil {
		return err
	}
	// A missing store with only learners may be one of TiFlash. If the deployment has no TiFlash,
	// it is a lost TiKV. Otherwise it counts as TiFlash if the voters already explain all lost
	// nodes, and TiFlash has enough nodes. The operator's own --tiflash-stores is never changed.
	switch n := len(c.Nodes.Of(deploy.TiFlash)); {
	case n == 0:
		voters = append(voters, learners...)
	case len(voters) == len(lost) && len(learners) <= n && len(a.TiFlashStores) == 0:
		a.TiFlashStores = formatIDs(learners)
	}
	slices.Sort(voters)
	if len(voters) > 0 && len(voters) <= len(lost) {
		c.env.Say("the regions list %s besides the surviving stores: these are the lost ones",
			humanize.Stores(voters))
		a.FailedStores = formatIDs(voters)
	}
	return nil
}

// findMissingStores reads the regions on nodes, and returns the other stores on which these regions
// have peers. learners are the stores with only learners, and voters are the rest. Both lists are
// empty if a node has lost its own id, because it could be any of those stores.
func (c *Cluster) findMissingStores(ctx context.Context,
	nodes deploy.Nodes) (voters, learners []uint64, err error) {
	// Quick reports are enough, unless a store meets damage.
	const quick, full = true, false
	var reports bytes.Buffer
	err = c.env.WriteReports(ctx, nodes.Dirs(), quick, &reports)
	if errors.Is(err, agent.ErrDamageMet) {
		reports.Reset()
		err = c.env.WriteReports(ctx, nodes.Dirs(), full, &reports)
	}
	if err != nil {
		return nil, nil, err
	}
	var in report.Input
	if _, err := reports.WriteTo(&report.LineWriter{Add: in.Add}); err != nil {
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
	_, problems := clusterinfo.New(in, plan.Options{})
	for _, p := range problems {
		if m, ok := p.(*problem.MissingReport); ok && votes[m.Store] {
			voters = append(voters, m.Store)
		} else if ok {
			learners = append(learners, m.Store)
		}
	}
	return voters, learners, nil
}
