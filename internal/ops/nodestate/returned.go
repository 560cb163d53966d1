package nodestate

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// A host that a repair has given up can come back at any moment. Its servers then start with their
// old data. They have the commits that the survivors lacked, and with their old majority they
// acknowledge more. This file tells such nodes from new servers at the same addresses.

// Returns are the lost nodes that answer again.
type Returns struct {
	// Stores have their old data.
	Stores deploy.Nodes
	// Members of PD have their old data, and are no part of the PD that the repair has kept.
	Members deploy.Nodes
	// Hidden are stores on hosts that answer, and do not show their disks.
	Hidden deploy.Nodes
	// Clients are on the hosts of Stores and Members, and may serve these old data.
	Clients deploy.Nodes
}

// FindReturns judges the lost nodes in f.Seen. A store that has already answered during the repair
// does not count: the operator has accepted its loss.
func FindReturns(f Facts) (r Returns) {
	if !f.Last.IsInEffect() {
		return r
	}
	lost := f.Lost()
	for _, n := range lost.Of(deploy.TiKV) {
		switch {
		case slices.Contains(f.Last.LivingNodes, n.ID()):
		case f.hasLostStore(n):
			r.Stores = append(r.Stores, n)
		case f.Seen[n].Hindrance() != "" && !f.isReplaced(n):
			r.Hidden = append(r.Hidden, n)
		}
	}
	// If all members were lost, resume makes the new PD on one of them.
	if len(f.Nodes.Of(deploy.PD).Without(lost)) > 0 {
		r.Members = lost.Of(deploy.PD).Where(func(n deploy.Node) bool {
			sight, wasSeen := f.Seen[n]
			isOutside := len(f.KeptPD.EtcdMembers) > 0 || len(r.Stores.Named(n.Host)) > 0
			return wasSeen && sight.State() == Usable && isOutside && !f.isMember(n)
		})
	}
	servers := slices.Concat(r.Stores, r.Members)
	r.Clients = lost.Without(lost.Of(deploy.TiKV, deploy.PD)).Where(
		func(n deploy.Node) bool { return len(servers.Named(n.Host)) > 0 })
	return r
}

// IsInEffect tells whether the cluster is known to have the result of the repair. A note alone does
// not show that before the start of TiKV: somebody may have undone the repair since.
func (r LastRepair) IsInEffect() bool { return !r.Undone && (r.InPlace || r.Started) }

// Lost returns the nodes that the last repair has given up, also the forgotten ones.
func (f Facts) Lost() deploy.Nodes {
	return LostAt(f.Last.LastRepair, slices.Concat(f.Nodes, f.Forgotten))
}

// Hindrance says why nobody could look at the data of a node that answers; "" if there is none.
func (s Sight) Hindrance() string {
	switch {
	case s.State() == Blocked:
		return errs.Reason(s.Err)
	case s.Runs && s.Store == 0 && s.Obstacle == "":
		return "TiKV runs, and its files cannot be read"
	}
	return s.Obstacle
}

// hasLostStore tells whether a node has one of the stores that the last repair has given up.
func (f Facts) hasLostStore(n deploy.Node) bool {
	sight, last := f.Seen[n], f.Last
	// Without PD, a repair does not learn the id of a lost store that shares no region with the
	// survivors. Such a store is older than the repair, and was no part of it.
	isUnnamed := sight.HasReplicas && sight.Store != 0 && sight.Store <= last.Highest &&
		last.KeptStores != nil && !slices.Contains(last.KeptStores, sight.Store)
	// All disks may have been restored from a time before the noted repair.
	isInService := last.Discarded && IsInService(f.KeptPD, sight.Store)
	return last.IsInEffect() && (slices.Contains(last.FailedStores, sight.Store) || isUnnamed) &&
		sight.Cluster == last.ClusterID && !isInService
}

// IsInService tells whether PD knows a store, and has not begun to remove it.
func IsInService(pd pdstate.ClusterState, store uint64) bool {
	return slices.ContainsFunc(pd.Stores, func(s pdstate.Store) bool {
		return s.ID == store && s.State != pdstate.StoreOffline && s.State != pdstate.StoreTombstone
	})
}

// isReplaced tells whether a store has registered at the address of a node since the last repair.
func (f Facts) isReplaced(n deploy.Node) bool {
	isNew := func(id uint64) bool {
		return id > f.Last.Highest && !slices.Contains(f.Last.FailedStores, id)
	}
	return isNew(n.StoreID) || slices.ContainsFunc(f.KeptPD.Stores,
		func(s pdstate.Store) bool { return isNew(s.ID) && n.HasAddress(s.Address) })
}

// IsOver tells whether each store that the last repair has given up has a successor on its node.
func (f Facts) IsOver() bool {
	lost := f.Lost().Of(deploy.TiKV)
	return len(lost) > 0 && len(lost.Where(f.isReplaced)) == len(lost)
}

func (f Facts) hasNewStoreOn(host string) bool {
	return slices.ContainsFunc(f.Nodes.Of(deploy.TiKV).Named(host), f.isReplaced)
}

// isMember tells whether the PD that the repair has kept lists a node.
func (f Facts) isMember(n deploy.Node) bool {
	return slices.ContainsFunc(f.KeptPD.EtcdMembers, func(m pdstate.EtcdMember) bool {
		return m.Name == n.Name || slices.Contains(m.PeerURLs, n.PeerURL)
	})
}
