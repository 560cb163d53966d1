package replicastate

import (
	"maps"
	"slices"
)

// ExpiryTolerance is by how many seconds the expiry of a raw pair may differ between healthy
// replicas. In an import, each store adds the TTL to its own clock.
//
// Source: tikv/tikv components/sst_importer/src/sst_writer.rs (RawSstWriter).
const ExpiryTolerance = 60

// SharedExpiries maps each of the expiries that the replicas have for one raw pair to the expiry
// that counts in a comparison. Expiries within ExpiryTolerance of each other get the same one: the
// earliest of their group. All are in seconds since 1970. 0 means never, and joins no group.
func SharedExpiries(expiries []uint64) map[uint64]uint64 {
	shared := map[uint64]uint64{}
	for _, expiry := range expiries {
		shared[expiry] = expiry
	}
	var previous uint64
	for _, expiry := range slices.Sorted(maps.Keys(shared)) {
		if previous != 0 && expiry-previous <= ExpiryTolerance {
			shared[expiry] = shared[previous]
		}
		previous = expiry
	}
	return shared
}

// MayHaveExpired tells whether some replica may have deleted a raw pair by now, if this replica has
// it with an expiry. Such a pair does not count in a comparison.
func MayHaveExpired(expiry, now uint64) bool {
	return expiry != 0 && expiry <= now+ExpiryTolerance
}
