// Package pdstate holds what PD knows about its cluster, wherever this was read: in the directories
// of stopped members, or from PD's API. It is pure: no files, no clock, no logging.
package pdstate

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Store is a store in the records of PD.
type Store struct {
	ID      uint64            `json:"id"`
	Address string            `json:"address"`
	State   string            `json:"state"` // Up, Offline, Tombstone
	Labels  map[string]string `json:"labels,omitempty"`
	// Destroyed: it was removed with force, and its address is free. Reports and plans lack that.
	Destroyed bool `json:"-"`
}

// States of a store.
const (
	StoreOffline   = "Offline"   // PD moves its replicas away, and then makes it a tombstone
	StoreTombstone = "Tombstone" // PD refuses it
)

const engineLabel = "engine"

// TiFlash tells whether the store has TiFlash's label (tikv/pd pkg/core/store.go IsTiFlash).
func (s Store) TiFlash() bool {
	return s.Labels[engineLabel] == "tiflash" || s.Labels[engineLabel] == "tiflash_compute"
}

// TiFlashIDs returns the ids of the stores of TiFlash.
func TiFlashIDs(stores []Store) (ids []uint64) {
	for _, s := range stores {
		if s.TiFlash() {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// MarshalJSON adds the field tiflash, for readers that do not know the label.
func (s Store) MarshalJSON() ([]byte, error) {
	type plain Store
	return json.Marshal(struct {
		plain
		TiFlash bool `json:"tiflash,omitempty"`
	}{plain(s), s.TiFlash()})
}

// UnmarshalJSON accepts the field tiflash also for a decoder that refuses unknown fields.
func (s *Store) UnmarshalJSON(b []byte) error {
	type plain Store
	return json.Unmarshal(b, (*plain)(s))
}

// IDFound is an id with where it was found.
type IDFound struct {
	Value uint64 `json:"value"`
	Where string `json:"where"`
}

// TSFound is a timestamp with where it was found.
type TSFound struct {
	Value mvcc.TS `json:"value"`
	Where string  `json:"where"`
}

// ClusterState is the knowledge in the directories of PD's members, put together.
type ClusterState struct {
	ClusterID uint64 `json:"cluster_id"`
	// Newest is the member whose database goes furthest, and Why says how that is known.
	Newest Member `json:"newest"`
	Why    string `json:"why"`
	// Given counts the voting members that have a usable directory. Voters counts all members, even
	// learners, so that Majority claims no false majority. Others names all members but the newest,
	// and Lost those of them without a usable directory.
	Given  int      `json:"given"`
	Voters int      `json:"voters"`
	Others []string `json:"others,omitempty"`
	Lost   []string `json:"lost,omitempty"`
	// Split is set if the members have different histories. Only Newest may then continue.
	Split *Split `json:"split,omitempty"`
	// MemberIDs are etcd's ids of all members.
	MemberIDs []uint64 `json:"member_ids,omitempty"`
	// EtcdMembers describes them. Reports and plans lack it.
	EtcdMembers []EtcdMember `json:"-"`

	Backend string `json:"backend"`           // the bbolt file that counts
	Index   uint64 `json:"consistent_index"`  // of the last log entry in it
	Damaged string `json:"damaged,omitempty"` // what cannot be read in it

	// AllocID is the end of the last block of ids in the database. Window is the end of the TSO
	// window, plus a margin: PD may have saved one more window that is not in its database yet.
	AllocID IDFound `json:"alloc_id"`
	Window  TSFound `json:"tso_window"`
	MaxID   IDFound `json:"max_id"` // that PD's own records name

	Stores      []Store `json:"stores"`
	Limits      []Limit `json:"limits"` // of the persisted configuration
	MaxReplicas int     `json:"max_replicas,omitempty"`
	// AddPeer is how many replicas a minute PD adds to each store.
	AddPeer map[uint64]float64 `json:"add_peer,omitempty"`
	// DefaultAddPeer is the same for future stores; 0 if PD does not keep it.
	DefaultAddPeer float64 `json:"default_add_peer,omitempty"`
	// GCSafePoint is the highest safe point that GC may have used. Reports and plans lack it.
	GCSafePoint mvcc.TS `json:"-"`
	// LowSpaceRatio is how full a store may be for PD to add replicas to it; 0: unknown.
	LowSpaceRatio float64 `json:"-"`
	// ClusterVersion is the oldest release of TiKV in the cluster. PD refuses older ones.
	ClusterVersion string `json:"cluster_version,omitempty"`
	// Rules are the placement rules; none when PD does not use them.
	Rules []Rule `json:"rules,omitempty"`
	// OwnDefaultRule: the rule pd/default differs from the replication configuration. Then a change
	// of max-replicas does not change the rule.
	OwnDefaultRule bool `json:"own_default_rule,omitempty"`

	LabelRules     []LabelRule       `json:"label_rules,omitempty"`
	ResourceGroups []ResourceGroup   `json:"resource_groups,omitempty"`
	Tasks          []ReplicationTask `json:"feeds,omitempty"`
	// CDCSafePoints are the ids of TiCDC's service safe points. Each ends with the EtcdClusterID at
	// the time when TiCDC wrote it. Reports and plans lack both, and the second may be 0: unknown.
	CDCSafePoints []string `json:"-"`
	EtcdClusterID uint64   `json:"-"`
	// LocationLabels and StrictLabels (strictly-match-label) are absent in reports and plans.
	LocationLabels []string `json:"-"`
	StrictLabels   bool     `json:"-"`
	// Sites is nil unless the replication mode is DR Auto-Sync.
	Sites *Sites `json:"dr_auto_sync,omitempty"`
	// Markers are the names of PD's keys below cluster/markers/.
	Markers []string `json:"markers,omitempty"`
	HasMeta bool     `json:"has_region_meta"`
	Dirs    []string `json:"dirs"`

	// Faults are those of all directories. If a fault makes a directory unusable, its member counts
	// as Lost. Dead is true if none of the given directories is usable.
	Faults []Fault `json:"faults,omitempty"`
	Dead   bool    `json:"no_member_starts,omitempty"`
	// New is true if no store has bootstrapped this PD: it knows no cluster.
	New bool `json:"new,omitempty"`
}

// Majority tells that more than half of the voting members have a directory, and share a
// history. Then no committed entry is missing.
func (p *ClusterState) Majority() bool { return p.Given > p.Voters/2 && p.Split == nil }

// Unknown returns the ids of stores that PD does not know.
func (p *ClusterState) Unknown(ids []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(ids), func(id uint64) bool {
		return slices.ContainsFunc(p.Stores, func(s Store) bool { return s.ID == id })
	})
}

// Member is a member of PD.
type Member struct {
	Name       string   `json:"name"`
	Dir        string   `json:"dir"`
	PeerURLs   []string `json:"peer_urls"`
	ClientURLs []string `json:"client_urls"`
	// Program is the path of its pd-server; empty: unknown.
	Program string `json:"program,omitempty"`
}

// EtcdMember is one entry in etcd's list of members.
type EtcdMember struct {
	ID uint64
	// Name is "" if the member was added, and has never started.
	Name     string
	PeerURLs []string
	// Dir is the given directory that has its data; "": none has.
	Dir string
}

// Limit is a limit of PD's schedulers and its value in the persisted configuration.
type Limit struct {
	Name  string `json:"name"`
	Value int    `json:"value"`
}

// Sites are the two sites of DR Auto-Sync, values of one store label.
type Sites struct {
	LabelKey string `json:"label_key"`
	Primary  string `json:"primary"`
	DR       string `json:"dr"`
}

// NoAddress ends the addresses with which resume replaces those of a copy's original. Such a name
// never resolves (RFC 6761). Each store registers its own address again when it starts.
const NoAddress = ".invalid:0"

// IsIsolated tells whether resume has erased the addresses of all stores, and none has started.
func (p *ClusterState) IsIsolated() bool {
	return len(p.Stores) > 0 && !slices.ContainsFunc(p.Stores,
		func(s Store) bool { return !strings.HasSuffix(s.Address, NoAddress) })
}
