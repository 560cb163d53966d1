package pd

import (
	"encoding/json"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd/regionmeta"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Number is an id or a counter. Here and below, a Source names the etcd key or the file from which
// a value was read.
type Number struct {
	Value  uint64 `json:"value"`
	Source Source `json:"source"`
}

// Timestamp is a TSO with its source. Its JSON has the decimal string and the time.
type Timestamp struct {
	TS     mvcc.TS `json:"ts"`
	Time   string  `json:"time"` // RFC 3339; empty for 0
	Source Source  `json:"source"`
}

func stamp(ts mvcc.TS, s Source) Timestamp { return Timestamp{ts, ts.RFC3339(), s} }

// MemberState is the decoded content of the data directory of one PD member. Most fields come from
// keys of its embedded etcd. If a key does not exist, its field is empty. That need not be damage:
// PD writes many keys, such as the safe points, only at their first use.
type MemberState struct {
	Dir string `json:"dir"`
	// ClusterID is the value of /pd/cluster_id. PD uses only the keys below /pd/<ClusterID>/.
	ClusterID Number `json:"cluster_id"`
	// OtherTrees are other cluster ids with keys below /pd/<id>/. pd-recover can leave such keys.
	OtherTrees []uint64 `json:"other_cluster_ids,omitempty"`
	// Recovered is the evidence that pd-recover has made this PD; empty if there is none. Such a PD
	// lacks the records of the lost one, including its safe points.
	Recovered string `json:"recovered,omitempty"`

	Etcd    Etcd     `json:"etcd"`
	Leader  *Member  `json:"leader,omitempty"`
	Members []Member `json:"members"`

	Bootstrapped  bool   `json:"bootstrapped"`
	BootstrapTime string `json:"bootstrap_time,omitempty"`
	MaxPeerCount  uint32 `json:"max_peer_count,omitempty"`

	Stores []Store `json:"stores"`
	// EtcdRegions are descriptors in etcd: the bootstrap region with its first epoch, unless
	// use-region-storage is off.
	EtcdRegions []raftstate.Region `json:"etcd_regions"`
	// RegionMeta is the content of the directory region-meta, PD's cache of region descriptors. It
	// is nil if the directory is missing or unreadable. RegionMetaError has the read error. Tilings
	// are the region maps that PD would load from the cache, one for each key format.
	RegionMeta      *regionmeta.Meta    `json:"region_meta,omitempty"`
	Tilings         []regionmeta.Tiling `json:"-"`
	RegionMetaError string              `json:"region_meta_error,omitempty"`

	TSO               TSO        `json:"tso"`
	AllocID           *Number    `json:"alloc_id,omitempty"`
	GC                GC         `json:"gc"`
	MinResolvedTS     *Timestamp `json:"min_resolved_ts,omitempty"`
	ExternalTimestamp *Timestamp `json:"external_timestamp,omitempty"`
	DR                DR         `json:"replication_mode"`

	Rules      []pdstate.Rule      `json:"placement_rules"`
	RuleGroups []pdstate.RuleGroup `json:"rule_groups"`
	LabelRules []LabelRule         `json:"region_label_rules"`

	ResourceGroups []pdstate.ResourceGroup `json:"resource_groups,omitempty"`
	// Tasks are the log backups and the changefeeds.
	Tasks []pdstate.ReplicationTask `json:"feeds,omitempty"`

	Keyspaces []Keyspace `json:"keyspaces"`
	// Schedulers are the persisted configurations by name. Config has the persisted sections of
	// PD's configuration that are not empty. They override the configuration file at the next
	// start.
	Schedulers map[string]json.RawMessage `json:"schedulers"`
	Config     map[string]json.RawMessage `json:"config"`
	// Markers are the names below cluster/markers. With snapshot-recovering, TiKV starts in
	// snapshot-recovery mode.
	Markers []string `json:"markers"`

	// Named are the keys whose purpose is known, but whose values the tool does not need. Unknown
	// are the keys that it does not recognize. Bad has a sentence for each value that does not
	// decode.
	Named   []KeyInfo `json:"other_keys"`
	Unknown []KeyInfo `json:"unknown_keys"`
	Bad     []string  `json:"undecodable_keys"`
	// Warnings are sentences for the operator.
	Warnings []string `json:"warnings"`

	// Faults is the damage that PD meets at its start.
	Faults []pdstate.Fault `json:"faults,omitempty"`

	// badKey is a line of Bad about a key without which PD does not serve.
	badKey string
	// resolved are the values of min-resolved-ts that the database still holds, by revision.
	resolved []Timestamp
}

// Etcd is the state of the embedded etcd.
type Etcd struct {
	// Line is etcd's cluster version, such as 3.5.0; empty if it is unknown.
	Line      string `json:"line"`
	Backend   string `json:"backend"`
	MemberID  uint64 `json:"member_id"`  // 0: unknown
	ClusterID uint64 `json:"cluster_id"` // etcd's, not PD's; 0: unknown
	// Index is the raft index of the last entry in the database.
	Index    uint64       `json:"consistent_index"`
	Revision int64        `json:"revision"`
	Members  []EtcdMember `json:"members"`
	Removed  []uint64     `json:"removed_member_ids,omitempty"`
	Damage   []string     `json:"damage"`
}

// EtcdMember is a member of the etcd cluster.
type EtcdMember struct {
	ID         uint64   `json:"id"`
	Name       string   `json:"name"`
	PeerURLs   []string `json:"peer_urls"`
	ClientURLs []string `json:"client_urls,omitempty"`
	Learner    bool     `json:"is_learner,omitempty"`
}

// Member is what PD keeps of one of its servers: pdpb.Member for the leader, keys below
// member/<id>/ for the others.
type Member struct {
	ID            uint64   `json:"member_id"`
	Name          string   `json:"name,omitempty"`
	ClientURLs    []string `json:"client_urls,omitempty"`
	Priority      *int     `json:"leader_priority,omitempty"`
	DeployPath    string   `json:"deploy_path,omitempty"`
	BinaryVersion string   `json:"binary_version,omitempty"`
	GitHash       string   `json:"git_hash,omitempty"`
}

// Label of a store.
type Label struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Store is metapb.Store with its weights. State wins over NodeState where they disagree.
// LastHeartbeat is written at most every five minutes: a store that died long before looks Up.
type Store struct {
	ID            uint64   `json:"id"`
	Address       string   `json:"address"`
	State         string   `json:"state"`      // Up, Offline, Tombstone
	NodeState     string   `json:"node_state"` // Preparing, Serving, Removing, Removed
	Destroyed     bool     `json:"physically_destroyed,omitempty"`
	Labels        []Label  `json:"labels"`
	Version       string   `json:"version"`
	PeerAddress   string   `json:"peer_address,omitempty"`
	StatusAddress string   `json:"status_address,omitempty"`
	GitHash       string   `json:"git_hash,omitempty"`
	DeployPath    string   `json:"deploy_path,omitempty"`
	StartTime     string   `json:"start_time,omitempty"`
	StartedAt     int64    `json:"start_timestamp,omitempty"` // unix seconds
	HeartbeatTime string   `json:"last_heartbeat_time,omitempty"`
	LastHeartbeat int64    `json:"last_heartbeat,omitempty"` // unix nanoseconds
	LeaderWeight  *float64 `json:"leader_weight,omitempty"`
	RegionWeight  *float64 `json:"region_weight,omitempty"`
	Source        Source   `json:"source"`
}

// TSO bounds the timestamps that PD has given out. PD reserves a window of time ahead, saves the
// end of the window in etcd, and gives out timestamps below that end. See section 11 of
// docs/internals/formats/pd-data.md.
type TSO struct {
	// Window is the end that PD up to 8.5 loads: the largest value of all keys below /pd/<id>/ that
	// end with "timestamp". Exact is the end that later releases load: the value of
	// /pd/<id>/timestamp alone. Each is nil if there is no such key.
	Window *Window `json:"window,omitempty"`
	Exact  *Window `json:"exact_key,omitempty"`
	// All are the windows of all such keys, those of separate TSO services (/ms/) included.
	All []Window `json:"all"`
}

// Window is the end of one TSO window: nanoseconds since 1970, and the first timestamp of that
// millisecond.
type Window struct {
	Nanos uint64 `json:"unix_nanos"`
	Timestamp
}

// ServiceSafePoint is a claim of a service (GC barrier) on versions: GC does not go past it until
// it expires.
type ServiceSafePoint struct {
	ServiceID  string  `json:"service_id"`
	KeyspaceID *uint32 `json:"keyspace_id,omitempty"`
	ExpiredAt  int64   `json:"expired_at"` // unix seconds; 0 and the maximum: never
	Expires    string  `json:"expires"`    // the same as a time; "never"
	Timestamp
}

// GC has the safe points of garbage collection. Versions below them may be deleted.
type GC struct {
	// SafePoint is the highest saved safe point, or 0. A rewind must not go below it. Known is
	// false if the true safe point may be higher, for example after damage or pd-recover. Reason
	// explains the value in either case.
	SafePoint Timestamp `json:"safe_point"`
	Known     bool      `json:"known"`
	Reason    string    `json:"reason"`
	// All are the safe points by key: PD's, those of keyspaces, the ones that TiDB's gc worker
	// saved.
	All      []Timestamp        `json:"all"`
	Services []ServiceSafePoint `json:"service_safe_points"`
}

// LabelRule puts labels on key ranges.
type LabelRule struct {
	ID       string          `json:"id"`
	Index    int             `json:"index"`
	Labels   json.RawMessage `json:"labels"`
	RuleType string          `json:"rule_type"`
	Data     json.RawMessage `json:"data"`
}

// Keyspace is keyspacepb.KeyspaceMeta.
type Keyspace struct {
	ID        uint32            `json:"id"`
	Name      string            `json:"name"`
	State     string            `json:"state"`
	CreatedAt int64             `json:"created_at,omitempty"` // unix seconds
	Config    map[string]string `json:"config,omitempty"`
}

// KeyInfo is a key that is listed and not interpreted.
type KeyInfo struct {
	Key      string `json:"key"`
	What     string `json:"what,omitempty"`
	Bytes    int    `json:"bytes"`
	Revision int64  `json:"mod_revision"`
}

// formatTime returns a time in UTC; empty for the zero time.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}
