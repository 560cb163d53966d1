package problem

import (
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// These problems show only if the directories of several stores are checked together. texts.txt has
// their messages.

// ClusterDirs are the directories of one cluster.
type ClusterDirs struct {
	ClusterID uint64   `json:"cluster_id"`
	Dirs      []string `json:"dirs"`
}

// ClusterMix: directories that were looked at together belong to different clusters.
type ClusterMix struct {
	Clusters []ClusterDirs `json:"clusters"`
}

// Name is part of Problem, as are Severity and Where of this and the following types.
func (*ClusterMix) Name() string       { return "cluster-mix" }
func (*ClusterMix) Severity() Severity { return Error }
func (*ClusterMix) Where() string      { return "all directories" }

// StoreTwice: two directories say that they are the same store.
type StoreTwice struct {
	Store uint64   `json:"store_id"`
	Dirs  []string `json:"dirs"`
}

func (*StoreTwice) Name() string       { return "store-twice" }
func (*StoreTwice) Severity() Severity { return Error }
func (p *StoreTwice) Where() string    { return atStore(p.Store) }

// ClusterStart: TiKV would not start on some of the stores. One repair of all stores fixes that.
type ClusterStart struct {
	Stores []uint64 `json:"store_ids"`
	Dirs   []string `json:"dirs"` // of all stores of the cluster that were given
}

func (*ClusterStart) Name() string       { return "cluster-start" }
func (*ClusterStart) Severity() Severity { return Error }
func (p *ClusterStart) Where() string    { return humanize.Stores(p.Stores) }

// StoresUnfit: no store has an error of its own, but together they need a repair.
type StoresUnfit struct {
	Regions int `json:"regions"` // that recover would change
	// Since is the time after which transactions may be partial; "": they are consistent.
	Since string `json:"consistent_time,omitempty"`
	// Partial counts the transactions that are proven to be partially committed.
	Partial int      `json:"partial_transactions,omitempty"`
	Dirs    []string `json:"dirs"`
	// Repaired: a repair of single stores is in place. It has left the rest to TiKV and PD.
	Repaired bool `json:"repaired,omitempty"`
	// Kept: a repair of the cluster has just kept the commits after Since.
	Kept bool `json:"commits_kept,omitempty"`
	// Unrepaired are the directories that have lost the finished repair RepairID.
	Unrepaired []string `json:"unrepaired_dirs,omitempty"`
	RepairID   string   `json:"missing_repair,omitempty"`
}

func (*StoresUnfit) Name() string { return "stores-unfit" }
func (p *StoresUnfit) Severity() Severity {
	if p.Since != "" && !p.Kept || p.Regions > 0 && !p.Repaired || len(p.Unrepaired) > 0 {
		return Error
	}
	return Warning
}
func (*StoresUnfit) Where() string { return "all stores" }

// StoreAbsent: peers live on stores of which no directory was given.
type StoreAbsent struct {
	Stores  []uint64 `json:"store_ids"`
	Regions int      `json:"regions"` // that have such a peer
	// Leaderless regions have no majority of voters on the given stores.
	Leaderless int      `json:"leaderless_regions,omitempty"`
	Dirs       []string `json:"dirs"` // that were given
	// Nameless: the ids of another given directory cannot be read. It may be one of these stores.
	Nameless bool `json:"nameless,omitempty"`
}

func (*StoreAbsent) Name() string { return "store-absent" }
func (p *StoreAbsent) Severity() Severity {
	if p.Leaderless > 0 {
		return Warning
	}
	return Info
}
func (p *StoreAbsent) Where() string { return humanize.Stores(p.Stores) }

// ClusterGap: a part of the key space that no region of any given directory holds.
type ClusterGap struct {
	// region boundaries as in the descriptors, upper-case hex; "" is the end of the key space
	Start string `json:"start_key"`
	End   string `json:"end_key"`
	// The gap lies after the region After, and before the region Before; 0: no region on that side.
	After  uint64 `json:"after_region_id,omitempty"`
	Before uint64 `json:"before_region_id,omitempty"`
	// Unseen: other stores exist, and one of them may hold these keys.
	Unseen bool `json:"stores_unseen,omitempty"`
}

func (*ClusterGap) Name() string { return "cluster-gap" }
func (p *ClusterGap) Severity() Severity {
	if p.Unseen {
		return Warning
	}
	return Error
}
func (p *ClusterGap) Where() string { return hexKeys(p.Start, p.End) }

// ClusterOverlap: the newest descriptors of two regions, each on some store, hold the same keys.
type ClusterOverlap struct {
	Region      uint64   `json:"region_id"`
	Stores      []uint64 `json:"store_ids"` // that have this descriptor
	Other       uint64   `json:"other_region_id"`
	OtherStores []uint64 `json:"other_store_ids"`
	Start       string   `json:"start_key"` // of the common part, upper-case hex
	End         string   `json:"end_key"`
	// Version is the epoch version of Region, and Against that of Other. If they are equal, nothing
	// tells which descriptor is out of date, so the problem is an error.
	Version uint64   `json:"version"`
	Against uint64   `json:"other_version"`
	Dirs    []string `json:"dirs"` // of all stores of the cluster that were given
}

func (*ClusterOverlap) Name() string { return "cluster-overlap" }
func (p *ClusterOverlap) Severity() Severity {
	if p.Version == p.Against {
		return Error
	}
	return Warning
}
func (p *ClusterOverlap) Where() string { return atRegion(noStore, p.Region) }

// RegionDisagree: the descriptors of a region on Stores and on OtherStores differ more than their
// epochs allow. For example, they have different ranges with the same version.
type RegionDisagree struct {
	Region      uint64          `json:"region_id"`
	Epoch       raftstate.Epoch `json:"region_epoch"`
	Stores      []uint64        `json:"store_ids"` // that agree with the first one
	OtherStores []uint64        `json:"other_store_ids"`
	Differs     string          `json:"differs"` // "range" or "peers"
	OtherEpoch  raftstate.Epoch `json:"other_region_epoch"`
	Dirs        []string        `json:"dirs"` // of all stores of the cluster that were given
}

func (*RegionDisagree) Name() string       { return "region-disagree" }
func (*RegionDisagree) Severity() Severity { return Error }
func (p *RegionDisagree) Where() string    { return atRegion(noStore, p.Region) }
