package describe

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// QuorumState says whether a majority of a region's voters can vote.
type QuorumState string

// The values of QuorumState.
const (
	QuorumYes QuorumState = "yes"
	// QuorumAfterStart: the stores that were read have a majority, if TiKV starts on them.
	QuorumAfterStart QuorumState = "after-start"
	// QuorumUnknown: it depends on Quorum.Unknown.
	QuorumUnknown QuorumState = "unknown"
	QuorumNo      QuorumState = "no"
)

// Quorum sorts the stores of a region's voters, by the newest record of the region.
type Quorum struct {
	State   QuorumState `json:"state"`
	Running []uint64    `json:"running_stores"`
	Stopped []uint64    `json:"stopped_stores"`
	Missing []uint64    `json:"missing_stores"`
	// Unknown stores were not read, or have shown no replica. They may still get one.
	Unknown []uint64 `json:"unknown_stores"`
}

// StoreRegions are the selected regions of a store that was read.
type StoreRegions struct {
	StoreID uint64
	Runs    bool
	Regions []*RegionInfo
}

// LacksQuorum tells whether the region is known to have no quorum.
func (in *RegionInfo) LacksQuorum() bool { return in.Quorum != nil && in.Quorum.State == QuorumNo }

func (in *RegionInfo) isLive() bool {
	return in.Local.State != raftstate.Tombstone && in.Local.Region.Initialized()
}

// SetQuorums sets the Quorum of each live replica. It calls sortUnread once if voters are on other
// stores. That function returns those among them that are known to run, and to be missing.
func SetQuorums(stores []StoreRegions,
	sortUnread func(ids []uint64) (running, missing []uint64)) {
	replicas := map[uint64]map[uint64]*RegionInfo{} // by region and store
	runs := map[uint64]bool{}                       // has each store that was read
	for _, s := range stores {
		runs[s.StoreID] = s.Runs
		for _, r := range s.Regions {
			if replicas[r.RegionID] == nil {
				replicas[r.RegionID] = map[uint64]*RegionInfo{}
			}
			if r.isLive() {
				replicas[r.RegionID][s.StoreID] = r
			}
		}
	}
	newest := map[uint64]*raftstate.Region{}
	var unread, running, missing []uint64
	for id, byStore := range replicas {
		for _, r := range byStore {
			if g := &r.Local.Region; newest[id] == nil || isNewer(g.Epoch, newest[id].Epoch) {
				newest[id] = g
			}
		}
	}
	for _, g := range newest {
		for _, store := range listVoterStores(g) {
			if _, wasRead := runs[store]; !wasRead && !slices.Contains(unread, store) {
				unread = append(unread, store)
			}
		}
	}
	if unread != nil {
		running, missing = sortUnread(unread)
	}
	quorums := map[uint64]*Quorum{}
	for id, g := range newest {
		q := &Quorum{Running: []uint64{}, Stopped: []uint64{}, Missing: []uint64{},
			Unknown: []uint64{}}
		for _, store := range listVoterStores(g) {
			list, hasReplica := &q.Unknown, replicas[id][store] != nil
			switch {
			case hasReplica && runs[store], slices.Contains(running, store):
				list = &q.Running
			case hasReplica:
				list = &q.Stopped
			case slices.Contains(missing, store):
				list = &q.Missing
			}
			*list = append(*list, store)
		}
		q.State, quorums[id] = q.judge(g), q
	}
	for _, s := range stores {
		for _, r := range s.Regions {
			if r.isLive() {
				r.Quorum = quorums[r.RegionID]
			}
		}
	}
}

func isNewer(a, b raftstate.Epoch) bool {
	return cmp.Or(cmp.Compare(a.ConfVer, b.ConfVer), cmp.Compare(a.Version, b.Version)) > 0
}

func listVoterStores(g *raftstate.Region) (stores []uint64) {
	for _, p := range g.Peers {
		if p.Role != raftstate.Learner {
			stores = append(stores, p.StoreID)
		}
	}
	slices.Sort(stores)
	return stores
}

func (q *Quorum) judge(g *raftstate.Region) QuorumState {
	suffice := func(stores ...[]uint64) bool {
		all := slices.Concat(stores...)
		return replicastate.Quorum(g,
			func(p raftstate.Peer) bool { return slices.Contains(all, p.StoreID) })
	}
	switch {
	case suffice(q.Running):
		return QuorumYes
	case suffice(q.Running, q.Stopped):
		return QuorumAfterStart
	case suffice(q.Running, q.Stopped, q.Unknown):
		return QuorumUnknown
	}
	return QuorumNo
}
