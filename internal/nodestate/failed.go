package nodestate

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// This file has the rules for the stores of --failed-stores.

// setFailedByID finds the nodes of the stores that the operator names by id. It has three ways, and
// tries them in this order:
//   - PD knows the address of the store.
//   - The data directory of a node has that id.
//   - The counts match. For example, two ids are still without a node, and exactly two nodes are
//     gone.
//
// A wrong guess does no harm: the planner refuses if the regions list a store that is neither given
// nor named.
func (d *decision) setFailedByID() {
	var failed deploy.Nodes
	var found, unknownToPD, withoutNode []uint64
	for _, id := range d.newlyFailedIDs() {
		switch nodes := d.NodesOfStore(id); {
		case len(nodes) == 0:
			unknownToPD = append(unknownToPD, id)
		case !d.hasOtherStore(nodes, id):
			failed, found = append(failed, nodes...), append(found, id)
		}
	}
	rest := d.undecided().Of(deploy.TiKV).Without(failed)
	for _, id := range unknownToPD {
		i := slices.IndexFunc(rest, func(n deploy.Node) bool { return d.Seen[n].Store == id })
		if i < 0 {
			withoutNode = append(withoutNode, id)
		} else {
			failed, found = append(failed, rest[i]), append(found, id)
		}
	}
	gone := rest.Where(func(n deploy.Node) bool { return d.Seen[n].isAbsent() })
	if len(gone) == len(withoutNode) {
		failed, found = append(failed, gone...), append(found, withoutNode...)
	}
	slices.Sort(found)
	d.set(failed, Failed, "--failed-stores: "+text.Stores(found))
}

// newlyFailedIDs returns each id of --failed-stores once, except those whose nodes the last repair
// leaves out already.
func (d *decision) newlyFailedIDs() []uint64 {
	ids := slices.Compact(slices.Sorted(slices.Values(d.Operator.FailedIDs)))
	return slices.DeleteFunc(ids, func(id uint64) bool {
		return len(d.verdicts.In(Lost)) > 0 && slices.Contains(d.Last.FailedStores, id)
	})
}

// NodesOfStore returns the nodes at which PD knows a store. A tombstone has none: another store may
// have its address now.
func (f Facts) NodesOfStore(id uint64) deploy.Nodes {
	for _, s := range f.PD.Stores {
		if s.ID == id && s.State != pdstate.StoreTombstone {
			return f.Nodes.Of(deploy.TiKV).Where(func(n deploy.Node) bool { return n.IsStore(s) })
		}
	}
	return nil
}

// hasOtherStore tells whether a node has replicas of this cluster under another id. Such a node
// stays in the run, because it may have the last replica of a row.
func (d *decision) hasOtherStore(nodes deploy.Nodes, id uint64) bool {
	return slices.ContainsFunc(nodes, func(n deploy.Node) bool {
		sight := d.Seen[n]
		return sight.HasReplicas && sight.Cluster == d.PD.ClusterID && sight.Store != id
	})
}
