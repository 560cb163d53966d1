package compare

import (
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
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

// pair is the inverse of pairRecord for a version of a raw key. The expiry is 0 if the pair never
// expires, is deleted, or cannot be read.
func (k *keyRecords) pair(i int) (sum hash, expiry uint64) {
	w, err := mvcc.ParseWrite(k.record(i))
	if err != nil || len(w.ShortValue) != len(sum)+8 {
		return hash{}, 0
	}
	return hash(w.ShortValue), binary.BigEndian.Uint64(w.ShortValue[len(sum):])
}

// alignExpiries removes the differences that the stores' clocks make between the replicas of one
// raw key. Expiries that are close become equal. A pair that another replica may have dropped by
// now becomes a deletion.
func alignExpiries(keys []*keyRecords, now uint64) {
	expiries := map[mvcc.TS][]uint64{} // by version
	for _, k := range keys {
		for i, v := range k.versions {
			if _, expiry := k.pair(i); expiry != 0 {
				expiries[v.ts] = append(expiries[v.ts], expiry)
			}
		}
	}
	if len(expiries) == 0 {
		return
	}
	for _, k := range keys {
		var data []byte
		var versions []version
		for i, v := range k.versions {
			sum, own := k.pair(i)
			// SharedExpiries maps each expiry to the one that stands for all close ones.
			expiry := plan.SharedExpiries(expiries[v.ts])[own]
			switch {
			case own == 0:
				data = append(data, k.record(i)...)
			case plan.MayHaveExpired(expiry, now):
				data = mvcc.Write{Type: mvcc.WriteDelete, StartTS: v.ts}.Append(data)
			default:
				data = pairRecord(v.ts, sum, expiry).Append(data)
			}
			versions = append(versions, version{v.ts, len(data)})
		}
		k.data, k.versions = data, versions
	}
}
