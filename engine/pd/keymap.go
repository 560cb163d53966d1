package pd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// keyRule says how to decode the keys of PD that match a pattern. In a pattern, R is /pd/<cluster
// id>, C is /ms/<cluster id>, * is one part of the path, ** all that is left. A rule without decode
// names keys whose value does not matter here.
//
// Some keys exist only in some releases of PD:
//
//	up to 8.5       lta, dc-location
//	from 6.5 on     external_timestamp, keyspaces, cluster/markers
//	6.5 and 7.1     keyspaces/gc_safepoint; later ones have gc_safe_point and service_safe_point
//	from 7.1 on     tso/keyspace_groups, /ms, resource_group
//	master          gc_state_revision, global_gc_barriers, affinity_groups, maintenance
//
// Source: tikv/pd server/storage/endpoint/key_path.go (6.1, 6.5), pkg/storage/endpoint/key_path.go
// (7.1 to 8.1), pkg/utils/keypath/key_path.go (8.5), absolute_key_path.go (master).
type keyRule struct {
	pattern string
	what    string // describes a key without decode in MemberState.Named; "": it is not listed
	decode  func(d *decoder, kv etcd.KV, args []string) error
}

var keyRules = []keyRule{
	{"/pd/cluster_id", "", nil},
	{"R/raft", "", (*decoder).decodeCluster},
	{"R/raft/status/raft_bootstrap_time", "", (*decoder).decodeBootstrap},
	{"R/raft/s/*", "", (*decoder).decodeStore},
	{"R/raft/r/*", "", (*decoder).decodeRegion},
	{"R/raft/min_resolved_ts", "", decodeTS(16, (*decoder).setMinResolved)},
	{"R/raft/external_timestamp", "", decodeTS(16, (*decoder).setExternalTS)},
	{"R/schedule/store_weight/*/*", "", (*decoder).decodeWeight},
	{"R/alloc_id", "", (*decoder).decodeAllocID},
	{"R/timestamp", "", (*decoder).decodeTSOWindow},
	{"R/lta/*/timestamp", "", (*decoder).decodeTSOWindow},
	{"R/dc-location/*", "local TSO: the member's location", nil},
	{"R/leader", "", (*decoder).decodeLeader},
	{"R/member/*/*", "", (*decoder).decodeMember},
	{"R/config", "", (*decoder).decodeConfig},
	{"R/scheduler_config/**", "", (*decoder).decodeScheduler},
	{"R/rules/**", "", (*decoder).decodePlacementRule},
	{"R/rule_group/**", "", (*decoder).decodeRuleGroup},
	{"R/region_label/**", "", (*decoder).decodeLabelRule},
	{"R/replication_mode/dr-auto-sync", "", (*decoder).decodeDRStatus},
	{"R/service_middleware", "limits of PD's own API", nil},
	{"R/gc/safe_point", "", decodeTS(16, (*decoder).addSafePoint)},
	{"R/gc/safe_point/service/**", "", (*decoder).decodeServiceSafePoint},
	{"R/gc/gc_state_revision", "revision of the GC state", nil},
	{"R/gc/global_gc_barriers/**", "", (*decoder).decodeGlobalBarrier},
	{"R/keyspaces/meta/*", "", (*decoder).decodeKeyspace},
	{"R/keyspaces/id/**", "name of a keyspace", nil},
	{"R/keyspaces/alloc_id", "bound of keyspace ids", nil},
	{"R/keyspaces/gc_safepoint/*/gc", "", decodeTS(16, (*decoder).addSafePoint)},
	{"R/keyspaces/gc_safepoint/*/service/**", "", (*decoder).decodeServiceSafePoint},
	{"R/keyspaces/gc_safe_point/*", "", (*decoder).decodeKeyspaceSafePoint},
	{"R/keyspaces/service_safe_point/*/**", "", (*decoder).decodeServiceSafePoint},
	{"/tidb/store/gcworker/saved_safe_point", "", decodeTS(10, (*decoder).addSafePoint)},
	{"/keyspaces/tidb/*/tidb/store/gcworker/saved_safe_point", "",
		decodeTS(10, (*decoder).addSafePoint)},
	{"/tidb/server/minstartts/**", "oldest transaction of a TiDB server", nil},
	{"/tidb/server/info/*", "TiDB: registered server", nil},
	{"/tidb/server_id/*", "TiDB: registered server", nil},
	{"/topology/**", "TiDB Dashboard: registered server", nil},
	{"/tidb/ddl/**", "TiDB: DDL owner and schema versions", nil},
	{"/tidb/*/owner/*", "TiDB: owner of a background task", nil},
	{"tidb/autoid/leader/*", "TiDB: owner of a background task", nil},
	{"/tidb/distributeLock/**", "TiDB: lock of a background task", nil},
	{"/tidb/distributeDDLLock/**", "TiDB: lock of a background task", nil},
	{"/tidb/privilege", "TiDB: signal to reload", nil},
	{"/tidb/sysvars", "TiDB: signal to reload", nil},
	{"/tidb/ttl/**", "TiDB: TTL jobs", nil},
	{"/tidb/timer/**", "TiDB: timers", nil},
	{"/tidb/telemetry/**", "TiDB: telemetry", nil},
	{"/tidb/server/global_state", "TiDB: upgrade state", nil},
	{"/global/config/**", "TiDB: settings shared with TiKV", nil},
	{"R/tso/keyspace_groups/membership/*", "keyspace group of the TSO service", nil},
	{"C/tso/*/gta/timestamp", "", (*decoder).decodeTSOWindow},
	{"C/**", "registry of a PD microservice (leased)", nil},
	{"resource_group/settings/**", "", (*decoder).decodeResourceGroup},
	{"resource_group/**", "resource control", nil},
	{"R/cluster/markers/*", "", (*decoder).decodeMarker},
	{"R/affinity_groups/**", "affinity group", nil},
	{"R/maintenance/**", "maintenance mark", nil},
	{"R/meta_service_groups/**", "metadata service group", nil},
	{"encryption_keys", "data keys of an encrypted region-meta", nil},

	// tasks.go explains these keys.
	{"/tidb/br-stream/info/**", "", (*decoder).decodeLogBackup},
	{"/tidb/br-stream/checkpoint/**", "", (*decoder).decodeGlobalCheckpoint},
	{"/tidb/br-stream/storage-checkpoint/**", "", (*decoder).decodeLogCheckpoint},
	{pausePrefix + "**", "", (*decoder).decodeLogPause},
	{"/tidb/br-stream/**", "state of log backups", nil},
	{"/tidb/cdc/__backup__/**", "record of TiCDC from before an upgrade", nil},
	{"/tidb/cdc/*/*/changefeed/info/**", "", (*decoder).decodeChangefeed},
	{"/tidb/cdc/*/*/changefeed/status/**", "", (*decoder).decodeChangefeedStatus},
	{"/tidb/cdc/changefeed/info/*", "", (*decoder).decodeChangefeed},
	{"/tidb/cdc/job/*", "", (*decoder).decodeChangefeedStatus},
	{"/tidb/cdc/**", "state of TiCDC", nil},
	{"/tikv/cdc/changefeed/info/*", "", (*decoder).decodeChangefeed},
	{"/tikv/cdc/job/*", "", (*decoder).decodeChangefeedStatus},
	{"/tidb-binlog/v1/drainers/*", "", (*decoder).decodeDrainer},
	{"/tidb-binlog/**", "state of TiDB Binlog", nil},
}

