package admission

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file has the rules that compare descriptors of regions.

// replica is a descriptor, and the store that has it; 0 for one of PD.
type replica struct {
	*raftstate.Region
	store uint64
}

func replicasOf(stores ...Store) (all []replica) {
	for _, s := range stores {
		for _, r := range s.Replicas {
			all = append(all, replica{r, s.ID})
		}
	}
	return all
}

func hasPeerOn(r *raftstate.Region, store uint64) bool {
	_, ok := r.PeerOn(store)
	return ok
}

// eachOverlap calls fn for each pair of one of as and one of bs that share keys. It sorts both.
func eachOverlap(as, bs []replica, fn func(a, b replica)) {
	byStart := func(x, y replica) int { return bytes.Compare(x.StartKey, y.StartKey) }
	slices.SortFunc(as, byStart)
	slices.SortFunc(bs, byStart)
	var begun []replica // those of bs that begin before a, and reach into it
	for _, a := range as {
		for len(bs) > 0 && byStart(bs[0], a) < 0 {
			begun, bs = append(begun, bs[0]), bs[1:]
		}
		begun = slices.DeleteFunc(begun,
			func(b replica) bool { return !keyrange.StartBeforeEnd(a.StartKey, b.EndKey) })
		for _, b := range begun {
			fn(a, b)
		}
		for i := 0; i < len(bs) && keyrange.StartBeforeEnd(bs[i].StartKey, a.EndKey); i++ {
			fn(a, bs[i])
		}
	}
}

// checkEpochs finds the regions of PD whose epoch no store reaches, not even with its unapplied
// entries. PD has heard of that epoch from a leader, so the disks are from an earlier time.
func (r *Result) checkEpochs(f Facts) {
	if !f.Current {
		return
	}
	var inPD []replica
	for i := range f.Regions {
		if !f.Served[f.Regions[i].ID] {
			inPD = append(inPD, replica{Region: &f.Regions[i]})
		}
	}
	onDisks := replicasOf(f.Stores...)
	for _, s := range f.Stores {
		for _, later := range s.Ahead {
			onDisks = append(onDisks, replica{later, s.ID})
		}
	}
	reached := map[uint64]bool{} // has each region of PD that overlaps a replica
	eachOverlap(inPD, onDisks, func(known, sent replica) {
		reached[known.ID] = reached[known.ID] || accepts(known.Region, sent.Region)
	})
	maps.DeleteFunc(reached, func(_ uint64, isReached bool) bool { return isReached })
	if len(reached) > 0 {
		r.Older = &problem.StoresBehindPD{Regions: len(reached),
			First: slices.Min(slices.Collect(maps.Keys(reached)))}
		r.Problems = append(r.Problems, r.Older)
	}
}

// firstEpoch is that of a cluster's first region, and of one that a recovery has created.
var firstEpoch = raftstate.Epoch{ConfVer: 1, Version: 1}

// accepts tells whether PD takes the heartbeat of a region that overlaps one that it knows.
func accepts(known, sent *raftstate.Region) bool {
	isRecreated := sent.Epoch == firstEpoch && len(sent.StartKey)+len(sent.EndKey) > 0
	if isRecreated {
		return true
	}
	return sent.Epoch.Version >= known.Epoch.Version &&
		(sent.ID != known.ID || sent.Epoch.ConfVer >= known.Epoch.ConfVer)
}

// checkRemovals finds the stores that PD has as tombstones, or buries at its start: it takes an
// Offline store for empty if none of its regions has a peer there.
func (r *Result) checkRemovals(f Facts) {
	var removed, kept []Store
	for _, s := range f.Stores {
		// The first region stays in etcd for ever, and PD does not load it.
		hasPeer := func(known raftstate.Region) bool {
			return known.Epoch != firstEpoch && hasPeerOn(&known, s.ID)
		}
		state := findRecord(f.PD, s.ID).State
		seemsEmpty := state == pdstate.StoreOffline && f.KnowsRegions &&
			!slices.ContainsFunc(f.Regions, hasPeer)
		if state == pdstate.StoreTombstone || seemsEmpty {
			removed = append(removed, s)
		} else {
			kept = append(kept, s)
		}
	}
	if len(removed) == 0 {
		return
	}
	needed := countNeededReplicas(removed, kept, f.AllGiven)
	for _, s := range removed {
		p := &problem.RemovedStore{Store: s.ID, Dir: s.Dir, Needed: needed[s.ID],
			Offline: findRecord(f.PD, s.ID).State == pdstate.StoreOffline}
		switch {
		case p.Needed > 0:
			r.Forget, r.Returning = append(r.Forget, s.ID), append(r.Returning, s.ID)
		case p.Offline: // a scale-in comes to its regular end
			continue
		default:
			r.Removed = append(r.Removed, s.Dir)
		}
		r.Problems = append(r.Problems, p)
	}
}

// countNeededReplicas returns, for each removed store that may return, how many of its replicas
// still belong to their regions.
//
// No store may return if the cluster has gone on without the removed stores, and these could elect
// a leader of their own. Nor may one that a repair has given up.
func countNeededReplicas(removed, kept []Store, allGiven bool) map[uint64]int {
	isRemoved := func(p raftstate.Peer) bool { return hasStore(removed, p.StoreID) }
	listed, dropped, mayFork := map[replica]bool{}, map[replica]bool{}, false
	replicas := replicasOf(removed...)
	eachOverlap(replicas, replicasOf(kept...), func(own, other replica) {
		if hasPeerOn(other.Region, own.store) {
			listed[own] = true
			return
		}
		dropped[own] = dropped[own] || replicastate.CompareEpoch(other.Epoch, own.Epoch) >= 0
		mayFork = mayFork || replicastate.Quorum(own.Region, isRemoved)
	})
	if mayFork {
		return nil
	}
	needed := map[uint64]int{}
	for _, own := range replicas {
		// If stores are missing, silence proves nothing: the region may have moved to them.
		if !dropped[own] && (listed[own] || allGiven) {
			needed[own.store]++
		}
	}
	for _, s := range kept {
		maps.DeleteFunc(needed, func(id uint64, _ int) bool { return s.hasGivenUp(id) })
	}
	return needed
}
