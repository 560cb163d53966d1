package planner

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// apply applies up to n committed entries of a peer.
func (c *simCluster) apply(p *simPeer, n int) {
	s := c.store(p.store)
	for ; n > 0 && p.applied < p.known() && s.peer(p.region) == p && c.crash == ""; n-- {
		c.applyOne(s, p)
	}
}

// applyOne applies the next entry.
func (c *simCluster) applyOne(s *simStore, p *simPeer) {
	i := p.applied + 1
	if slices.Contains(p.bad, i) {
		c.fail("region %d: store %d cannot read entry %d, or the file that it ingests",
			p.region, p.store, i)
		return
	}
	e := p.at(i)
	p.applied, p.appliedTerm = i, e.term
	p.recorded, p.recordedTerm = i, e.term
	c.moves++
	synced := true
	switch e.kind {
	case report.GroupWrite:
		if simFits(e, p.desc.Epoch) {
			s.data.put(e.write)
			e.write.done = true
		}
		synced = e.ingest
	case report.GroupAdmin, report.GroupConfChange:
		if simFits(e, p.desc.Epoch) {
			c.applyAdmin(s, p, e, i)
		}
	default:
		synced = false
	}
	if synced {
		s.unsynced = nil
	} else if c.unsynced && c.rnd.Intn(4) == 0 {
		s.unsynced = s.copy()
	}
}

// simFits tells whether an entry takes effect in a region of this epoch. TiKV compares both parts
// for an ingested file, and the version alone for other writes.
func simFits(e *simEntry, now raftstate.Epoch) bool {
	check := raftstate.EpochCheck{ConfVer: e.ingest, Version: true}
	if e.admin != nil {
		check = e.admin.Type.Checks()
	}
	return (!check.ConfVer || e.epoch.ConfVer == now.ConfVer) &&
		(!check.Version || e.epoch.Version == now.Version)
}

func (c *simCluster) applyAdmin(s *simStore, p *simPeer, e *simEntry, i uint64) {
	a, d := e.admin, p.desc
	switch a.Type {
	case raftstate.AdminChangePeerV2:
		d = simChange(d, a.Changes)
	case raftstate.AdminBatchSplit:
		if len(a.Splits[0].NewPeerIDs) != len(d.Peers) {
			c.skipped = true
			return // "invalid new peer id count": another tool has removed peers
		}
		var child raftstate.Region
		d, child = simSplit(d, a)
		c.begin(child.ID)
		if s.peer(child.ID) == nil && simFind(s.tombs, child.ID) == nil {
			p.setRegion(d)
			born := c.create(s, child)
			// A split writes no raft state: the peer takes one that is there (init_raft_state).
			if old := simFind(s.logs, child.ID); old != nil && old.id == born.id {
				born.log, born.term, born.commit = slices.Clip(old.log), old.term, old.commit
			}
		}
	case raftstate.AdminPrepareMerge:
		d.Epoch.Version++
		d.Epoch.ConfVer++
		p.state = raftstate.Merging
		p.merge = &raftstate.MergeState{MinIndex: a.MinIndex, Commit: i, Target: a.Target}
	case raftstate.AdminRollbackMerge:
		d.Epoch.Version++
		p.state, p.merge = raftstate.Normal, nil
	case raftstate.AdminCommitMerge:
		if !c.takeIn(s, p, e) {
			return
		}
		d = simMerge(d, *a.Source)
	}
	p.setRegion(d)
	if !p.lists(p) {
		s.destroy(p)
	}
}

// takeIn brings a merge's source on the store to the end of its log, and destroys it.
func (c *simCluster) takeIn(s *simStore, p *simPeer, e *simEntry) bool {
	a := e.admin
	src := s.peer(a.Source.ID)
	if src == nil {
		c.fail("region %d takes in region %d, which is not on store %d", p.region, a.Source.ID,
			s.id)
		return false
	}
	if src.last() < a.Commit || src.termAt(a.Commit) != e.source[a.Commit-e.from].term {
		if src.last()+1 < e.from {
			c.fail("region %d takes in region %d, whose log on store %d ends at %d: the merge "+
				"carries the entries from %d", p.region, src.region, s.id, src.last(), e.from)
			return false
		}
		src.log = append(slices.Clip(src.log[:e.from-simBase-1]), e.source...)
	}
	src.commit = max(src.commit, a.Commit)
	c.apply(src, int(a.Commit))
	if src.state != raftstate.Merging || src.desc.Epoch != a.Source.Epoch {
		c.fail("region %d takes in region %d at epoch %v; on store %d it has %v and is %s",
			p.region, src.region, a.Source.Epoch, s.id, src.desc.Epoch, src.state)
		return false
	}
	s.destroy(src)
	return true
}

func simSplit(d raftstate.Region, a *raftstate.Admin) (parent, child raftstate.Region) {
	s := a.Splits[0]
	d.Epoch.Version++
	child = d
	child.ID, child.Peers = s.NewRegionID, slices.Clone(d.Peers)
	for j := range child.Peers {
		child.Peers[j].ID = s.NewPeerIDs[j]
	}
	if a.RightDerive {
		child.EndKey, d.StartKey = s.Key, s.Key
	} else {
		child.StartKey, d.EndKey = s.Key, s.Key
	}
	return d, child
}

func simMerge(d, src raftstate.Region) raftstate.Region {
	d.Epoch.Version = max(d.Epoch.Version, src.Epoch.Version) + 1
	if len(d.StartKey) > 0 && string(src.EndKey) == string(d.StartKey) {
		d.StartKey = src.StartKey
	} else {
		d.EndKey = src.EndKey
	}
	return d
}

func simChange(d raftstate.Region, changes []raftstate.PeerChange) raftstate.Region {
	d.Peers = slices.Clone(d.Peers)
	if len(changes) == 0 { // leave the joint configuration
		for i := range d.Peers {
			switch d.Peers[i].Role {
			case raftstate.IncomingVoter:
				d.Peers[i].Role = raftstate.Voter
				d.Epoch.ConfVer++
			case raftstate.DemotingVoter:
				d.Peers[i].Role = raftstate.Learner
				d.Epoch.ConfVer++
			}
		}
		return d
	}
	for _, ch := range changes {
		d.Epoch.ConfVer++
		at := slices.IndexFunc(d.Peers, func(q raftstate.Peer) bool { return q.ID == ch.Peer.ID })
		q := ch.Peer
		switch {
		case ch.Type == "RemoveNode":
			if at >= 0 {
				d.Peers = slices.Delete(d.Peers, at, at+1)
			}
			continue
		case ch.Type == "AddLearnerNode" && len(changes) > 1 && at >= 0:
			q.Role = raftstate.DemotingVoter
		case ch.Type == "AddLearnerNode":
			q.Role = raftstate.Learner
		case len(changes) > 1:
			q.Role = raftstate.IncomingVoter
		default:
			q.Role = raftstate.Voter
		}
		if at >= 0 {
			d.Peers[at] = q
		} else {
			d.Peers = append(d.Peers, q)
		}
	}
	return d
}
