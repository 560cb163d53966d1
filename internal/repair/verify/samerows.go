package verify

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// After a rewind, the replicas of a region must have the same rows. Each store hashes its replicas
// by itself, and Compare compares the hashes. Healthy replicas differ in garbage, in dropped tables
// and in the expiry times of RawKV pairs. This file keeps these differences from counting.

// hashRule returns the rule by which all stores hash their replicas; nil for a plan without
// SameRows. It depends on the plan alone, so it is the same on each store and at each time.
func hashRule(p *plan.Plan) *scan.HashRule {
	if p.SameRows == nil {
		return nil
	}
	// Collected is the time up to which GC may have run. MaxTS means that it is unknown.
	rule := &scan.HashRule{Tables: p.SameRows.Tables, Collected: mvcc.MaxTS, Now: hashedAt(p)}
	// A PD that has lost its majority may not know the last safe point.
	if len(p.FailedStores) == 0 && p.KnowsSafePoint() && !p.HasOldPD() {
		rule.Collected, rule.Tables = p.SafePoint, withRecoverable(rule.Tables, p.Recoverable)
	}
	return rule
}

// withRecoverable adds the dropped tables that GC has not reached, so that their rows count.
func withRecoverable(live replicastate.LiveTables, recoverable []int64) replicastate.LiveTables {
	if len(live) == 0 { // all rows count already
		return live
	}
	live = maps.Clone(live)
	for _, id := range recoverable {
		if _, isLive := live[id]; !isLive {
			live[id] = nil // its indexes are not known
		}
	}
	return live
}

// hashedAt returns the time, in seconds since 1970, at which the hashes look at the expiries of raw
// pairs. All stores had stopped when the plan was made, so none has dropped a pair since.
func hashedAt(p *plan.Plan) uint64 {
	at := p.ToTS.Time()
	if made, err := time.Parse(time.RFC3339, p.Made); err == nil && made.After(at) {
		at = made
	}
	return uint64(at.Unix())
}

// replicaHash is the hash of a region on one store.
type replicaHash struct {
	store uint64
	scan.RegionHash
}

// compareHashes returns how the replicas of one region differ, in words. unsure is true if the
// hashes cannot tell whether the raw pairs with a TTL are the same. now is that of hashedAt.
func compareHashes(replicas []replicaHash, now uint64) (differences []string, unsure bool) {
	if len(replicas) < 2 {
		return nil, false
	}
	first := replicas[0]
	for _, r := range replicas[1:] {
		switch {
		case r.SameRows != first.SameRows: // SameRows tells by which rule a store has hashed
			differences = append(differences, fmt.Sprintf("cannot compare the hashes of stores %d "+
				"and %d: they were made by different rules", first.store, r.store))
		case r.Rows != first.Rows || r.Locks != first.Locks || r.Hash != first.Hash:
			differences = append(differences, fmt.Sprintf("store %d has %d rows, %d locks, hash "+
				"%s; store %d has %d rows, %d locks, hash %s", first.store, first.Rows, first.Locks,
				first.Hash, r.store, r.Rows, r.Locks, r.Hash))
		}
	}
	if len(differences) > 0 {
		return differences, false
	}
	return compareExpiring(replicas, now)
}

// compareExpiring is compareHashes for the raw pairs with a TTL. In an import, each store adds the
// TTL to its own clock. So the expiry of a pair may differ between healthy replicas by up to
// replicastate.ExpiryTolerance.
//
// Each replica therefore has two hashes. Hash covers the pairs without their expiries, and must
// match. Expiries covers only the expiries. If that hash differs, it does not show by how much, so
// the earliest and the latest expiry of each replica decide.
func compareExpiring(replicas []replicaHash, now uint64) (differences []string, unsure bool) {
	first := replicas[0]
	var earliest, latest []uint64
	sameExpiries, nearlyExpired := true, false
	for _, r := range replicas {
		e := r.Expiring
		earliest, latest = append(earliest, e.Earliest), append(latest, e.Latest)
		sameExpiries = sameExpiries && e.Expiries == first.Expiring.Expiries
		nearlyExpired = nearlyExpired ||
			replicastate.MayHaveExpired(e.Earliest, now+replicastate.ExpiryTolerance)
		if e.Hash != first.Expiring.Hash {
			differences = append(differences, fmt.Sprintf("the raw pairs with a TTL differ: store "+
				"%d has %d, store %d has %d", first.store, first.Expiring.Pairs, r.store, e.Pairs))
		}
	}
	switch {
	case len(differences) > 0 && nearlyExpired:
		// A pair may have expired on one store, and not yet on another.
		return nil, true
	case len(differences) > 0 || sameExpiries:
		return differences, false
	case !areClose(earliest) || !areClose(latest):
		return []string{fmt.Sprintf("the expiries of raw pairs differ by more than %d s",
			replicastate.ExpiryTolerance)}, false
	}
	// The earliest expiries agree, and so do the latest ones. Those in between are unknown. They
	// must agree too if all expiries lie within the tolerance, or if there is only one pair.
	allClose := slices.Max(latest)-slices.Min(earliest) <= replicastate.ExpiryTolerance
	return nil, !allClose && first.Expiring.Pairs > 1
}

// areClose tells whether some expiries count as the same: in sorted order, each is within
// replicastate.ExpiryTolerance of the one before it.
func areClose(expiries []uint64) bool {
	shared := slices.Collect(maps.Values(replicastate.SharedExpiries(expiries)))
	return slices.Min(shared) == slices.Max(shared)
}
