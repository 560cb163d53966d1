package planner

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// stops tells why TiKV would not start with the peer; "": it does. These are the conditions of
// entry_storage.rs (validate_states, init_applied_term, init_last_term).
func (p *simPeer) stops() string {
	last, commit := p.last(), max(p.commit, p.recorded)
	switch {
	case p.state == raftstate.Applying:
		return "" // the snapshot brings a raft state of its own
	case p.noRaft && p.applied > simBase:
		return "there is no raft state"
	case commit > last:
		return fmt.Sprintf("commit index %d is above the last index %d", commit, last)
	case p.commit < p.recorded && (!p.readable(p.recorded) ||
		p.termAt(p.recorded) != p.recordedTerm):
		return fmt.Sprintf("log at recorded commit index %d doesn't exist", p.recorded)
	case p.term < p.recordedTerm:
		return "the term is below the recorded commit term"
	case last != simBase && last != p.trunc && !p.readable(last):
		return fmt.Sprintf("entry at last index %d doesn't exist", last)
	case p.applied != p.trunc && p.applied <= last && !p.readable(p.applied):
		return fmt.Sprintf("entry at apply index %d doesn't exist", p.applied)
	case commit < p.trunc:
		return fmt.Sprintf("commit %d is below the truncated index %d", commit, p.trunc)
	}
	return ""
}

// start does what TiKV does before raft runs: it checks its regions, deletes what lies between them
// (clear_stale_data), and finishes snapshots.
func (c *simCluster) start(s *simStore) {
	// TiKV keeps its regions by end key: of two with one end key it forgets the first.
	var byEnd [27]*simPeer
	for i, p := range s.peers {
		if why := p.stops(); why != "" {
			c.fail("store %d does not start: region %d: %s", s.id, p.region, why)
		}
		for _, o := range s.peers[:i] {
			if o.span.overlaps(p.span) {
				c.fail("store %d has regions %d and %d for the same keys", s.id, o.region, p.region)
			}
		}
		byEnd[p.span.hi] = p
	}
	at := 0
	for end, p := range byEnd {
		if p != nil {
			for ; at < p.span.lo; at++ {
				s.data[at] = nil
			}
			at = end
		}
	}
	for ; at < 26; at++ {
		s.data[at] = nil
	}
	for _, p := range s.peers {
		p.commit = max(p.commit, p.recorded)
		if p.state == raftstate.Applying {
			s.finish(p)
		}
	}
}

// restart starts all stores and PD, and lets them run until nothing changes any more.
func (c *simCluster) restart() error {
	c.leader, c.steady = map[uint64]*simPeer{}, true
	for _, s := range c.stores {
		c.start(s)
	}
	for round := 0; c.crash == ""; round++ {
		before := c.moves
		for _, id := range c.regions {
			c.settle(id)
		}
		if c.moves == before {
			for _, id := range c.regions {
				c.schedule(id)
			}
		}
		if c.moves == before {
			break
		}
		if round > 300 {
			c.fail("the cluster does not come to rest")
		}
	}
	c.steady = false
	if c.crash != "" {
		return simFound(notServing, "TiKV: %s", c.crash)
	}
	return nil
}

// settle takes one region a step further.
func (c *simCluster) settle(id uint64) {
	const all = 1 << 30
	for _, p := range c.replicas(id) {
		c.apply(p, all)
	}
	reps := c.replicas(id)
	l := c.leaderOf(id)
	if l == nil {
		if l = c.campaign(reps); l == nil {
			return
		}
	}
	for _, p := range reps {
		c.replicate(l, p, all)
	}
	c.commit(l)
	for _, p := range reps {
		c.replicate(l, p, all)
	}
	for _, p := range reps {
		c.apply(p, all)
	}
	if c.leaderOf(id) != l || c.crash != "" {
		return
	}
	if !simBusy(l) && l.state == raftstate.Merging {
		c.goOnMerging(l)
	} else if !simBusy(l) && l.desc.IsJoint() {
		c.append(l, simConfChange())
	}
	for _, p := range c.replicas(id) { // who is no member any more is told so
		if !l.lists(p) && l.disowns(p) {
			c.store(p.store).destroy(p)
			c.moves++
		}
	}
	for _, q := range l.desc.Peers {
		c.snapshot(l, q, false)
	}
}

// campaign elects a leader. Any peer may be first; often the worst one that can win is.
func (c *simCluster) campaign(reps []*simPeer) *simPeer {
	c.rnd.Shuffle(len(reps), func(i, j int) { reps[i], reps[j] = reps[j], reps[i] })
	if c.rnd.Intn(3) > 0 {
		slices.SortStableFunc(reps, func(a, b *simPeer) int {
			return cmp.Or(cmp.Compare(a.termAt(a.last()), b.termAt(b.last())),
				cmp.Compare(a.last(), b.last()))
		})
	}
	for _, l := range reps {
		voters, ok := c.elect(l)
		if !ok {
			continue
		}
		for _, o := range reps {
			if _, ok := c.votes(o, voters); ok {
				c.fail("region %d: store %d is elected, and store %d without its voters",
					l.region, l.store, o.store)
			}
		}
		return l
	}
	return nil
}

// schedule is PD's part: learners that have caught up are promoted, missing peers are added, peers
// on stores that are gone are removed.
func (c *simCluster) schedule(id uint64) {
	l := c.leaderOf(id)
	if l == nil || l.state != raftstate.Normal || l.desc.IsJoint() || simBusy(l) {
		return
	}
	voters, learners := 0, 0
	for _, q := range l.desc.Peers {
		s := c.store(q.StoreID)
		if s == nil {
			continue
		}
		// PD never replaces a peer that is down on a store that is up: the next steps of a plan
		// name the command that removes it.
		if s.peer(id) == nil && s.refuses(q, l) {
			c.append(l, simConfChange(raftstate.PeerChange{Type: "RemoveNode", Peer: q}))
			return
		}
		if q.Role == raftstate.Voter {
			voters++
			continue
		}
		learners++
		if p := c.peer(q.StoreID, id); p != nil && p.id == q.ID && p.applied == l.applied {
			q.Role = raftstate.Voter
			c.append(l, simConfChange(raftstate.PeerChange{Type: "AddNode", Peer: q}))
			return
		}
	}
	if voters < min(3, len(c.stores)) && learners == 0 {
		for _, s := range c.stores {
			if _, ok := l.desc.PeerOn(s.id); !ok && !slices.ContainsFunc(s.peers,
				func(o *simPeer) bool { return o.span.overlaps(l.span) }) {
				c.addLearner(l, s.id)
				return
			}
		}
	}
	for _, q := range l.desc.Peers {
		if c.store(q.StoreID) == nil && voters >= min(3, len(c.stores)) {
			c.append(l, simConfChange(raftstate.PeerChange{Type: "RemoveNode", Peer: q}))
			return
		}
	}
}
