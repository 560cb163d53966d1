package ops

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds out which servers can vote, and whether a stop would cost a quorum.

// GoneStores returns the stores that are silent or empty. c may be nil.
func (c *Cluster) GoneStores() deploy.Nodes {
	if c == nil {
		return nil
	}
	return c.States.In(nodestate.Gone...).Of(deploy.TiKV)
}

// UnseenStores returns the stores that are left out, and may still have voters.
func (c *Cluster) UnseenStores() deploy.Nodes {
	return c.LeftOut.Of(deploy.TiKV).Without(c.States.In(nodestate.Lost, nodestate.Unused))
}

// SortUnreadStores takes the ids of stores that the command has not read. It returns those that are
// known to run, and to be missing. A store is not missing just because the operator has omitted it.
// c may be nil.
func (c *Cluster) SortUnreadStores(ctx context.Context, ids []uint64) (running, missing []uint64) {
	if c == nil || !c.HasAllStores() {
		return nil, nil
	}
	// TiKV may run on a host that the command cannot reach, so the word of PD comes first.
	if c.askRunningPD(ctx).ClusterID != 0 {
		running, err := deploy.FindHeartbeats(ctx, c.env.FS, c.Deployment, c.liveMember, ids)
		if err == nil {
			return running, slices.DeleteFunc(slices.Clone(ids),
				func(id uint64) bool { return slices.Contains(running, id) })
		}
		c.env.Warn("PD does not tell which stores run: %v", err)
	}
	untried := c.UnseenStores().Without(c.GoneStores())
	if len(untried)+len(c.State().Outside) > 0 {
		return nil, nil
	}
	return nil, ids
}

// RunsEntirely tells whether PD has a leader, and TiKV runs on all remaining stores. c may be nil.
func (c *Cluster) RunsEntirely(ctx context.Context) bool {
	if c == nil {
		return false
	}
	stores := c.Remaining(deploy.TiKV)
	if c.systemd != nil {
		c.systemd.AskUnits(ctx, stores)
	}
	return len(stores.Without(c.State().Running)) == 0 && c.MayServe(ctx)
}

// adviseStop returns the next step of a command that has met a running server. If the command only
// reads, it has no stop that could cost a quorum.
func (c *Cluster) adviseStop(ctx context.Context) hint.Message {
	r := c.request
	if c.systemd == nil || r.Writes && !r.DryRun { // only systemd's advice has a stop
		return c.AdviseStop(c.scope())
	}
	risk := c.findRiskOfStop(ctx)
	if risk == "" {
		return c.AdviseStop(c.scope())
	}
	next := hint.Say("do not stop servers for a command that only reads: %s; this command "+
		"reads a running cluster: %s", risk, c.Command("check"))
	if r.isNewRepair() {
		return hint.Say("%s; without --dry-run, %s asks before it stops the servers, and again "+
			"after its preview", next, r.Command)
	}
	return next
}

// findRiskOfStop says why a stop of the command's servers could cost a quorum; "" if it cannot.
func (c *Cluster) findRiskOfStop(ctx context.Context) string {
	if c.HasAllStores() {
		c.systemd.AskUnits(ctx, c.Remaining(deploy.TiKV))
		if c.MayServe(ctx) || len(c.State().Running.Of(deploy.TiKV)) > 0 && c.seesNoMember() {
			return "the cluster may still serve"
		}
		return ""
	}
	if named := c.Named().Of(deploy.PD); len(named) > 0 {
		others := c.findMembers(ctx, c.Remaining(deploy.PD).Without(named), resume.MemberRunning)
		if all := len(c.Nodes.Of(deploy.PD)); 2*len(others) <= all {
			return fmt.Sprintf("PD would lose its quorum, with %d of %d members running",
				len(others), all)
		}
	}
	if named := c.Named().Of(deploy.TiKV); len(named) > 0 {
		return c.findRiskForRegions(ctx, named)
	}
	return ""
}

func (c *Cluster) findRiskForRegions(ctx context.Context, stopped deploy.Nodes) string {
	others := c.Remaining(deploy.TiKV).Without(stopped)
	c.look(ctx, others, openStore)
	isDown := func(n deploy.Node) bool { return !c.Sight(n).Runs }
	if down := append(others.Where(isDown), c.UnseenStores()...); len(down) > 0 {
		return "regions may lose their quorum, because TiKV is not known to run on " +
			strings.Join(down.IDs(), ", ")
	}
	var running []uint64
	for _, n := range others {
		running = append(running, c.Sight(n).Store)
	}
	dirs, _ := c.env.Connect(stopped.Dirs())
	for i, o := range askWithoutQuorum.Try(ctx, dirs, running) {
		switch {
		case o.Err != nil:
			return "the regions of " + stopped[i].ID() +
				" cannot be read, and may lose their quorum"
		case o.Answer > 0:
			return humanize.Plural(o.Answer, "region", "regions") + " of " + stopped[i].ID() +
				" would have no quorum"
		}
	}
	return ""
}

var askWithoutQuorum = rpc.New("deploy/without-quorum", Dir.countWithoutQuorum)

// countWithoutQuorum counts the regions of a store that have no quorum on some other stores.
func (d Dir) countWithoutQuorum(_ context.Context, stores []uint64) (n int, _ error) {
	const mayRun = true
	store, err := d.Open(mayRun)
	if err != nil {
		return 0, err
	}
	defer store.Close()
	err = store.ReadRegions()
	votes := func(p raftstate.Peer) bool { return slices.Contains(stores, p.StoreID) }
	for _, r := range store.Regions {
		if r.Live() && !replicastate.Quorum(&r.State.Region, votes) {
			n++
		}
	}
	return n, err
}
