package planner

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// simQuorum tells whether those that have something are a majority, in both halves of a joint
// configuration.
func simQuorum(r raftstate.Region, have func(raftstate.Peer) bool) bool {
	in, out := 0, 0 // twice those that have it, less all
	for _, p := range r.Peers {
		if p.Role == raftstate.Learner {
			continue
		}
		d := -1
		if have(p) {
			d = 1
		}
		if p.Role != raftstate.DemotingVoter {
			in += d
		}
		if p.Role != raftstate.IncomingVoter {
			out += d
		}
	}
	return in > 0 && out > 0
}

// refuses tells whether a tombstone keeps a message of p from creating the peer q (check_msg): the
// message is older than the tombstone, or q is the peer that was destroyed.
func (s *simStore) refuses(q raftstate.Peer, p *simPeer) bool {
	t := simFind(s.tombs, p.region)
	if t == nil {
		return false
	}
	own, ok := t.desc.PeerOn(s.id)
	return simStale(p.desc.Epoch, t.desc.Epoch) || ok && q.ID <= own.ID
}

// simStale tells whether an epoch is older than another, in any part.
func simStale(a, b raftstate.Epoch) bool { return a.ConfVer < b.ConfVer || a.Version < b.Version }

// canBeCreated tells whether a raft message would create the peer q on its store.
func (c *simCluster) vacant(s *simStore, q raftstate.Peer, p *simPeer) bool {
	if s.refuses(q, p) {
		return false
	}
	for _, o := range s.peers {
		if o.span.overlaps(p.span) {
			return false
		}
	}
	return true
}

// votes tells who would vote for p, as a set of store ids; stores of the set without do not answer.
func (c *simCluster) votes(p *simPeer, without uint64) (voters uint64, ok bool) {
	if p.role() == raftstate.Learner || p.state == raftstate.Applying {
		return 0, false
	}
	// A peer with a committed conf change that it has not applied does not campaign.
	for i := p.applied + 1; i <= p.known(); i++ {
		if p.at(i).kind == report.GroupConfChange {
			return 0, false
		}
	}
	end, last := p.termAt(p.last()), p.last()
	ok = simQuorum(p.desc, func(q raftstate.Peer) bool {
		s := c.store(q.StoreID)
		if s == nil || without&(1<<q.StoreID) != 0 {
			return false
		}
		o := s.peer(p.region)
		if o == nil {
			if !c.vacant(s, q, p) {
				return false
			}
		} else {
			term := o.termAt(o.last())
			if o.id != q.ID || term > end || term == end && o.last() > last || o.disowns(p) {
				return false
			}
		}
		voters |= 1 << q.StoreID
		return true
	})
	return voters, ok
}

// disowns tells whether o knows that p is no member any more: it answers p that it has to go.
func (o *simPeer) disowns(p *simPeer) bool {
	q, ok := o.desc.PeerOn(p.store)
	return simStale(p.desc.Epoch, o.desc.Epoch) && (!ok || q.ID != p.id)
}

// elect makes a peer the leader if enough others let it.
func (c *simCluster) elect(p *simPeer) (voters uint64, ok bool) {
	if voters, ok = c.votes(p, 0); !ok {
		return 0, false
	}
	if p.applied > p.last() {
		c.fail("region %d: store %d leads without entries that it has applied", p.region, p.store)
		return 0, false
	}
	if i := p.unreadable(); i != 0 {
		c.fail("region %d: store %d leads and cannot read entry %d", p.region, p.store, i)
		return 0, false
	}
	all := c.replicas(p.region)
	for _, o := range all {
		p.term = max(p.term, o.term)
	}
	p.term++
	for _, o := range all {
		if voters&(1<<o.store) != 0 {
			o.term = p.term
		}
	}
	c.leader[p.region] = p
	p.noRaft = false
	c.append(p, &simEntry{kind: report.GroupEmpty})
	return voters, true
}

// append proposes an entry.
func (c *simCluster) append(l *simPeer, e *simEntry) {
	e.term = l.term
	if e.kind != report.GroupEmpty {
		e.epoch = l.desc.Epoch
	}
	l.log = append(l.log, e)
	if e.write != nil {
		e.write.index = l.last()
	}
	c.moves++
}

// simMatch is the last entry on which a peer agrees with the leader. Where they differ even there,
// one of them has deleted the entries below.
func simMatch(l, p *simPeer) uint64 {
	m := min(p.last(), l.last())
	for m > simBase && m > p.trunc && m > l.trunc && p.termAt(m) != l.termAt(m) {
		m--
	}
	return m
}

// lists tells whether the leader's region has the peer.
func (l *simPeer) lists(p *simPeer) bool {
	q, ok := l.desc.PeerOn(p.store)
	return ok && q.ID == p.id
}

