package compare

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// pairItem returns a raw pair of API V1 as a store sends it. A store has dropped an expired pair.
func pairItem(sum hash, expiry, now uint64) *keyRecords {
	if expiry != 0 && expiry <= now {
		return &keyRecords{}
	}
	data := pairRecord(0, sum, expiry).Append(nil)
	return &keyRecords{data: data, versions: []version{{0, len(data)}}}
}

// Two replicas have each pair of expiries around now.
func TestAlignExpiries(t *testing.T) {
	const now, tolerance = 5, replicastate.ExpiryTolerance
	differ := func(keys ...*keyRecords) bool {
		alignExpiries(keys, now)
		b := &keyVersions{records: keys, numAtIndex: len(keys), safePoint: mvcc.MaxTS}
		return len(slices.Collect(b.disputes())) > 0
	}
	for early := uint64(1); early < 3*tolerance; early++ {
		for late := early; late < 3*tolerance; late++ {
			want := late-early > tolerance && late > now+tolerance
			if differ(pairItem(hash{1}, late, now), pairItem(hash{1}, early, now)) != want {
				t.Fatalf("%d and %d differ: %t", early, late, !want)
			}
		}
		if !differ(pairItem(hash{1}, early, now), pairItem(hash{1}, 0, now)) {
			t.Fatalf("%d is the same as never", early)
		}
		counts := early > now+tolerance
		if differ(pairItem(hash{1}, early, now), pairItem(hash{2}, early, now)) != counts ||
			differ(pairItem(hash{1}, early, now), &keyRecords{}) != counts {
			t.Fatalf("another value, or none, until %d differs: %t", early, !counts)
		}
	}
}
