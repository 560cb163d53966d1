package pd

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

// This file finds a timestamp to which one site can return after the loss of the other. With DR
// Auto-Sync, a cluster has a primary site and a DR site. In the states sync and async_wait, each
// commit reaches both. In async and sync_recover, the DR site may lack commits.
//
// Example: PD saves the min-resolved-ts 100, switches to async, and then saves 130. The DR site is
// only known to be consistent at 100. etcd still has that value as an old revision of the key.

// etcd keeps the old values of a key until a compaction. PD compacts hourly, and removes the values
// that were replaced more than an hour ago.
const (
	leaderKey   = "/leader"
	drKey       = "/replication_mode/dr-auto-sync"
	resolvedKey = "/raft/min_resolved_ts"
)

// hasHistory tells whether decodeHistory needs the earlier revisions of a key.
func hasHistory(key string) bool {
	return strings.HasPrefix(key, "/pd/") && (strings.HasSuffix(key, leaderKey) ||
		strings.HasSuffix(key, drKey) || strings.HasSuffix(key, resolvedKey))
}

// decodeHistory reads the revisions that etcd has not compacted yet, oldest first. They give the
// last leader, whose key PD deletes when it stops. They also give the sequence of replication
// states and of min-resolved-ts values, for ConsistentTS.
func (d *decoder) decodeHistory(revisions []etcd.KV) {
	k := d.k
	for _, kv := range revisions {
		from := d.source(kv)
		from.Certainty = Superseded
		switch string(kv.Key) {
		case d.root + leaderKey:
			_ = d.decodeLeader(kv, nil) // decodeKey has reported a bad present value
		case d.root + resolvedKey:
			if ts, err := textTS(kv.Value, 16); err == nil {
				k.resolved = append(k.resolved, stamp(ts, from))
			}
		case d.root + drKey:
			s, err := parseDRStatus(kv.Value)
			if err != nil {
				k.Bad = append(k.Bad, fmt.Sprintf("%s (revision %d): %v", kv.Key, kv.Mod, err))
				continue
			}
			if k.DR.Last != nil && k.DR.Last.Source.Revision == kv.Mod {
				from.Certainty = Certain
			}
			k.DR.History = append(k.DR.History, DRRecord{s, from})
		}
	}
}

// ConsistentTS returns the latest timestamp at which the data of one site alone is consistent. It
// returns nil and the reason if the directory does not prove one.
//
// While every commit needs both sites (sync, async_wait), this is the min-resolved-ts. Without DR
// Auto-Sync it is the min-resolved-ts, too, for a majority of the voters of each region. No single
// replica is known to have all data.
//
// After the switch to async, the min-resolved-ts grows without the other site. PD ignores stores
// that lead no region (tikv/pd server/cluster/cluster.go CheckAndUpdateMinResolvedTS,
// pkg/core/store.go IsAvailableForMinResolvedTS), and the stores of a DR site lead none. Then
// ConsistentTS returns the last value that PD wrote before the switch, in the order of etcd's
// revisions.
func (k *MemberState) ConsistentTS() (*Timestamp, string) {
	if k.MinResolvedTS == nil || k.MinResolvedTS.TS == 0 {
		return nil, "PD has persisted no min-resolved-ts " +
			"(pd-server.min-resolved-ts-persistence-interval is off)"
	}
	if k.DR.Last == nil || k.DR.Mode != "dr-auto-sync" {
		return k.MinResolvedTS, "the min-resolved-ts of the cluster, which holds for the " +
			"replicas that led; one that lagged behind, such as a learner, may hold less"
	}
	if s := k.DR.Last.State; s == DRSync || s == DRAsyncWait {
		return k.MinResolvedTS, "the min-resolved-ts, while commits needed both sites"
	}
	// The last state is async or sync_recover. It can come from etcd or from the file DR_STATE.
	// History has only the states in etcd, oldest first.
	states := k.DR.History
	lastSync := -1 // the last time that all was in sync
	for i, s := range states {
		if s.State == DRSync {
			lastSync = i
		}
	}
	if lastSync < 0 {
		return nil, "etcd has no record of the last sync any more (it keeps about an hour): " +
			"which min-resolved-ts is older than the switch to async is not known"
	}
	// Find the first later state in which a commit did not need both sites. Then search k.resolved,
	// the history of the min-resolved-ts, for the last value before that state.
	for _, s := range states[lastSync:] {
		if s.State == DRSync || s.State == DRAsyncWait {
			continue
		}
		for i := len(k.resolved) - 1; i >= 0; i-- {
			if r := k.resolved[i]; r.Source.Revision < s.Source.Revision {
				return &r, fmt.Sprintf("the last min-resolved-ts that PD wrote before "+
					"the switch to %s", s.State)
			}
		}
		return nil, fmt.Sprintf("PD wrote every remaining min-resolved-ts after the switch to %s: "+
			"stores that lead no region, as those of a DR site, did not hold it back", s.State)
	}
	return nil,
		"the switch away from sync is in a file only, not in etcd: its place in time is not known"
}
