package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/resume/steps"
	"github.com/tikv-repair/tikv-repair/tiup"
)

var askLastRepair = ask.New("tiup/last-repair",
	func(j look.Job, _ context.Context, _ ask.None) (steps.LastRepair, error) {
		return steps.Last(j.FS, j.Dir)
	})

// lastRepair returns the newest repair of the stores among nodes.
func (a *app) lastRepair(ctx context.Context, nodes tiup.Nodes) (last steps.LastRepair) {
	stores := a.TryReach(nodes.Of(tiup.TiKV).Dirs())
	// A store that cannot tell is no reason to leave out any. The command reports its error.
	for _, o := range askLastRepair.Try(ctx, a.AtAll(stores), ask.None{}) {
		if o.Err == nil && o.Answer.Started > last.Started {
			last = o.Answer
		}
	}
	return last
}

// givenUp returns the nodes that a repair has taken for lost.
func (t *tiupRun) givenUp(last steps.LastRepair) tiup.Nodes {
	return t.Nodes.Where(func(n tiup.Node) bool {
		return slices.Contains(last.LostNodes, n.ID()) ||
			n.Role == tiup.TiKV && slices.Contains(last.LostStores, n.Advertised) ||
			n.Role == tiup.PD && slices.Contains(last.LostMembers, n.Name)
	})
}

// failedWithoutPD replaces the addresses in --failed-stores by ids, which only PD would know. If
// all other stores of the topology are here, the lost ones are those that the regions list besides.
// If the numbers do not fit, the planner names the stores that nobody has named.
func (a *app) failedWithoutPD(cmd *cobra.Command, here tiup.Nodes) error {
	t, failed, tiflash := a.tiup, list(cmd, "failed-stores"), list(cmd, "tiflash-stores")
	lost := t.Nodes.Of(tiup.TiKV).Named(*failed...)
	*failed = slices.DeleteFunc(*failed, func(s string) bool { return len(lost.Named(s)) > 0 })
	if len(*failed) > 0 || len(lost) == 0 || len(lost)+len(here) != len(t.Nodes.Of(tiup.TiKV)) {
		return nil
	}
	add := func(to *console.List, ids []uint64) {
		for _, id := range ids {
			*to = append(*to, fmt.Sprint(id))
		}
	}
	// After a repair, or a part of it, the regions no longer list the lost stores.
	if last := a.lastRepair(cmd.Context(), here); last.InPlace &&
		slices.Equal(t.givenUp(last).Of(tiup.TiKV), lost) {
		add(failed, last.FailedStores)
		return nil
	}
	voters, learners, err := a.missingStores(cmd, here)
	if err != nil {
		return err
	}
	// A store with only learners may be one of TiFlash.
	switch n := len(t.Nodes.Of(tiup.TiFlash)); {
	case n == 0:
		voters = append(voters, learners...)
	case len(voters) == len(lost) && len(learners) <= n && len(*tiflash) == 0:
		add(tiflash, learners)
	}
	if slices.Sort(voters); len(voters) > 0 && len(voters) <= len(lost) {
		a.Say("the regions list %s besides those that are left: these are the lost ones",
			text.Stores(voters))
		add(failed, voters)
	}
	return nil
}

// missingStores returns the stores that the regions of some nodes list, and that are not among the
// nodes. Both lists are empty if a node does not know its own id.
func (a *app) missingStores(cmd *cobra.Command, nodes tiup.Nodes) (voters, learners []uint64,
	err error) {
	stores, err := a.Reach(nodes.Dirs())
	if err != nil {
		return nil, nil, err
	}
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
	votes := map[uint64]bool{}
	for _, p := range in.Peers {
		if p.Live() {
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
