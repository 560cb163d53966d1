package losscheck

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The loss check searches for rows that a repair deletes, and that no remaining replica has. This
// file decides where to search, without reading any row. findReplicas lists the replicas before and
// after the repair, and spans cuts the key space at their borders. In each span, the "keepers" are
// the replicas that serve it afterwards, and losesRows picks the stores to compare with them.
//
// For example, a repair keeps region 5 on store 1, and deletes it on store 2. In the range of
// region 5, the replica on store 1 is the keeper, and must have the rows of store 2.

// replica is one region on one store, before the repair or after it.
type replica struct {
	*raftstate.Region
	store uint64
	// described is the replica as its store describes it before the repair. It is nil if the repair
	// creates the replica, or if the loss check cannot read that store.
	described *Replica
	action    *plan.Action // nil: the repair leaves it alone
	// before and after tell whether the replica exists with this range before the repair, and after
	// it.
	before, after bool
	merged        bool // a tombstone shows that its region was merged into another one
}

// isWritten tells whether the repair creates or rewrites the replica.
func (r *replica) isWritten() bool { return r.after && r.action != nil }

// mayErase tells whether the repair may delete rows in the range of a replica that it writes.
// DeleteData empties the range, and Join fills gaps with the records of other replicas.
func (r *replica) mayErase() bool {
	return r.isWritten() && (r.action.DeleteData || r.action.Join != nil)
}

// mayLoseRecords is mayErase, or the deletion of versions whose values were in lost log entries.
func (r *replica) mayLoseRecords() bool {
	return r.mayErase() || r.isWritten() && r.action.Apply != nil && r.action.Apply.Holes
}

// serves tells whether a replica keeps and serves its rows after the repair. A witness has no rows.
// A learner that the repair writes does not count, because it will take its rows from its leader.
func (r *replica) serves() bool {
	own, ok := r.PeerOn(r.store)
	return r.after && ok && !own.IsWitness && (r.action == nil || own.Role != raftstate.Learner)
}

func (r *replica) isStuck() bool { return r.described != nil && r.described.Stuck }

func (r *replica) appliedIndex() uint64 {
	if r.described == nil {
		return 0
	}
	return r.described.Applied
}

// commitIndex returns the last entry that the replica has, and knows to be committed.
func (r *replica) commitIndex() uint64 {
	if r.described == nil {
		return 0
	}
	return max(r.described.Applied, min(r.described.Commit, r.described.Last))
}

// findReplicas sets g.replicas, sorted by start key, and fills g.tombstones. g.members are the
// stores that the loss check can read. Of any other store, it knows only the replicas in the
// actions.
func (g *checker) findReplicas() {
	merged := map[uint64]bool{}
	for _, s := range g.members {
		for _, id := range s.Merged {
			merged[id] = true
		}
	}
	n := 0
	for _, s := range g.members {
		n += len(s.Replicas) + len(s.Actions)
	}
	all := make([]replica, 0, n)
	// onlyLog has the regions in which the repair only deletes a bad raft log. The leader sends the
	// entries again, so the loss check treats such a replica as unchanged.
	onlyLog := map[uint64]bool{}
	if g.Plan != nil {
		for i := range g.Plan.Regions {
			if r := &g.Plan.Regions[i]; r.Cause.Kind == plan.CauseBadLog {
				onlyLog[r.ID] = true
			}
		}
	}
	for store, actions := range g.actions {
		records, actionOf := map[uint64]*Replica{}, map[uint64]*plan.Action{}
		if s := g.memberByID[store]; s != nil {
			for i, r := range s.Replicas {
				records[r.Region.ID] = &s.Replicas[i]
			}
		}
		// Add the replicas that the actions write. A rewritten replica is listed twice: here with
		// its new range, and below with its old one.
		for i := range actions {
			a := &actions[i]
			if onlyLog[a.RegionID] && a.Kind == plan.ActionRewrite {
				continue
			}
			r := replica{Region: &a.New.Region, store: store, action: a}
			actionOf[a.RegionID] = a
			switch a.Kind {
			case plan.ActionTombstone:
				g.tombstones[subject{store, a.RegionID}] = true
				// A command without a plan may delete a replica that the store's description lacks.
				// The action then stands in for the old replica.
				r.before = g.Plan == nil && records[a.RegionID] == nil
			case plan.ActionRewrite:
				r.described, r.after = records[a.RegionID], true
			default:
				r.after = true
			}
			if r.before || r.after {
				all = append(all, r)
			}
		}
		// Add the replicas from before the repair. Those without an action also exist after it.
		for id, r := range records {
			all = append(all,
				replica{Region: r.Region, store: store, described: r, action: actionOf[id],
					before: true, after: actionOf[id] == nil, merged: merged[id]})
		}
	}
	slices.SortFunc(all, func(a, b replica) int {
		return cmp.Or(bytes.Compare(a.StartKey, b.StartKey), cmp.Compare(a.store, b.store),
			cmp.Compare(a.ID, b.ID), replicastate.Btoi(a.before)-replicastate.Btoi(b.before))
	})
	g.replicas = all
}

