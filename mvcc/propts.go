package mvcc

import "encoding/binary"

// PropTS returns the lowest and the highest commit_ts in an SST of the write column family. TiKV's
// property collector has stored both when it wrote the SST. A search for versions newer than T can
// thus skip an SST with max ≤ T.
//
// The collector can miss records. If trust is false, the caller must scan the SST. If it is true,
// the bounds cover the keys of all records, point tombstones included. They never cover a gc_fence,
// which is inside a value.
//
// props are the user properties of the SST, and rangeDels counts its range tombstones. trust needs
// all of these:
//   - min and max exist, have 8 bytes each, and min ≤ max. If the collector saw no key, max is 0.
//   - num_errors exists and is 0. It counts keys whose timestamp the collector could not read.
//   - The SST has no range tombstone, which carries no timestamp.
//   - The SST has no Titan blob index. TiKV before 6.5.8 / 7.1.3 / 7.5.1 skipped these records.
//   - No point tombstone was skipped, as TiKV before 3.1 did. That is certain if num_deletes (since
//     5.0) exists, or if rocksdb.deleted.keys is 0.
//
// Source: tikv components/engine_rocks/src/properties.rs, options.rs (TsFilter), master; compared
// by release.
func PropTS(props map[string]string, rangeDels uint64) (min, max TS, trust bool) {
	var values [len(PropTSNames)][]byte
	for i, n := range PropTSNames {
		if v, ok := props[n]; ok {
			values[i] = []byte(v)
		}
	}
	return PropTSValues(values[:], rangeDels)
}

// PropTSNames are the properties that PropTS looks at.
var PropTSNames = [...]string{PropMinTS, PropMaxTS, PropNumErrors, PropBlobSize, PropNumDeletes,
	propDeletedKeys}

const propDeletedKeys = "rocksdb.deleted.keys"

// PropTSValues is PropTS without a map. values[i] is the property PropTSNames[i]; nil if the SST
// lacks it.
func PropTSValues(values [][]byte, rangeDels uint64) (min, max TS, trust bool) {
	// The positions in PropTSNames.
	const (
		minTSAt = iota
		maxTSAt
		errorsAt
		blobSizeAt
		deletesAt
		deletedKeysAt
	)
	lo, okLo := u64FromProp(values[minTSAt])
	hi, okHi := u64FromProp(values[maxTSAt])
	if !okLo || !okHi {
		return 0, MaxTS, false
	}
	errs, okErrs := u64FromProp(values[errorsAt])
	noErrors := okErrs && errs == 0
	trust = lo <= hi && noErrors && rangeDels == 0 && !hasBlobs(values[blobSizeAt]) &&
		hasCountedTombstones(values[deletesAt], values[deletedKeysAt])
	return TS(lo), TS(hi), trust
}

func u64FromProp(v []byte) (uint64, bool) {
	if len(v) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(v), true
}

// hasBlobs reports whether Titan's collector counted a blob, or wrote something that does not
// decode.
func hasBlobs(size []byte) bool {
	if size == nil {
		return false
	}
	n, used := binary.Uvarint(size)
	return used <= 0 || n != 0
}

// hasCountedTombstones tells whether the timestamp bounds cover all tombstones of an SST. That
// holds if it has tikv.num_deletes, or if rocksdb.deleted.keys is 0.
func hasCountedTombstones(tikvNumDeletes, rocksDeletedKeys []byte) bool {
	if _, ok := u64FromProp(tikvNumDeletes); ok {
		return true
	}
	n, used := binary.Uvarint(rocksDeletedKeys)
	return used > 0 && n == 0
}