// vitalPatterns are the patterns of the keys that a member must decode to become the leader.
var vitalPatterns = []string{"R/raft", "R/raft/s/*", "R/alloc_id", "R/timestamp", "R/config",
	"R/schedule/store_weight/*/*"}

// match tells whether a key fits the pattern of a keyRule. args are the parts that * and ** have
// matched. root is /pd/<id>, and services is /ms/<id>.
func match(pattern, key, root, services string) (args []string, ok bool) {
	for short, long := range map[string]string{"R/": root + "/", "C/": services + "/"} {
		if rest, ok := strings.CutPrefix(pattern, short); ok {
			pattern = long + rest
		}
	}
	p, k := strings.Split(pattern, "/"), strings.Split(key, "/")
	for i, part := range p {
		switch {
		case i >= len(k):
			return nil, false
		case part == "**":
			return append(args, strings.Join(k[i:], "/")), true
		case part == "*":
			args = append(args, k[i])
		case part != k[i]:
			return nil, false
		}
	}
	return args, len(p) == len(k)
}

// clusterIDKey holds the id of the cluster. PD uses only the /pd/<id>/ keys with that id.
const clusterIDKey = "/pd/cluster_id"

// decoder fills a MemberState from the keys of one etcd database.
type decoder struct {
	k *MemberState
	// root is /pd/<cluster id>. decode sets it before the first key.
	root string
	// The decode methods collect members, stores and weights by id, because one record spans
	// several keys. finish moves them into k.
	members map[uint64]*Member
	stores  map[uint64]*Store
	weights map[uint64]storeWeights
	// These are facts about the replication tasks, until completeTasks moves them into k.
	checkpoints map[taskID]mvcc.TS
	paused      []taskID
}

