package verify

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// hashOfPairs returns the hash of a replica with one raw pair for each expiry.
func hashOfPairs(now uint64, expiries ...uint64) replicaHash {
	var keys []int
	var counted []uint64
	for key, expiry := range expiries {
		if !replicastate.MayHaveExpired(expiry, now) {
			keys, counted = append(keys, key), append(counted, expiry)
		}
	}
	var h replicaHash
	if len(keys) > 0 {
		h.Expiring = scan.ExpiringHash{Pairs: int64(len(keys)), Hash: fmt.Sprint(keys),
			Expiries: fmt.Sprint(counted), Earliest: slices.Min(counted),
			Latest: slices.Max(counted)}
	}
	return h
}

// Two replicas have two pairs each. The hashes may be unsure, but never contradict the examination.
func TestHashesOfExpiringPairs(t *testing.T) {
	const now = 1000
	times := []uint64{999, 1000, 1001, 1060, 1061, 1120, 1121, 1122, 1181, 1182, 5000, 5001, 5061}
	samePair := func(a, b uint64) bool {
		shared := replicastate.SharedExpiries([]uint64{a, b})
		return shared[a] == shared[b] ||
			replicastate.MayHaveExpired(shared[a], now) &&
				replicastate.MayHaveExpired(shared[b], now)
	}
	for _, a1 := range times {
		for _, a2 := range times {
			for _, b1 := range times {
				for _, b2 := range times {
					differences, unsure := compareHashes(
						[]replicaHash{hashOfPairs(now, a1, a2), hashOfPairs(now, b1, b2)}, now)
					same := samePair(a1, b1) && samePair(a2, b2)
					if unsure && a1 == b1 && a2 == b2 || !unsure && same != (differences == nil) {
						t.Fatalf("%d, %d against %d, %d: %q, unsure: %t", a1, a2, b1, b2,
							differences, unsure)
					}
				}
			}
		}
	}
}

func TestHashesOfDifferentRules(t *testing.T) {
	differences, _ := compareHashes([]replicaHash{{1, scan.RegionHash{}},
		{2, scan.RegionHash{SameRows: true}}}, 0)
	const want = "cannot compare the hashes of stores 1 and 2: they were made by different rules"
	if !slices.Equal(differences, []string{want}) {
		t.Errorf("%q", differences)
	}
}

func TestHashRule(t *testing.T) {
	if rule := hashRule(&plan.Plan{ToTS: 9}); rule != nil {
		t.Errorf("an older version has hashed other stores of this plan without %+v", rule)
	}
	for i, c := range []struct {
		plan      plan.Plan
		collected mvcc.TS
	}{
		{plan.Plan{}, mvcc.MaxTS},
		{plan.Plan{SafePoint: 5}, 5},
		{plan.Plan{GCNeverRan: true}, 0},
		{plan.Plan{SafePoint: 5, FailedStores: []uint64{3}}, mvcc.MaxTS},
	} {
		c.plan.SameRows, c.plan.Made = &plan.SameRows{}, "1970-01-01T00:01:40Z"
		if rule := hashRule(&c.plan); rule.Collected != c.collected || rule.Now != 100 {
			t.Errorf("plan %d: %+v", i, rule)
		}
	}
}
