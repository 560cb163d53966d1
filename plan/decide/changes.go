package decide

import (
	"github.com/tikv-repair/tikv-repair/plan"
)

// changes is what the plan does to the stores. planChanges or planMend sets all fields.
type changes struct {
	// actions has the work of each store, and regions explains it for each region.
	actions map[uint64][]plan.Action
	regions []plan.RegionPlan
	// healthy counts the regions that need no repair, with the packed ones.
	healthy int
	// oldReplicas has, for each store, the regions that have gone on without its replica.
	oldReplicas map[uint64][]uint64
	// kept are the damaged replicas that mend keeps, although their regions have other peers.
	kept []plan.KeptReplica
	// lastID is the last id that newID has given to a region or a peer; 0: none.
	lastID uint64
}

// effects is what the changes mean for the data. It is all that the review learns of them.
// planChanges or planMend sets all fields.
type effects struct {
	// destroyed has the replicas that get a tombstone.
	destroyed map[*plan.PeerReport]bool
	// lacking has the stores with a kept replica that may have lost records for good.
	lacking map[uint64]bool
	// lostEntries has the committed log entries that the kept replica of a region lacks.
	lostEntries map[*group][]plan.LostEntries
	// joins has the regions whose replica takes rows from other replicas.
	joins map[*group]bool
	// fromLagging are the keys at which a rewind takes such rows from a replica that cannot catch
	// up with the log. They are a possible loss if GC has run.
	fromLagging []plan.Span

	// The others name a piece by its start key. adopted has the rows that a piece without a replica
	// gets. gainsRows has the pieces that adopt rows, or take them from other replicas.
	adopted   map[string][]orphans
	gainsRows map[string]bool
	// stale has the pieces of which only an old replica is left; true: the region has removed it.
	stale map[string]bool
}

// changePlanner is one call of planChanges or planMend.
type changePlanner struct {
	// Its arguments.
	*input
	replicas *replicaSet
	keys     *keyMap
	health   *diagnosis
	commits  map[string][]plan.LockCommit
	notes    *notes

	// Its results.
	changes *changes
	effects *effects

	// sourceMerges has the sources of the merges that the actions so far apply. The tombstone of a
	// source must first bring it to its merge.
	sourceMerges map[plan.RegionStore]sourceMerge
	// ranges finds the replicas of each store by key. The first call of peersAt builds it.
	ranges map[uint64]*ranges
}

func newChangePlanner(replicas *replicaSet, keys *keyMap, health *diagnosis,
	commits map[string][]plan.LockCommit, n *notes) *changePlanner {
	return &changePlanner{
		input: replicas.input, replicas: replicas, keys: keys, health: health, commits: commits,
		notes: n,
		changes: &changes{
			actions:     map[uint64][]plan.Action{},
			healthy:     replicas.reports.Packed.Len(),
			oldReplicas: map[uint64][]uint64{},
		},
		effects: &effects{
			destroyed:   map[*plan.PeerReport]bool{},
			lacking:     map[uint64]bool{},
			lostEntries: map[*group][]plan.LostEntries{},
			joins:       map[*group]bool{},
			adopted:     map[string][]orphans{},
			gainsRows:   map[string]bool{},
			stale:       map[string]bool{},
		},
		sourceMerges: map[plan.RegionStore]sourceMerge{},
	}
}

// addAction gives a store one more action.
func (cp *changePlanner) addAction(store uint64, a plan.Action) {
	cp.changes.actions[store] = append(cp.changes.actions[store], a)
	if a.Join != nil || a.Adopt {
		cp.effects.gainsRows[string(a.New.Region.StartKey)] = true
	}
}