// storeWeights are the scheduling weights of a store; nil if PD has not saved one.
type storeWeights struct{ leader, region *float64 }

func (d *decoder) source(kv etcd.KV) Source {
	return Source{Dir: d.k.Dir, Key: string(kv.Key), Revision: kv.Mod, Certainty: Certain}
}

// decode decodes every key of a database. It fails only if the cluster id does not decode. It lists
// other undecodable keys in MemberState.Bad.
func decode(dir string, st *etcd.State) (*MemberState, error) {
	k := &MemberState{Dir: dir, Members: []Member{}, Stores: []Store{}, Rules: []pdstate.Rule{},
		RuleGroups: []pdstate.RuleGroup{}, LabelRules: []LabelRule{},
		Keyspaces: []Keyspace{}, Named: []KeyInfo{}, Unknown: []KeyInfo{}, Bad: []string{},
		Markers: []string{}, Warnings: []string{}}
	k.GC.All, k.GC.Services, k.TSO.All, k.DR.Records, k.DR.History = []Timestamp{},
		[]ServiceSafePoint{}, []Window{}, []DRRecord{}, []DRRecord{}
	d := &decoder{k: k, members: map[uint64]*Member{}, stores: map[uint64]*Store{},
		weights: map[uint64]storeWeights{}, checkpoints: map[taskID]mvcc.TS{}}
	id, ok := st.Get(clusterIDKey)
	if ok {
		n, err := u64be(id.Value)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", clusterIDKey, err)
		}
		k.ClusterID = Number{n, d.source(id)}
	} else {
		k.ClusterID.Source = Source{Dir: dir, Key: clusterIDKey, Certainty: Absent}
	}
	d.root = "/pd/" + strconv.FormatUint(k.ClusterID.Value, 10)
	services := "/ms/" + strconv.FormatUint(k.ClusterID.Value, 10)
	for _, kv := range st.Keys {
		d.decodeKey(kv, services)
	}
	if !ok && len(k.OtherTrees) > 0 {
		k.badKey = clusterIDKey + " is missing, so that PD would begin a new cluster"
	}
	d.decodeHistory(st.History)
	d.finish()
	d.completeTasks()
	if id.Version > 1 {
		k.Recovered = fmt.Sprintf("%s was written %d times", clusterIDKey, id.Version)
	} else if len(k.OtherTrees) > 0 {
		k.Recovered = fmt.Sprintf("there are keys of other clusters: %v", k.OtherTrees)
	}
	return k, nil
}

// decodeKey decodes a key by the first of keyRules that matches. It records a key without a rule in
// MemberState.Unknown, or its cluster in OtherTrees. services is /ms/<cluster id>.
func (d *decoder) decodeKey(kv etcd.KV, services string) {
	key := string(kv.Key)
	info := KeyInfo{Key: key, Bytes: len(kv.Value), Revision: kv.Mod}
	for _, r := range keyRules {
		args, ok := match(r.pattern, key, d.root, services)
		if !ok {
			continue
		}
		if r.decode == nil {
			if r.what != "" {
				info.What = r.what
				d.k.Named = append(d.k.Named, info)
			}
			return
		}
		if err := r.decode(d, kv, args); err != nil {
			d.k.Bad = append(d.k.Bad, fmt.Sprintf("%s (revision %d): %v", key, kv.Mod, err))
			if slices.Contains(vitalPatterns, r.pattern) {
				d.k.badKey = d.k.Bad[len(d.k.Bad)-1]
			}
		}
		return
	}
	if rest, ok := strings.CutPrefix(key, "/pd/"); ok {
		id, _, _ := strings.Cut(rest, "/")
		if n, err := strconv.ParseUint(id, 10, 64); err == nil && n != d.k.ClusterID.Value {
			if !slices.Contains(d.k.OtherTrees, n) {
				d.k.OtherTrees = append(d.k.OtherTrees, n)
			}
			return
		}
	}
	d.k.Unknown = append(d.k.Unknown, info)
}
