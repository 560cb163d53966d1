package compare

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// replica is one copy of a region.
type replica struct {
	s  *scan.Store
	r  scan.Region
	at uint64 // applied index, after align
	// apart says why the replica is not at the index of the others; "" if it is.
	apart string
	// moved: log entries that were applied in memory have changed the region.
	moved bool
	// empty: the replica has no complete data to compare.
	empty bool
}

// group has all replicas of one region.
type group struct {
	id       uint64
	index    uint64   // the highest applied index
	ahead    *replica // that has this index
	replicas []*replica
}

// groups returns the regions of which at least two stores have a replica, by id, and the number of
// regions that only one store has.
func groups(stores []*scan.Store, wanted func(uint64) bool) (out []*group, single int) {
	next := make([]int, len(stores)) // the regions of each store are sorted by id
	for {
		g := &group{}
		for i, s := range stores {
			if next[i] < len(s.Regions) && (g.id == 0 || s.Regions[next[i]].ID < g.id) {
				g.id = s.Regions[next[i]].ID
			}
		}
		if g.id == 0 {
			return out, single
		}
		for i, s := range stores {
			if next[i] == len(s.Regions) || s.Regions[next[i]].ID != g.id {
				continue
			}
			if r := s.Regions[next[i]]; r.Live() {
				g.replicas = append(g.replicas, newReplica(s, r))
			}
			next[i]++
		}
		switch {
		case !wanted(g.id) || len(g.replicas) == 0:
		case len(g.replicas) == 1:
			single++
		default:
			out = append(out, g)
		}
	}
}

func newReplica(s *scan.Store, r scan.Region) *replica {
	p := &replica{s: s, r: r}
	own, here := r.State.Region.PeerOn(s.Ident.StoreID)
	switch {
	case r.State.State != raftstate.Normal && r.State.State != raftstate.Merging:
		p.apart = "the replica is " + r.State.State.String()
	case r.Apply == nil:
		p.apart = "its apply state cannot be read"
	case here && own.IsWitness:
		p.apart = "it is a witness, which has no data"
	default:
		p.at = r.Apply.AppliedIndex
		return p
	}
	p.empty = true
	return p
}

// align applies committed log entries, in memory, until all replicas of a region are at the index
// of the one that is ahead. The entries come from the own log or from that of another replica.
func align(stores []*scan.Store, all []*group) error {
	var sources []replay.Source
	for _, s := range stores {
		if s.Raft != nil {
			sources = append(sources, replay.StoreSource(s))
		}
	}
	ph := progress.Begin(stores[0].FS, "applying log entries").Items(len(all), "regions")
	defer ph.End()
	for _, g := range all {
		for _, p := range g.replicas {
			if g.ahead == nil || p.at > g.index {
				g.index, g.ahead = p.at, p
			}
		}
		for _, p := range g.replicas {
			if p.empty || p.at == g.index {
				continue
			}
			if err := p.catchUp(g, sources); err != nil {
				return err
			}
		}
		if err := ph.Did(1); err != nil {
			return err
		}
	}
	return nil
}

func (p *replica) catchUp(g *group, all []replay.Source) error {
	if p.s.Raft == nil {
		p.apart = "its raft log cannot be read"
		return nil
	}
	raft, err := p.s.RaftStateOf(p.r.ID)
	if err != nil && !base.Unreadable(err) {
		return err
	}
	if raft == nil || err != nil {
		p.apart = "its raft state cannot be read"
		return nil
	}
	goal := replay.Goal{To: g.index, Proven: true}
	var after raftstate.Region
	if goal.Steps, after, err = p.steps(g); err != nil {
		return err
	}
	for _, src := range all {
		if src.Name() != p.s.Layout.Dir {
			goal.Sources = append(goal.Sources, src)
		}
	}
	rp := replay.RegionPlan{Region: p.r, Raft: raft, Derived: raftstate.Derive(raft, p.r.Apply)}
	// The batch has what a repair would write to the raft log. Nobody writes it here.
	done, problems, err := replay.BringTo(p.s, new(raftlog.Batch), &rp, goal)
	if err != nil && !base.Unreadable(err) {
		return err
	}
	if p.r, p.at = rp.Region, done.To; err != nil {
		p.apart = err.Error()
		return nil
	}
	if p.at == g.index {
		if goal.Steps != nil {
			p.r.State.Region, p.moved = after, true
		}
		return nil
	}
	p.apart = fmt.Sprintf("no store shows that log entry %d is committed", p.at+1)
	for _, one := range problems {
		switch one := one.(type) {
		case *problem.ApplyStops:
			p.apart = fmt.Sprintf("log entry %d cannot be applied offline: %s", one.Index,
				one.Reason)
		case *problem.NeedsSnapshot:
			p.apart = fmt.Sprintf("its log ends with entry %d, and that of %s begins with entry %d",
				max(one.Applied, one.Last), one.Source, one.First)
		case *problem.LogConflict:
			p.apart = fmt.Sprintf("its committed log entry %d differs from that of %s", one.Index,
				one.Source)
		}
	}
	return nil
}

// steps returns the entries up to the index of the group that change the region, and the region
// after them. They change no data, except for a merge. If there is a merge, or an entry is missing,
// steps returns nil.
func (p *replica) steps(g *group) (map[uint64]plan.RegionStep, raftstate.Region, error) {
	steps := map[uint64]plan.RegionStep{}
	now, state, next, merge := p.r.State.Region, p.r.State.State, p.at+1, false
	take := func(e raftstate.Entry) error {
		cmd, err := raftstate.Decode(e)
		if err != nil || e.Index != next {
			return nil // BringTo says why it stops there
		}
		next++
		one := plan.LogGroup{Kind: plan.GroupAdmin, Admin: cmd.Admin}
		one.Epoch, _ = cmd.Epoch()
		if cmd.Kind == raftstate.CommandConfChange {
			one.Kind = plan.GroupConfChange
		}
		if cmd.Admin == nil && cmd.Kind != raftstate.CommandConfChange || !one.Changes(now.Epoch) {
			return nil
		}
		now, state, _ = now.After(state, one.Admin)
		step := plan.RegionStep{Index: e.Index, Type: raftstate.AdminChangePeerV2, Region: now}
		if cmd.Admin != nil {
			step.Type = cmd.Admin.Type
		}
		steps[e.Index] = step
		merge = merge || step.Type == raftstate.AdminCommitMerge
		return nil
	}
	// The log of the replica that is ahead may begin later than the next entry.
	for _, from := range []*replica{g.ahead, p, g.ahead} {
		if from.s.Raft == nil {
			continue
		}
		err := from.s.Raft.Entries(g.id, next, g.index+1, take)
		if err != nil && !base.Unreadable(err) {
			return nil, now, err
		}
	}
	if merge || next <= g.index || len(steps) == 0 {
		return nil, now, nil
	}
	return steps, now, nil
}
