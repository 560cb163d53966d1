package planner

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// carryOut does what apply does with a plan.
func (c *simCluster) carryOut(p *plan.Plan) error {
	for _, s := range p.Stores {
		on := c.store(s.StoreID)
		for i := range s.Actions {
			a := &s.Actions[i]
			if err := c.act(on, a); err != nil {
				return simFound(notCarriedOut, "store %d, %s of region %d: %w",
					s.StoreID, a.Kind, a.RegionID, err)
			}
		}
		if !s.Idle() {
			on.failed = append(slices.Clip(on.failed), p.FailedStores...)
		}
		if s.Rewind {
			for k, v := range on.data {
				on.data[k] = v.rewind(uint64(p.ToTS))
			}
		}
	}
	return nil
}

// rewind gives the versions without those above t.
func (v *simVersions) rewind(t uint64) *simVersions {
	var kept []*simWrite
	for ; v != nil; v = v.prev {
		if uint64(v.write.ts) <= t {
			kept = append(kept, v.write)
		}
	}
	return versionsOf(kept)
}

// versionsOf returns the versions of one key that some writes make; the newest write is the first.
func versionsOf(writes []*simWrite) *simVersions {
	var d simData
	for _, w := range slices.Backward(writes) {
		d.put(w)
	}
	for _, v := range d {
		if v != nil {
			return v
		}
	}
	return nil
}

func (c *simCluster) act(s *simStore, a *plan.Action) error {
	p := s.peer(a.RegionID)
	if a.Kind == plan.ActionCreate {
		if p != nil {
			return fmt.Errorf("it is there")
		}
		p = c.create(s, a.New.Region)
		if a.Join != nil {
			c.join(s, a.Join)
		}
		if a.DeleteData {
			for k := p.span.lo; k < p.span.hi; k++ {
				s.data[k] = nil
			}
		}
		return p.cutLog(a.New)
	}
	// it keeps out what would be created by a message
	if p == nil && a.Kind == plan.ActionTombstone {
		p = &simPeer{store: s.id, region: a.RegionID}
	}
	if p == nil {
		return fmt.Errorf("it is not there")
	}
	if a.Apply != nil {
		if err := c.applyOffline(s, p, a.Apply); err != nil {
			return err
		}
	}
	if a.Join != nil {
		c.join(s, a.Join)
	}
	if a.Kind == plan.ActionTombstone {
		p.state, p.merge = raftstate.Normal, nil
		p.setRegion(a.New.Region)
		s.destroy(p)
		return nil
	}
	return p.rewrite(a)
}

// rewrite gives a peer the records of an action.
func (p *simPeer) rewrite(a *plan.Action) error {
	n := a.New
	if p.state == raftstate.Applying {
		if n.State != raftstate.Applying {
			return fmt.Errorf("a snapshot waits, and the state becomes %s", n.State)
		}
		p.setRegion(n.Region)
		return nil
	}
	p.setRegion(n.Region)
	p.gaps = nil // this replica decides from now on
	p.state, p.term = n.State, n.Term
	if p.state != raftstate.Merging {
		p.merge = nil
	}
	if a.Strategy == plan.DropUnapplied {
		return p.cutLog(n)
	}
	if n.Applied != p.applied || n.Last != p.last() || n.Truncated.Index != p.trunc {
		return fmt.Errorf("truncated %d, applied %d, last %d, the plan says %d, %d, %d",
			p.trunc, p.applied, p.last(), n.Truncated.Index, n.Applied, n.Last)
	}
	if !p.noRaft && n.LastTerm != p.termAt(p.last()) || n.AppliedTerm != p.appliedTerm {
		return fmt.Errorf("the terms at applied and last are %d and %d, the plan says %d and %d",
			p.appliedTerm, p.termAt(p.last()), n.AppliedTerm, n.LastTerm)
	}
	p.commit, p.noRaft = n.Commit, false
	if p.recorded < p.applied && a.Apply != nil {
		p.recorded, p.recordedTerm = p.applied, p.appliedTerm
	}
	return nil
}

// cutLog empties the log at the applied index of the plan.
func (p *simPeer) cutLog(n plan.NewState) error {
	if n.Truncated.Index != n.Applied || n.Last != n.Applied {
		return fmt.Errorf("an empty log begins at %d and ends at %d, applied is %d",
			n.Truncated.Index, n.Last, n.Applied)
	}
	p.log = slices.Clip(p.log[:min(n.Applied-simBase, uint64(len(p.log)))])
	for p.last() < n.Applied {
		p.log = append(p.log, &simEntry{term: n.AppliedTerm})
	}
	p.applied, p.appliedTerm, p.term = n.Applied, n.AppliedTerm, n.Term
	p.trunc, p.truncTerm, p.first = n.Applied, n.AppliedTerm, n.Applied+1
	p.recorded, p.recordedTerm, p.commit = n.Applied, n.AppliedTerm, n.Commit
	p.noRaft, p.bad = false, nil
	return nil
}

// applyOffline executes log entries as apply does: writes by the epoch check that TiKV makes, admin
// commands only where the plan names them, and of these only what they do to the region's record.
func (c *simCluster) applyOffline(s *simStore, p *simPeer, l *replicastate.ApplyLog) error {
	if l.From != p.applied {
		return fmt.Errorf("applied is %d, not %d", p.applied, l.From)
	}
	if err := c.takeEntries(s, p, l); err != nil {
		return err
	}
	now := p.desc.Epoch
	for i := l.From + 1; i <= l.To; i++ {
		if !p.readable(i) || slices.Contains(p.bad, i) {
			return fmt.Errorf("entry %d cannot be applied", i)
		}
		e := p.at(i)
		k := slices.IndexFunc(l.Steps, func(s replicastate.RegionStep) bool { return s.Index == i })
		switch {
		case k >= 0 && (e.admin == nil || e.admin.Type != l.Steps[k].Type):
			return fmt.Errorf("entry %d is no %s", i, l.Steps[k].Type)
		case k >= 0:
			now = l.Steps[k].Region.Epoch
		case e.kind == report.GroupWrite && simFits(e, now):
			s.data.put(e.write)
		}
	}
	p.applied, p.appliedTerm = l.To, p.termAt(l.To)
	return nil
}

// takeEntries gives a peer the entries that other stores have sent, and the source of a merge those
// that the merge carries.
func (c *simCluster) takeEntries(s *simStore, p *simPeer, l *replicastate.ApplyLog) error {
	if n := uint64(len(l.Rest)); n > 0 {
		p.takeRest(l.To+1-n, c.entriesOf(l.Rest))
	}
	if l.Merge == nil {
		return nil
	}
	if len(l.Merge.Entry) > 0 {
		e := c.entriesOf([][]byte{l.Merge.Entry})[0]
		p.takeRest(e.from, e.source)
		return nil
	}
	t := s.peer(l.Merge.RegionID)
	if t == nil || !t.readable(l.Merge.Index) || t.at(l.Merge.Index).source == nil {
		return fmt.Errorf("there is no merge at entry %d of region %d", l.Merge.Index,
			l.Merge.RegionID)
	}
	e := t.at(l.Merge.Index)
	if p.last()+1 < e.from {
		return fmt.Errorf("the log ends at %d, the merge brings the entries from %d", p.last(),
			e.from)
	}
	p.log = append(slices.Clip(p.log[:e.from-simBase-1]), e.source...)
	return nil
}