// spans divides the key space at all borders of replicas. It yields each span with its replicas.
// all must be sorted by start key. The yielded slice is valid only until the next span.
func spans(all []replica) iter.Seq2[keyrange.Span, []*replica] {
	return func(yield func(keyrange.Span, []*replica) bool) {
		var open []*replica // the replicas that contain the current key
		for at := raftstate.Key(nil); ; {
			for ; len(all) > 0 && bytes.Compare(all[0].StartKey, at) <= 0; all = all[1:] {
				open = append(open, &all[0])
			}
			open = slices.DeleteFunc(open, func(r *replica) bool {
				return !keyrange.StartBeforeEnd(at, r.EndKey)
			})
			// The span ends where the next replica begins, or an open one ends. nil is the end of
			// all keys.
			var end raftstate.Key
			if len(all) > 0 {
				end = all[0].StartKey
			}
			for _, r := range open {
				if keyrange.CompareEnds(r.EndKey, end) < 0 {
					end = r.EndKey
				}
			}
			if !yield(keyrange.Span{Start: at, End: end}, open) || len(end) == 0 {
				return
			}
			at = end
		}
	}
}

// keepers returns the replicas from which clients get the rows of a span after the repair. here are
// all replicas of the span.
//
// If the repair writes replicas there, only those count: their region replaces all others.
// Otherwise all serving replicas count, except those that a conf change has removed. TiKV will
// delete these.
func keepers(here []*replica) []*replica {
	written := slices.ContainsFunc(here, (*replica).isWritten)
	return slices.DeleteFunc(slices.Clone(here), func(r *replica) bool {
		if !r.serves() {
			return true
		}
		if written {
			return !r.isWritten()
		}
		return r.isRemoved(here)
	})
}

// isRemoved tells whether a conf change has removed r. That is so if a replica in here exists after
// the repair, and has a newer descriptor of the same region without the peer of r.
func (r *replica) isRemoved(here []*replica) bool {
	own, _ := r.PeerOn(r.store)
	return slices.ContainsFunc(here, func(o *replica) bool {
		listed, _ := o.PeerOn(r.store)
		return o.after && o.ID == r.ID && o.Epoch.ConfVer > r.Epoch.ConfVer && listed.ID != own.ID
	})
}

// beginsEmpty tells whether the keeper of a span is a new region without rows.
func beginsEmpty(keepers []*replica) bool {
	return len(keepers) > 0 && keepers[0].action != nil && keepers[0].action.DeleteData
}

// The values for the last argument of replicaOn.
const beforeRepair, afterRepair = false, true

// replicaOn returns the replica of a store among here; nil if there is none. If after is true, the
// replica must exist after the repair, and otherwise before it. Of several, replicaOn prefers one
// that the repair changes.
func replicaOn(here []*replica, store uint64, after bool) (out *replica) {
	for _, r := range here {
		exists := r.before
		if after {
			exists = r.after
		}
		if r.store != store || !exists {
			continue
		}
		if out == nil || r.action != nil {
			out = r
		}
	}
	return out
}

// losesRows tells whether the rows that a store holds in a span must be looked for on the keepers.
// here are all replicas of the span. A store with a keeper loses nothing. At its start, TiKV
// deletes all rows outside its live regions.
func losesRows(store uint64, here, keepers []*replica) bool {
	if replicaOn(keepers, store, afterRepair) != nil {
		return false
	}
	old, repaired := replicaOn(here, store, beforeRepair), replicaOn(here, store, afterRepair)
	if repaired != nil && repaired.isWritten() && len(keepers) > 0 {
		// The replica is written and is no keeper, such as a learner: its leader replaces its rows.
		return true
	}
	// The rows count if the repair deletes or changes their replica, if nobody serves the span, or
	// if a region that the repair writes takes the span over.
	changed := old != nil && old.action != nil
	return changed || len(keepers) == 0 || keepers[0].isWritten()
}
