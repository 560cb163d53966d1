package sst

// The prefix extractors that TiKV configures (tikv/tikv components/engine_rocks/src/util.rs), and
// one of RocksDB that does the same as extractorNoop.
const (
	extractorSuffix    = "FixedSuffixSliceTransform" // user key without its last 8 bytes
	extractorNoop      = "NoopSliceTransform"        // the entire user key
	extractorRocksNoop = "rocksdb.Noop"
)

// commitTSLen is the length of the commit_ts at the end of a key in the write CF.
const commitTSLen = 8

// filterKeyFunc returns a function that gives the filter entry of a user key: the entire key, or
// the prefix that the extractor makes of it. The function returns false for a key without a prefix.
// filterKeyFunc returns nil for an unknown extractor. Such a table gets no filter: that is slower,
// but never wrong.
//
// The filter must match the extractor in the properties of the table. If RocksDB is opened with the
// same extractor, it asks the filter for prefixes and ignores the property prefix_filtering. A
// filter of entire keys would then hide every row. Source: tikv/rocksdb 8.10.tikv
// table/block_based/block_based_table_reader.cc (PrefixRangeMayMatch, FullFilterKeyMayMatch);
// 6.29.tikv and 6.4.tikv do the same.
func filterKeyFunc(extractor string) func(user []byte) ([]byte, bool) {
	switch extractor {
	case "", "nullptr", extractorNoop, extractorRocksNoop:
		return func(user []byte) ([]byte, bool) { return user, true }
	case extractorSuffix:
		return func(user []byte) ([]byte, bool) {
			n := len(user) - commitTSLen
			return user[:max(n, 0)], n >= 0
		}
	}
	return nil
}

// filterProps returns the two properties that describe the filter: whether it holds entire keys,
// and whether it holds prefixes.
func filterProps(extractor string) (entireKeys, prefixes bool) {
	switch extractor {
	case extractorSuffix:
		return false, true
	case extractorNoop, extractorRocksNoop: // the prefix is the entire key
		return true, true
	}
	return true, false
}

// FilterBytesPerKey is the memory for each key while the filter of a table is built.
const FilterBytesPerKey = 4

// filterBuilder collects the hashes of a table's keys.
type filterBuilder struct {
	extract func(user []byte) ([]byte, bool) // nil: no filter
	hashes  []uint32                         // one for each filter entry
	last    []byte                           // the last entry, so that add can skip its repetitions
}

// add takes user keys in ascending order.
func (b *filterBuilder) add(user []byte) {
	if b.extract == nil {
		return
	}
	key, ok := b.extract(user)
	if !ok {
		return
	}
	if len(b.hashes) > 0 && string(b.last) == string(key) {
		return
	}
	b.hashes, b.last = append(b.hashes, bloomHash(key)), append(b.last[:0], key...)
}

// finish returns the filter block. It is nil if nothing was added, because an empty filter would
// hide every key.
func (b *filterBuilder) finish() []byte {
	if len(b.hashes) == 0 {
		return nil
	}
	return bloomFilter(b.hashes)
}

// filterPolicy is the name of every built-in filter in the metaindex.
const filterPolicy = "rocksdb.BuiltinBloomFilter"
