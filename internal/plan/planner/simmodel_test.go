package planner

import (
	"fmt"
	"math/rand"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A model of a TiKV cluster, for random tests of the planner. It knows raft groups with writes,
// ingested files, splits, merges, conf changes, snapshots and changes of the leader. It shares no
// code with the planner, so that a mistake of one does not hide a mistake of the other.
//
// The files, in the order of a run:
//
//	simmodel     stores and their peers
//	simraft      elections, replication, snapshots
//	simapply     what a log entry does
//	simrun       how the cluster lives
//	simaccident  what happens to it
//	simgaps      records that are lost from the middle of the data
//	simdamage    every combination of damage
//	simreport    what collect would report
//	simcarry     how a plan is carried out
//	simstart     how TiKV and PD start
//	simjudge     what has to be right then
//	simstory     a cluster that fails, as a story

const simBase = raftstate.InitLogIndex // the entry log[i] has index simBase+1+i

// simWrite is one write of a client.
type simWrite struct {
	id     int
	region uint64
	index  uint64
	key    byte // 'a' to 'z'
	ts     mvcc.TS
	// done: a store has applied it, so the client may have been told that it is safe.
	done  bool
	rival bool // it was made before some stores went on alone
}

func (w *simWrite) String() string {
	return fmt.Sprintf("write %d (region %d, index %d, key %c, ts %d)",
		w.id, w.region, w.index, w.key, uint64(w.ts))
}

// simVersions are the versions of one key on one store, newest first. Stores share them.
type simVersions struct {
	write *simWrite
	prev  *simVersions
	sum   uint64 // equal sums mean equal versions
}

// simData is what one store has for each key.
type simData [26]*simVersions

func (d *simData) put(w *simWrite) {
	v := &simVersions{write: w, prev: d[w.key-'a'], sum: uint64(w.id)}
	if v.prev != nil {
		v.sum += v.prev.sum * 0x9E3779B97F4A7C15
	}
	d[w.key-'a'] = v
}

// simSpan is a key range as indexes into simData.
type simSpan struct{ lo, hi int }

func simSpanOf(start, end raftstate.Key) simSpan {
	s := simSpan{0, 26}
	if len(start) > 0 {
		s.lo = int(start[0] - 'a')
	}
	if len(end) > 0 {
		s.hi = int(end[0] - 'a')
	}
	return s
}

func (s simSpan) overlaps(o simSpan) bool { return s.lo < o.hi && o.lo < s.hi }
func (s simSpan) has(key byte) bool       { return s.lo <= int(key-'a') && int(key-'a') < s.hi }

// simEntry is a log entry. It never changes; replicas share it.
type simEntry struct {
	term  uint64
	kind  report.GroupKind
	epoch raftstate.Epoch
	admin *raftstate.Admin
	write *simWrite
	// ingest: the write is a file of rows, which TiKV takes in only if conf_ver fits, too.
	ingest bool
	// source has the source's entries from MinIndex to Commit, of a CommitMerge.
	source []*simEntry
	from   uint64 // index of source[0]
}

type simPeer struct {
	store, region, id uint64

	// What the raft store has.
	log          []*simEntry
	first        uint64 // entries below it are deleted
	term, commit uint64
	noRaft       bool     // there is no record
	bad          []uint64 // entries that cannot be read; of an ingest: the file is gone

	// What the key-value store has.
	desc                   raftstate.Region
	span                   simSpan
	state                  raftstate.PeerState
	merge                  *raftstate.MergeState
	applied, appliedTerm   uint64
	trunc, truncTerm       uint64
	recorded, recordedTerm uint64    // the commit index of the apply state
	snap                   *simData  // what a waiting snapshot holds, in state Applying
	gaps                   []simSpan // where its data may lack records
}

func (p *simPeer) last() uint64 { return simBase + uint64(len(p.log)) }

func (p *simPeer) at(index uint64) *simEntry { return p.log[index-simBase-1] }

// readable tells whether the store has an entry of the log.
func (p *simPeer) readable(i uint64) bool {
	return i > p.trunc && i >= p.first && i <= p.last() &&
		(!slices.Contains(p.bad, i) || p.at(i).ingest)
}

// unreadable gives the first entry that the peer lacks behind what it has applied; 0: none.
func (p *simPeer) unreadable() uint64 {
	for i := p.applied + 1; i <= p.last(); i++ {
		if !p.readable(i) {
			return i
		}
	}
	return 0
}

// termAt gives the term of an entry, 0 where it is not known.
func (p *simPeer) termAt(i uint64) uint64 {
	switch {
	case i == p.trunc:
		return p.truncTerm
	case i == simBase:
		return raftstate.InitLogTerm
	case i > simBase && i <= p.last():
		return p.at(i).term
	case i == p.applied:
		return p.appliedTerm
	}
	return 0
}

func (p *simPeer) setRegion(r raftstate.Region) {
	p.desc, p.span = r, simSpanOf(r.StartKey, r.EndKey)
}

func (p *simPeer) role() raftstate.PeerRole {
	if q, ok := p.desc.PeerOn(p.store); ok && q.ID == p.id {
		return q.Role
	}
	return raftstate.Learner
}

// known is the last entry that the peer may apply.
func (p *simPeer) known() uint64 { return min(p.commit, p.last()) }

// simStore is one TiKV. Its peers are sorted by region.
type simStore struct {
	id           uint64
	peers, tombs []*simPeer
	data         simData
	failed       []uint64 // stores that repairs done here counted as gone for good
	returned     bool     // it was gone for a while
	// logs are the peers of which only the raft state and an untruncated raft log are left.
	logs []*simPeer
	// Replicas of earlier moments, for accidents.
	unsynced         *simStore // a moment behind the last sync of the write-ahead log
	oldData, oldRaft *simStore
}

func simFind(list []*simPeer, region uint64) *simPeer {
	for _, p := range list {
		if p.region == region {
			return p
		}
	}
	return nil
}

func (s *simStore) peer(region uint64) *simPeer { return simFind(s.peers, region) }

func (s *simStore) add(p *simPeer) {
	i := 0
	for i < len(s.peers) && s.peers[i].region < p.region {
		i++
	}
	s.peers = slices.Insert(s.peers, i, p)
	s.unsynced = nil
}

// destroy makes a peer a tombstone. Its data stay until somebody takes the range or TiKV starts.
func (s *simStore) destroy(p *simPeer) {
	same := func(q *simPeer) bool { return q.region == p.region }
	s.peers = slices.DeleteFunc(s.peers, same)
	s.tombs = append(slices.DeleteFunc(s.tombs, same), p)
	s.unsynced = nil
}

// replica is a replica of everything; what both share does not change any more.
func (s *simStore) copy() *simStore {
	n := &simStore{id: s.id, data: s.data, failed: s.failed, logs: s.logs}
	clone := func(list []*simPeer) []*simPeer {
		out := make([]*simPeer, len(list))
		all := make([]simPeer, len(list))
		for i, p := range list {
			all[i] = *p
			all[i].log, all[i].bad = slices.Clip(p.log), slices.Clip(p.bad)
			out[i] = &all[i]
		}
		return out
	}
	n.peers, n.tombs = clone(s.peers), clone(s.tombs)
	return n
}

type simCluster struct {
	rnd      *rand.Rand
	stores   []*simStore // those that run
	regions  []uint64    // every id that there ever was, sorted
	leader   map[uint64]*simPeer
	nextID   uint64
	writes   []*simWrite
	ts       uint64
	moves    int    // grows with everything that happens
	crash    string // the first reason for which a TiKV stopped
	unsynced bool   // keep replicas for a power failure
	plans    []simPlan
	dead     []*simStore          // stores that died while a plan was applied
	sound    bool                 // the accident did no harm that TiKV does not repair by itself
	skipped  bool                 // a replica has refused a split that others may have applied
	steady   bool                 // no chance: after a restart everything that can go on does
	sent     map[string]*simEntry // log entries that stores have sent for a plan
}

func (c *simCluster) fail(format string, args ...any) {
	if c.crash == "" {
		c.crash = fmt.Sprintf(format, args...)
	}
}

func (c *simCluster) store(id uint64) *simStore {
	for _, s := range c.stores {
		if s.id == id {
			return s
		}
	}
	return nil
}

func (c *simCluster) peer(store, region uint64) *simPeer {
	if s := c.store(store); s != nil {
		return s.peer(region)
	}
	return nil
}

func (c *simCluster) id() uint64 {
	c.nextID++
	return c.nextID
}

// begin notes a region id.
func (c *simCluster) begin(id uint64) {
	if i, ok := slices.BinarySearch(c.regions, id); !ok {
		c.regions = slices.Insert(c.regions, i, id)
	}
}

// create adds an empty peer of a region.
func (c *simCluster) create(s *simStore, r raftstate.Region) *simPeer {
	own, _ := r.PeerOn(s.id)
	p := &simPeer{store: s.id, id: own.ID, region: r.ID, applied: simBase, commit: simBase,
		trunc: simBase, term: raftstate.InitLogTerm, truncTerm: raftstate.InitLogTerm,
		appliedTerm: raftstate.InitLogTerm, recorded: simBase, recordedTerm: raftstate.InitLogTerm}
	p.setRegion(r)
	s.add(p)
	c.begin(r.ID)
	return p
}

// leaderOf gives the leader of a region, if it has one that lives.
func (c *simCluster) leaderOf(region uint64) *simPeer {
	if l := c.leader[region]; l != nil && c.peer(l.store, region) == l {
		return l
	}
	return nil
}

// replicas lists the live peers of a region.
func (c *simCluster) replicas(region uint64) (out []*simPeer) {
	for _, s := range c.stores {
		if p := s.peer(region); p != nil {
			out = append(out, p)
		}
	}
	return out
}
