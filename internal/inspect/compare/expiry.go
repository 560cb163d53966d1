package compare

import (
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The comparison treats a RawKV pair as a write record, so that one set of rules fits both. The
// expiry of a pair can depend on the clock of its store, so healthy replicas may differ in it a
// little.

// pairRecord returns the write record that stands for a raw pair. Its short value is the hash of
// the pair's value, and then the expiry.
func pairRecord(ts mvcc.TS, sum hash, expiry uint64) mvcc.Write {
	return mvcc.Write{Type: mvcc.WritePut, StartTS: ts, HasShortValue: true,
		ShortValue: binary.BigEndian.AppendUint64(sum[:], expiry)}
}

// pair is the inverse of pairRecord for k.versions[i]. The expiry is 0 if the pair never
// expires, is deleted, or cannot be read.
func (k *keyRecords) pair(i int) (sum hash, expiry uint64) {
	w, err := mvcc.ParseWrite(k.record(i))
	if err != nil || len(w.ShortValue) != len(sum)+8 {
		return hash{}, 0
	}
	return hash(w.ShortValue), binary.BigEndian.Uint64(w.ShortValue[len(sum):])
}

// alignExpiries removes the differences that the stores' clocks make between the replicas of one
// raw key. replicas has the records of that key in each replica, and is changed in place. now and
// the expiries are seconds since 1970.
//
// Expiries within replicastate.ExpiryTolerance of each other all become the earliest of them. A
// pair that some replica may have dropped as expired by now becomes a deletion.
func alignExpiries(replicas []*keyRecords, now uint64) {
	expiries := map[mvcc.TS][]uint64{} // of all replicas, by the version's timestamp
	for _, replica := range replicas {
		for i, v := range replica.versions {
			if _, expiry := replica.pair(i); expiry != 0 {
				expiries[v.ts] = append(expiries[v.ts], expiry)
			}
		}
	}
	if len(expiries) == 0 {
		return
	}
	for _, replica := range replicas {
		// Encode the replica's records anew. data has them one after the other, and each version
		// has the offset at which its record ends.
		var data []byte
		var versions []version
		for i, v := range replica.versions {
			sum, ownExpiry := replica.pair(i)
			// SharedExpiries maps each expiry to the one that stands for all close ones.
			expiry := replicastate.SharedExpiries(expiries[v.ts])[ownExpiry]
			switch {
			case ownExpiry == 0:
				data = append(data, replica.record(i)...)
			case replicastate.MayHaveExpired(expiry, now):
				data = mvcc.Write{Type: mvcc.WriteDelete, StartTS: v.ts}.Append(data)
			default:
				data = pairRecord(v.ts, sum, expiry).Append(data)
			}
			versions = append(versions, version{ts: v.ts, end: len(data)})
		}
		replica.data, replica.versions = data, versions
	}
}
