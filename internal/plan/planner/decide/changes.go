package decide

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file has the state of the planner's stage that turns decisions into actions, such as
// "rewrite region 7 on store 1, and delete its replica on store 2". The stage has two results.
// changes is copied into the plan. effects is for package lossanalysis, which tells the
// operator which data are lost.

// changes is what the plan does to the stores. planChanges or planMend sets all fields.
type changes struct {
	// actions has the work of each store, and regions explains it for each region.
	actions map[uint64][]plan.Action
	regions []plan.RegionPlan
	// healthy counts the regions that need no repair, including those whose reports are only
	// kept in compact form (packed).
	healthy int
	// oldReplicas has, for each store, the regions that have gone on without its replica.
	oldReplicas map[uint64][]uint64
	// keptDamaged are the damaged replicas that mend keeps, although their regions have other
	// peers.
	keptDamaged []replicastate.KeptReplica
	// lastID is the last id that newID has given to a region or a peer; 0: none.
	lastID uint64
}

// WithoutRegions returns what an outline needs of c: not the actions, nor their explanations.
func (c *changes) WithoutRegions() *changes {
	return &changes{oldReplicas: c.oldReplicas, lastID: c.lastID}
}

// effects says which data the changes delete, keep with gaps, or copy between replicas. planChanges
// or planMend sets all fields.
type effects struct {
	// Deleted has the replicas that get a tombstone.
	Deleted map[*report.PeerReport]bool
	// StoreLacksRecords has the stores with a kept replica that may have lost records for good.
	StoreLacksRecords map[uint64]bool
	// LostEntries has the committed log entries that the kept replica of a region lacks.
	LostEntries map[*RegionReplicas][]plan.LostEntries
	// Joins has the regions whose kept replica fills its gaps with rows of other replicas.
	Joins map[*RegionReplicas]bool
	// FromLagging are the keys at which a rewind takes rows from a replica that cannot catch up
	// with the log. They are a possible loss if GC has run.
	FromLagging []keyrange.Span
	// OutdatedRows are the rows that joins take, and that only outdated replicas have.
	OutdatedRows []OutdatedRow

	// The key of the next three maps is the start key of a range.
	//
	// adopted is for ranges without a usable replica, for which the plan creates a region. It has
	// the leftover rows (orphans) that a store holds at these keys. The new region takes them over.
	adopted map[string][]orphans
	// GainsRows has the ranges that get rows in either way: by a join, or by adoption.
	GainsRows map[string]bool
	// stale holds two facts. A range has an entry if only an outdated replica of it is left. The
	// value tells whether the region had also removed that replica from its peers.
	stale map[string]bool
}

// isStale tells whether only an outdated replica of a range is left.
func (e *effects) isStale(x *AssignedRange) bool {
	_, stale := e.stale[string(x.Start)]
	return stale
}

// UsesRemovedReplica tells whether a range is stale, and its region has even removed that replica
// from its peers.
func (e *effects) UsesRemovedReplica(x *AssignedRange) bool { return e.stale[string(x.Start)] }

// changePlanner is one call of planChanges or planMend.
type changePlanner struct {
	// Its arguments.
	*Input
	// The surviving replicas of each region, and the best one.
	replicas *replicaSet
	keys     *keyMap // the key space, divided into ranges
	// Which regions to change, and which replicas to delete.
	health *clusterHealth
	// The locks to commit, by the start key of their range.
	locksToCommit map[string][]report.LockCommit
	notes         *Diagnostics // collects problems and questions

	// Its results.
	changes *changes
	effects *effects

	// sourceMerges has the source replicas of the merges that the actions so far apply. The action
	// that deletes such a replica must first apply its log up to the merge.
	sourceMerges map[report.RegionStore]sourceMerge
	// peersByKey finds the replicas of each store by key. The first call of peersAt builds it.
	peersByKey map[uint64]*peerIndex
}

func newChangePlanner(replicas *replicaSet, keys *keyMap, health *clusterHealth,
	commits map[string][]report.LockCommit, n *Diagnostics) *changePlanner {
	return &changePlanner{
		Input: replicas.Input, replicas: replicas, keys: keys, health: health,
		locksToCommit: commits,
		notes:         n,
		changes: &changes{
			actions:     map[uint64][]plan.Action{},
			healthy:     replicas.Reports.Packed.Len(),
			oldReplicas: map[uint64][]uint64{},
		},
		effects: &effects{
			Deleted:           map[*report.PeerReport]bool{},
			StoreLacksRecords: map[uint64]bool{},
			LostEntries:       map[*RegionReplicas][]plan.LostEntries{},
			Joins:             map[*RegionReplicas]bool{},
			adopted:           map[string][]orphans{},
			GainsRows:         map[string]bool{},
			stale:             map[string]bool{},
		},
		sourceMerges: map[report.RegionStore]sourceMerge{},
	}
}

// addAction gives a store one more action, and notes in GainsRows if the action brings in rows.
func (cp *changePlanner) addAction(store uint64, a plan.Action) {
	cp.changes.actions[store] = append(cp.changes.actions[store], a)
	if a.Join != nil || a.Adopt {
		cp.effects.GainsRows[string(a.New.Region.StartKey)] = true
	}
}
