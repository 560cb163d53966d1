package planner

import (
	"math/rand"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

const simMaxRegions = 14 // that a cluster ever has: small ones are easier to understand

func newSim(rnd *rand.Rand) *simCluster {
	c := &simCluster{rnd: rnd, leader: map[uint64]*simPeer{}, nextID: 100, ts: 100}
	n := 3 + rnd.Intn(3)
	for s := 1; s <= n; s++ {
		c.stores = append(c.stores, &simStore{id: uint64(s)})
	}
	borders := [][]raftstate.Key{
		{nil, nil},
		{nil, raftstate.Key("m"), nil},
		{nil, raftstate.Key("h"), raftstate.Key("p"), nil},
	}[rnd.Intn(3)]
	stores := rnd.Perm(n)
	for i := 0; i+1 < len(borders); i++ {
		r := raftstate.Region{ID: c.id(), StartKey: borders[i], EndKey: borders[i+1],
			Epoch: raftstate.Epoch{ConfVer: 1, Version: 2}}
		size := 3
		if n >= 5 && rnd.Intn(3) == 0 {
			size = 5
		}
		if rnd.Intn(3) == 0 { // only neighbours on the same stores can merge
			stores = rnd.Perm(n)
		}
		for _, j := range stores[:size] {
			r.Peers = append(r.Peers, raftstate.Peer{ID: c.id(), StoreID: c.stores[j].id})
		}
		for _, p := range r.Peers {
			c.create(c.store(p.StoreID), r)
		}
	}
	return c
}

// run takes n random steps; before each it calls moment.
func (c *simCluster) run(n int, moment func(step int)) {
	for i := range n {
		moment(i)
		c.step(c.regions[c.rnd.Intn(len(c.regions))])
	}
}

func (c *simCluster) step(region uint64) {
	reps := c.replicas(region)
	if len(reps) == 0 {
		return
	}
	l, p, what := c.leaderOf(region), reps[c.rnd.Intn(len(reps))], c.rnd.Intn(100)
	if l == nil || what < 3 {
		c.elect(p)
		return
	}
	switch {
	case l.state == raftstate.Merging && what < 40:
		c.proposeAdmin(l)
	case what < 35:
		c.propose(l)
	case what < 62:
		c.replicate(l, p, 1+c.rnd.Intn(6))
		c.commit(l)
	case what < 84:
		c.apply(p, 1+c.rnd.Intn(4))
	case what < 87:
		c.compact(p)
	case what < 90:
		if q := l.desc.Peers[c.rnd.Intn(len(l.desc.Peers))]; q.ID != l.id {
			c.snapshot(l, q, false)
		}
	default:
		c.proposeAdmin(l)
	}
}

// compact deletes applied log entries. While a merge is prepared they stay, because the target may
// have to bring a lagging source up to date.
func (c *simCluster) compact(p *simPeer) {
	if p.applied <= p.trunc+1 || p.state != raftstate.Normal || p.applied > p.last() {
		return
	}
	for _, o := range c.replicas(p.region) {
		if o.preparing() || o.preparesAfter(p.applied) {
			return
		}
	}
	p.trunc += 1 + uint64(c.rnd.Intn(int(p.applied-p.trunc-1)))
	p.truncTerm, p.first = p.at(p.trunc).term, p.trunc+1
	c.store(p.store).unsynced = nil // TiKV syncs before it deletes log entries
}

// preparing tells whether a merge into another region waits in the log.
func (p *simPeer) preparing() bool { return p.preparesAfter(p.applied) }

// preparesAfter tells whether the log has such a merge after an index.
func (p *simPeer) preparesAfter(index uint64) bool {
	return slices.ContainsFunc(p.log[min(index, p.last())-simBase:], func(e *simEntry) bool {
		return e.admin != nil && e.admin.Type == raftstate.AdminPrepareMerge
	})
}

// simBusy tells whether an admin command waits in the leader's log: nothing is proposed behind it.
func simBusy(l *simPeer) bool {
	return slices.ContainsFunc(l.log[min(l.applied, l.last())-simBase:],
		func(e *simEntry) bool { return e.admin != nil })
}

func (c *simCluster) propose(l *simPeer) {
	if l.state != raftstate.Normal || simBusy(l) || len(c.writes) >= 400 {
		return
	}
	c.ts += uint64(1 + c.rnd.Intn(3))
	w := &simWrite{id: len(c.writes) + 1, region: l.region,
		ts:  mvcc.TS(c.ts - uint64(c.rnd.Intn(12))),
		key: 'a' + byte(l.span.lo+c.rnd.Intn(l.span.hi-l.span.lo))}
	c.writes = append(c.writes, w)
	c.append(l, &simEntry{kind: report.GroupWrite, write: w, ingest: c.rnd.Intn(12) == 0})
}

func simAdmin(a *raftstate.Admin) *simEntry { return &simEntry{kind: report.GroupAdmin, admin: a} }

func simConfChange(ch ...raftstate.PeerChange) *simEntry {
	return &simEntry{kind: report.GroupConfChange,
		admin: &raftstate.Admin{Type: raftstate.AdminChangePeerV2, Changes: ch}}
}

func (c *simCluster) proposeAdmin(l *simPeer) {
	if simBusy(l) {
		return
	}
	if l.state == raftstate.Merging {
		c.goOnMerging(l)
		return
	}
	switch c.rnd.Intn(5) {
	case 0, 1:
		c.proposeSplit(l)
	case 2, 3:
		c.proposeChange(l)
	case 4:
		c.prepareMerge(l)
	}
}

func (c *simCluster) proposeSplit(l *simPeer) {
	if l.span.hi-l.span.lo < 2 || len(c.regions) >= simMaxRegions {
		return
	}
	key := 'a' + byte(l.span.lo+1+c.rnd.Intn(l.span.hi-l.span.lo-1))
	s := raftstate.Split{Key: raftstate.Key{key}, NewRegionID: c.id()}
	for range l.desc.Peers {
		s.NewPeerIDs = append(s.NewPeerIDs, c.id())
	}
	c.append(l, simAdmin(&raftstate.Admin{Type: raftstate.AdminBatchSplit,
		Splits: []raftstate.Split{s}, RightDerive: c.rnd.Intn(2) == 0}))
}

func (c *simCluster) proposeChange(l *simPeer) {
	if l.desc.IsJoint() {
		c.append(l, simConfChange())
		return
	}
	var free []uint64
	for _, s := range c.stores {
		if _, ok := l.desc.PeerOn(s.id); !ok && s.peer(l.region) == nil {
			free = append(free, s.id)
		}
	}
	var learners, voters []raftstate.Peer
	for _, p := range l.desc.Peers {
		if p.Role == raftstate.Learner {
			learners = append(learners, p)
		} else if p.StoreID != l.store {
			voters = append(voters, p)
		}
	}
	switch {
	case len(learners) > 0 && len(voters) > 0 && c.rnd.Intn(2) == 0:
		if p := c.peer(learners[0].StoreID, l.region); p != nil && p.last() >= l.commit {
			c.append(l, simConfChange(raftstate.PeerChange{Type: "AddNode", Peer: learners[0]},
				raftstate.PeerChange{Type: "AddLearnerNode",
					Peer: voters[c.rnd.Intn(len(voters))]}))
		}
	case len(learners) > 0:
		c.append(l, simConfChange(raftstate.PeerChange{Type: "RemoveNode", Peer: learners[0]}))
	case len(free) > 0:
		c.addLearner(l, free[c.rnd.Intn(len(free))])
	case len(voters) > 2:
		c.append(l, simConfChange(raftstate.PeerChange{Type: "RemoveNode",
			Peer: voters[c.rnd.Intn(len(voters))]}))
	}
}

func (c *simCluster) addLearner(l *simPeer, store uint64) {
	c.append(l, simConfChange(raftstate.PeerChange{Type: "AddLearnerNode",
		Peer: raftstate.Peer{ID: c.id(), StoreID: store, Role: raftstate.Learner}}))
}

func simSameStores(a, b raftstate.Region) bool {
	return len(a.Peers) == len(b.Peers) && !slices.ContainsFunc(a.Peers,
		func(p raftstate.Peer) bool {
			q, ok := b.PeerOn(p.StoreID)
			return !ok || q.Role != p.Role
		})
}

// prepareMerge proposes the first half of a merge into a neighbour whose peers are on the same
// stores.
func (c *simCluster) prepareMerge(l *simPeer) {
	if l.desc.IsJoint() {
		return
	}
	for _, t := range c.store(l.store).peers {
		if t.state != raftstate.Normal || !simSameStores(t.desc, l.desc) ||
			t.span.hi != l.span.lo && l.span.hi != t.span.lo {
			continue
		}
		// Every replica must be there, and within what every log still has.
		low, high := l.commit, uint64(0)
		for _, q := range l.desc.Peers {
			p := c.peer(q.StoreID, l.region)
			if p == nil || p.id != q.ID || c.peer(q.StoreID, t.region) == nil {
				return
			}
			m := simMatch(l, p)
			if p.termAt(m) != l.termAt(m) {
				return // it needs a snapshot
			}
			low, high = min(low, m), max(high, p.trunc)
		}
		if low < high || slices.ContainsFunc(l.log[low-simBase:],
			func(e *simEntry) bool { return e.admin != nil }) {
			return
		}
		target := t.desc
		c.append(l, simAdmin(&raftstate.Admin{Type: raftstate.AdminPrepareMerge, MinIndex: low + 1,
			Target: &target}))
		return
	}
}

// goOnMerging commits a prepared merge through the target's leader, or takes it back once the
// target's epoch has moved on, so that the commit cannot come any more.
func (c *simCluster) goOnMerging(l *simPeer) {
	want := l.merge.Target
	here := c.peer(l.store, want.ID)
	gone := here == nil && simFind(c.store(l.store).tombs, want.ID) != nil
	if gone || here != nil && (here.desc.Epoch.Version > want.Epoch.Version ||
		here.desc.Epoch.ConfVer > want.Epoch.ConfVer) {
		c.append(l, simAdmin(&raftstate.Admin{Type: raftstate.AdminRollbackMerge,
			Commit: l.merge.Commit}))
		return
	}
	t := c.leaderOf(want.ID)
	if t == nil || t.state != raftstate.Normal || t.desc.Epoch != want.Epoch || simBusy(t) ||
		!c.steady && c.rnd.Intn(4) == 0 {
		return
	}
	src := c.peer(t.store, l.region)
	if src == nil || src.state != raftstate.Merging || src.merge.Commit != l.merge.Commit {
		return
	}
	d, from, to := src.desc, src.merge.MinIndex, src.merge.Commit
	e := simAdmin(&raftstate.Admin{Type: raftstate.AdminCommitMerge, Source: &d, Commit: to,
		SourceEntries: int(to - from + 1)})
	e.from, e.source = from, slices.Clip(src.log[from-simBase-1:to-simBase])
	c.append(t, e)
}
