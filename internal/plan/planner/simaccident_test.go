package planner

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// simKind is what happens to a cluster.
type simKind int

const (
	cleanStop  simKind = iota // nothing: the plan must not change anything
	storesLost                // some stores are gone for good
	// powerFailure: the key-value data go back to some moment behind their last sync; the raft logs
	// are intact. Stores may be lost, too.
	powerFailure
	lyingDisks        // both go back, to different moments: promises to others are forgotten
	restoredSnapshots // each store is a replica of another moment
	simKinds
)

var simKindNames = []string{"clean stop", "stores lost", "power failure", "lying disks",
	"restored snapshots"}

func (k simKind) String() string { return simKindNames[k] }

// live runs the cluster until the accident, and keeps the replicas that this kind of accident
// needs.
func (c *simCluster) live(kind simKind, steps int) {
	c.unsynced = kind == powerFailure
	data, raft := make([]int, len(c.stores)), make([]int, len(c.stores))
	for i := range c.stores {
		data[i] = steps - 1 - c.rnd.Intn(1+steps/3)
		raft[i] = data[i]
		if kind == lyingDisks && c.rnd.Intn(2) == 0 {
			raft[i] = steps - 1 - c.rnd.Intn(1+steps/2)
		}
		if kind == lyingDisks && c.rnd.Intn(3) == 0 || kind < lyingDisks {
			data[i], raft[i] = -1, -1 // this disk is honest
		}
	}
	for _, s := range c.stores {
		s.unsynced, s.oldData, s.oldRaft = nil, nil, nil
	}
	c.run(steps, func(step int) {
		for i, s := range c.stores {
			if step == data[i] {
				s.oldData = s.copy()
			}
			if step == raft[i] {
				s.oldRaft = s.copy()
			}
		}
	})
	c.unsynced = false
}

// accident lets the disks go back, and takes some stores away.
func (c *simCluster) accident(kind simKind, st simStats) (lost []*simStore) {
	c.sound = false
	if kind == cleanStop || kind == powerFailure && c.rnd.Intn(4) == 0 {
		c.sound = true
		for _, s := range c.stores {
			s.goBack()
		}
		c.count(st)
		st[kind.String()]++
		return nil
	}
	gone := c.rnd.Intn(len(c.stores))
	if kind == storesLost && gone == 0 && len(c.stores) > 1 {
		gone = 1
	} else if kind != storesLost && c.rnd.Intn(2) == 0 {
		gone = 0
	}
	c.rnd.Shuffle(len(c.stores), func(i, j int) {
		c.stores[i], c.stores[j] = c.stores[j], c.stores[i]
	})
	if c.rnd.Intn(4) == 0 {
		c.waitingSnapshot()
	}
	lost, c.stores = slices.Clone(c.stores[:gone]), slices.Clone(c.stores[gone:])
	slices.SortFunc(c.stores, func(a, b *simStore) int { return int(a.id) - int(b.id) })
	for _, s := range c.stores {
		s.goBack()
	}
	for _, s := range c.stores {
		for _, p := range s.peers {
			c.scratch(p)
		}
	}
	if c.rnd.Intn(4) == 0 {
		c.gaps(st)
	}
	c.count(st)
	st[kind.String()]++
	return lost
}

// waitingSnapshot lets a store receive a snapshot that it has no time to apply.
func (c *simCluster) waitingSnapshot() {
	for _, id := range c.regions {
		l := c.leaderOf(id)
		if l == nil {
			continue
		}
		for _, q := range l.desc.Peers {
			if c.snapshot(l, q, true) {
				return
			}
		}
	}
}

// goBack gives a store the contents of earlier moments, where live has kept them.
func (s *simStore) goBack() {
	if u := s.unsynced; u != nil {
		s.data = u.data
		for _, p := range s.peers {
			q := u.peer(p.region)
			p.applied, p.appliedTerm = q.applied, q.appliedTerm
			p.recorded, p.recordedTerm = q.recorded, q.recordedTerm
		}
	}
	if s.oldData == nil {
		return
	}
	s.data, s.peers, s.tombs = s.oldData.data, s.oldData.peers, s.oldData.tombs
	for _, p := range s.peers {
		r := s.oldRaft.peer(p.region)
		if r == nil || r.id != p.id || r.noRaft {
			p.log, p.noRaft, p.first, p.bad = nil, true, 0, nil
			p.term, p.commit = raftstate.InitLogTerm, simBase
			continue
		}
		p.log, p.term, p.commit, p.first, p.bad = r.log, r.term, r.commit, r.first, r.bad
		if p.state != r.state && (p.state == raftstate.Applying || r.state == raftstate.Applying) {
			p.first = max(p.first, p.trunc+1)
		}
	}
}

// scratch damages a peer in small ways: entries that were applied and never written, an entry that
// cannot be read, an ingested file that is gone.
func (c *simCluster) scratch(p *simPeer) {
	if p.state != raftstate.Normal || p.last() <= p.trunc {
		return
	}
	if n := uint64(1 + c.rnd.Intn(2)); c.rnd.Intn(20) == 0 && p.applied == p.last() &&
		p.applied >= p.trunc+n && p.termAt(p.applied-n) == p.appliedTerm && c.persisted(p) {
		p.log = slices.Clip(p.log[:len(p.log)-int(n)])
		p.recorded, p.recordedTerm = p.last(), p.termAt(p.last())
		p.commit = min(p.commit, p.last())
	}
	// A leader that cannot read an old entry sends a snapshot instead; a merging one must not.
	if c.rnd.Intn(25) == 0 && p.last() > p.trunc && !p.preparing() {
		p.bad = []uint64{p.trunc + 1 + uint64(c.rnd.Intn(int(p.last()-p.trunc)))}
	}
}

// persisted tells whether a quorum without the peer has what it has applied.
func (c *simCluster) persisted(p *simPeer) bool {
	return simQuorum(p.desc, func(q raftstate.Peer) bool {
		o := c.peer(q.StoreID, p.region)
		return o != nil && o != p && o.id == q.ID && o.last() >= p.applied &&
			o.termAt(p.applied) == p.appliedTerm
	})
}

// count notes what the survivors show.
func (c *simCluster) count(st simStats) {
	seen := map[string]bool{}
	for _, s := range c.stores {
		for _, p := range s.peers {
			seen["waiting snapshot"] = seen["waiting snapshot"] || p.state == raftstate.Applying
			seen["merging"] = seen["merging"] || p.state == raftstate.Merging
			seen["no raft state"] = seen["no raft state"] || p.noRaft && p.applied > simBase
			seen["applied, not persisted"] = seen["applied, not persisted"] || p.applied > p.last()
			for _, i := range p.bad {
				seen["unreadable entry"] = seen["unreadable entry"] || !p.at(i).ingest
				seen["file gone"] = seen["file gone"] || p.at(i).ingest && i > p.applied
			}
			for i := p.applied + 1; i <= p.last(); i++ {
				seen["waiting ingest"] = seen["waiting ingest"] || p.at(i).ingest
				if a := p.at(i).admin; a != nil {
					seen["waiting "+a.Type.String()] = true
				}
			}
		}
	}
	for k, v := range seen {
		if v {
			st[k]++
		}
	}
}