// sendable tells whether the leader still has the entries behind an index.
func (l *simPeer) sendable(m uint64) bool {
	if m < l.trunc || m+1 < l.first {
		return false
	}
	return !slices.ContainsFunc(l.bad, func(i uint64) bool { return i > m && !l.readable(i) })
}

// replicate brings up to n entries of the leader to a peer.
func (c *simCluster) replicate(l, p *simPeer, n int) {
	if l == p || l.term < p.term || !l.lists(p) || p.state == raftstate.Applying {
		return
	}
	m := simMatch(l, p)
	if !l.sendable(m) || p.termAt(m) != l.termAt(m) && m == l.trunc {
		return
	}
	to := min(l.last(), m+uint64(n))
	if p.termAt(m) != l.termAt(m) {
		m-- // even what p has deleted, because it is committed, differs
	}
	if to > m && m < p.known() {
		c.fail("region %d: entry %d of store %d conflicts with the committed entry %d of store %d",
			p.region, m+1, l.store, p.known(), p.store)
		return
	}
	if p.term != l.term {
		p.term = l.term
		c.moves++
	}
	if to > m {
		p.noRaft = false
		p.bad = slices.DeleteFunc(slices.Clone(p.bad), func(i uint64) bool { return i > m })
		p.log = append(slices.Clip(p.log[:m-simBase]), l.log[m-simBase:to-simBase]...)
		c.moves++
		if p.applied > m && p.applied <= to && p.termAt(p.applied) != p.appliedTerm {
			c.fail("region %d: store %d replaces entry %d, which store %d has applied",
				p.region, l.store, p.applied, p.store)
		}
	}
	if commit := min(l.commit, to); commit > p.commit {
		p.commit = commit
		c.moves++
	}
}

// commit moves the leader's commit index to the last entry that a quorum has.
func (c *simCluster) commit(l *simPeer) {
	for i := l.last(); i > l.commit && l.termAt(i) == l.term; i-- {
		if simQuorum(l.desc, func(q raftstate.Peer) bool {
			o := c.peer(q.StoreID, l.region)
			return o != nil && o.id == q.ID && o.last() >= i && o.termAt(i) == l.term
		}) {
			l.commit = i
			c.moves++
			return
		}
	}
}

// snapshot brings a member that lacks what the leader's log no longer has to the leader's state.
// With wait the peer has received the snapshot and not applied it yet.
func (c *simCluster) snapshot(l *simPeer, q raftstate.Peer, wait bool) bool {
	s := c.store(q.StoreID)
	if s == nil || l.state != raftstate.Normal || q.StoreID == l.store {
		return false
	}
	p := s.peer(l.region)
	if p != nil {
		m := simMatch(l, p)
		if p.id != q.ID || p.applied >= l.applied || p.state == raftstate.Applying ||
			l.sendable(m) && p.termAt(m) == l.termAt(m) {
			return false
		}
	} else if s.refuses(q, l) {
		return false
	}
	for _, o := range s.peers {
		if o.region != l.region && o.span.overlaps(l.span) && !c.merged(o.region, l.region) {
			return false
		}
	}
	for _, o := range slices.Clone(s.peers) {
		if o.region != l.region && o.span.overlaps(l.span) {
			s.destroy(o)
		}
	}
	s.peers = slices.DeleteFunc(s.peers, func(o *simPeer) bool { return o == p })
	n := &simPeer{store: s.id, id: q.ID, region: l.region, applied: l.applied, commit: l.applied,
		trunc: l.applied, truncTerm: l.appliedTerm, first: l.applied + 1, term: l.term,
		appliedTerm: l.appliedTerm, recorded: l.applied, recordedTerm: l.appliedTerm,
		log: slices.Clip(l.log[:l.applied-simBase])}
	n.setRegion(l.desc)
	s.add(n)
	snap := c.store(l.store).data
	n.snap = &snap
	n.state = raftstate.Applying
	if !wait {
		s.finish(n)
	}
	c.moves++
	return true
}

// merged tells whether another store has merged a region into the other one, or into one that has
// gone the same way: the snapshot of the target replaces its source.
func (c *simCluster) merged(source, target uint64) bool {
	for _, s := range c.stores {
		t := simFind(s.tombs, source)
		if t != nil && t.merge != nil && t.state == raftstate.Merging {
			into := t.merge.Target.ID
			return into == target || c.merged(into, target)
		}
	}
	return false
}

// finish applies a waiting snapshot.
func (s *simStore) finish(p *simPeer) {
	for k := p.span.lo; k < p.span.hi; k++ {
		s.data[k] = p.snap[k]
	}
	p.snap, p.state = nil, raftstate.Normal
}
