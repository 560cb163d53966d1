package nodestate

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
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
	gone := rest.Where(func(n deploy.Node) bool { return d.Seen[n].State().IsGone() })
	if len(gone) == len(withoutNode) {
		failed, found = append(failed, gone...), append(found, withoutNode...)
	}
	slices.Sort(found)
	d.set(failed, Failed, "--failed-stores: "+humanize.Stores(found))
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

// findLife returns a problem if the operator gives up a store that runs, or has data that the
// repair could use. It also does so if the node answers, and hides its data.
func (d *decision) findLife(v Status) *problem.LivingStore {
	if !d.isNewlyGivenUp(v) {
		return nil
	}
	sight := d.Seen[v.Node]
	p := &problem.LivingStore{Node: v.Node.ID(), Store: sight.Store, Runs: sight.Runs}
	switch state := sight.State(); {
	case state.IsGone():
		return nil
	case state == Blocked:
		p.Obstacle = errs.Reason(sight.Err)
	case sight.Runs && sight.Store == 0: // its files could not be read while it runs
	case sight.Obstacle != "":
		p.Obstacle = sight.Obstacle
	case !d.hasDataOfCluster(sight):
		return nil
	}
	return p
}

// isNewlyGivenUp tells whether --failed-stores names the store of a node, and no repair has given
// it up before. --without does not hide such a node.
func (d *decision) isNewlyGivenUp(v Status) bool {
	n, id, last := v.Node, d.Seen[v.Node].Store, d.Last
	wasGivenUp := slices.Contains(last.FailedStores, id) ||
		last.InPlace && slices.Contains(LostAt(last.LastRepair, d.Nodes), n)
	if !v.State.isLeftOut() || wasGivenUp && !last.Undone {
		return false
	}
	isItsID := func(failed uint64) bool {
		return failed == id || id == 0 && slices.Contains(d.NodesOfStore(failed), n)
	}
	return v.State == Failed || slices.Contains(d.Operator.FailedStores, n) ||
		slices.ContainsFunc(d.Operator.FailedIDs, isItsID)
}

// hasDataOfCluster is false for a store of another cluster, for one that cannot be opened, and for
// a new one that TiKV has made on an empty disk.
func (d *decision) hasDataOfCluster(s Sight) bool {
	if own := d.findClusterID(); own != 0 && s.Cluster != 0 && s.Cluster != own {
		return false
	}
	// An old store may have lost its region records, and still have its rows.
	isOld := len(d.NodesOfStore(s.Store)) > 0 || slices.Contains(d.Operator.FailedIDs, s.Store)
	return s.HasReplicas || isOld
}

// findClusterID returns the id that PD has, or else a store that stays; 0: unknown.
func (d *decision) findClusterID() (id uint64) {
	if !d.PD.New {
		id = d.PD.ClusterID
	}
	for _, n := range d.undecided() {
		id = cmp.Or(id, d.Seen[n].Cluster)
	}
	return id
}
