package kube

import (
	"cmp"
	"context"
	"slices"
	"strings"
)

// Under tidb-operator v1, several TidbClusters can share one PD. A hold of one of them would leave
// the servers of the others running, and a repair would take their stores for lost.

// foreignServers is a part of the status of a component. The operator lists there the servers that
// PD knows, and that have no pod in this TidbCluster.
type foreignServers struct {
	PeerStores  map[string]struct{ IP, State string }
	PeerMembers map[string]struct{ Health bool }
}

// listTidbClusters returns the TidbClusters of all namespaces. If the user has only a Role, it
// returns those of this namespace.
func (c *cluster) listTidbClusters(ctx context.Context) ([]tidbCluster, error) {
	all, err := get[tidbCluster](ctx, c.kubectl, tidbClusters, "--all-namespaces")
	if isForbidden(err) {
		return get[tidbCluster](ctx, c.kubectl, tidbClusters)
	}
	return all, err
}

// findOutside names the parts of the cluster that own, our TidbCluster, does not run. all are the
// TidbClusters that the user can list.
//
// It first reads the specs: own may use servers elsewhere, or another TidbCluster may have joined
// own. Only the one that joins says so in its spec, and it may be missing from all. So if the specs
// show nothing, findOutside looks for foreign servers in the status of own.
func (c *cluster) findOutside(own *tidbCluster, all []tidbCluster) (names []string) {
	if joined := own.joinedCluster(); joined != "" {
		names = append(names, "TidbCluster "+joined)
	}
	if fieldOf(own.Spec, "pdAddresses") != nil {
		names = append(names, "the servers of spec.pdAddresses")
	}
	if isTrue(fieldOf(own.Spec, "acrossK8s")) {
		names = append(names, "the servers of spec.acrossK8s")
	}
	for _, other := range all {
		hasData := fieldOf(other.Spec, "pd") != nil || fieldOf(other.Spec, "tikv") != nil
		// A TidbCluster that has joined ours does no harm if it has only clients, and is suspended.
		if other.joinedCluster() == c.namespace+"/"+c.name && (hasData || !suspends(other.Spec)) {
			names = append(names, "TidbCluster "+other.Namespace+"/"+other.Name)
		}
	}
	if len(names) > 0 {
		return names
	}
	// After a restore into another namespace, PD lists our own servers under their old addresses.
	// So only servers that were alive count.
	for _, foreign := range []foreignServers{own.Status.PD, own.Status.TiKV, own.Status.TiFlash} {
		for _, store := range foreign.PeerStores {
			if store.State == "Up" {
				names = append(names, store.IP)
			}
		}
		for name, member := range foreign.PeerMembers {
			pod, _, _ := strings.Cut(name, ".")
			if member.Health && c.serverOf(pod) == nil {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// joinedCluster returns NAMESPACE/NAME of the TidbCluster whose PD this one uses; "" if none.
func (t *tidbCluster) joinedCluster() string {
	name := stringOf(fieldOf(t.Spec, "cluster", "name"))
	if name == "" {
		return ""
	}
	return cmp.Or(stringOf(fieldOf(t.Spec, "cluster", "namespace")), t.Namespace) + "/" + name
}
