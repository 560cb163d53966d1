package planner

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// simNamed tells whether a plan says that a write is lost: it names the log entry, or an old
// replica of the keys.
// That an empty region takes the place is no answer here: only writes that a survivor holds are
// asked for, and no piece of the key space falls to an empty region while a survivor holds it.
func simNamed(p *plan.Plan, problems []problem.Problem, w *simWrite) bool {
	for _, r := range p.Regions {
		if r.ID == w.region && slices.ContainsFunc(r.Loss.Entries, func(l plan.LostEntries) bool {
			return l.First <= w.index && w.index <= l.Last
		}) {
			return true
		}
	}
	for _, x := range problems {
		if s, ok := x.(*problem.ReturnedStore); ok && w.rival &&
			slices.Contains(s.Regions, w.region) {
			return true
		}
		if s, ok := x.(*problem.StaleCopy); ok && simSpanOf(s.Start, s.End).has(w.key) {
			return true
		}
	}
	return false
}

// held lists by id the writes that survived: those in the data of live peers, and those that a log
// has and that are known to be committed.
func (c *simCluster) held() []bool {
	out := make([]bool, len(c.writes)+1)
	for _, s := range c.stores {
		for _, p := range s.peers {
			data := &s.data
			if p.state == raftstate.Applying {
				data = p.snap
			}
			data.mark(p.span, out)
			for i := p.applied + 1; i <= p.known(); i++ {
				if e := p.at(i); e.write != nil && e.write.done && p.readable(i) &&
					!slices.Contains(p.bad, i) {
					out[e.write.id] = true
				}
			}
		}
	}
	return out
}

func (d *simData) mark(s simSpan, out []bool) {
	for _, v := range d[s.lo:s.hi] {
		for ; v != nil; v = v.prev {
			out[v.write.id] = true
		}
	}
}

// served lists by id the writes that clients read.
func (c *simCluster) served() []bool {
	out := make([]bool, len(c.writes)+1)
	for _, id := range c.regions {
		if l := c.leaderOf(id); l != nil {
			c.store(l.store).data.mark(l.span, out)
		}
	}
	return out
}

// judge tells whether the cluster that runs now is sound: each key has one leader, and all replicas
// are equal.
func (c *simCluster) judge() error {
	var leaders []*simPeer
	for _, id := range c.regions {
		reps, l := c.replicas(id), c.leaderOf(id)
		if len(reps) == 0 || l == nil && c.replaced(reps) ||
			l != nil && l.state == raftstate.Merging &&
				c.replaced(reps) {
			continue
		}
		if l == nil {
			return simFound(notServing, "region %d has no leader", id)
		}
		if l.state != raftstate.Normal {
			return simFound(notServing, "region %d stays %s", id, l.state)
		}
		leaders = append(leaders, l)
		if err := c.equal(l, reps); err != nil {
			return err
		}
	}
	slices.SortFunc(leaders, func(a, b *simPeer) int { return cmp.Compare(a.span.lo, b.span.lo) })
	at := 0
	for _, l := range leaders {
		if l.span.lo != at {
			return simFound(notServing, "region %d begins at key %c, the one before ends at key %c",
				l.region, 'a'+l.span.lo, 'a'+at)
		}
		at = l.span.hi
	}
	if at != 26 {
		return simFound(notServing, "nobody leads the keys from key %c on", 'a'+at)
	}
	return nil
}

// equal compares the replicas of a region with the leader.
func (c *simCluster) equal(l *simPeer, reps []*simPeer) error {
	want := &c.store(l.store).data
	for _, p := range reps {
		if !l.lists(p) {
			return simFound(notServing, "region %d: a peer on store %d that is no member lives on",
				l.region, p.store)
		}
		if p.applied != l.applied {
			return simFound(notServing, "region %d: store %d stays behind", l.region, p.store)
		}
		have := &c.store(p.store).data
		for k := l.span.lo; k < l.span.hi; k++ {
			if x, y := want[k], have[k]; x != y && (x == nil || y == nil || x.sum != y.sum) {
				return simFound(writesDiffer, "region %d: stores %d and %d differ in key %c",
					l.region, l.store, p.store, 'a'+k)
			}
		}
	}
	return nil
}

// replaced tells whether the range of peers without a leader belongs to other regions: what is left
// of a merge whose target has moved away, or of a peer that had been removed.
func (c *simCluster) replaced(reps []*simPeer) bool {
	s := reps[0].span
	for k := s.lo; k < s.hi; k++ {
		if !slices.ContainsFunc(c.regions, func(id uint64) bool {
			l := c.leaderOf(id)
			return l != nil && l.region != reps[0].region && l.state == raftstate.Normal &&
				l.span.has('a'+byte(k))
		}) {
			return false
		}
	}
	return true
}

// losses demands that every write that survived is served, or named by the plan. For a write in the
// data of a replica, it is no excuse that the kept replica may lack records. Only a rewind takes no
// rows from other replicas.
func (c *simCluster) losses(p *plan.Plan, problems []problem.Problem, had, data,
	gone []bool) (lost int, err error) {
	now := c.served()
	for _, w := range c.writes {
		above := p != nil && p.ToTS != 0 && w.ts > p.ToTS
		switch {
		case now[w.id] && above:
			return 0, simFound(newerWrite, "%s is above T and still there", w)
		case above || now[w.id] || !had[w.id] || w.id < len(gone) && gone[w.id]:
		case p != nil && (simNamed(p, problems, w) ||
			(!data[w.id] || p.ToTS != 0) && c.mayLack(w.key)):
			lost++
			if c.calledComplete(w.key) {
				return 0, simFound(writeLost, "%s is lost, and its key is called complete", w)
			}
		default:
			return 0, simFound(writeLost, "%s is lost without a word", w)
		}
	}
	if p != nil && p.Losses != nil && slices.ContainsFunc(p.Losses.Ranges,
		func(r plan.LossRange) bool { return r.Cause == replicastate.LossUnexplained }) {
		return 0, simFound(lateLoss, "%+v", p.Losses.Tables)
	}
	return lost, nil
}

// calledComplete tells whether the loss statements of all plans call a key complete.
func (c *simCluster) calledComplete(key byte) bool {
	return !slices.ContainsFunc(c.plans, func(made simPlan) bool {
		return made.plan.Losses.At([]byte{key}).Fate != plan.FateComplete
	})
}
