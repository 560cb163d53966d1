package sst

import (
	"encoding/binary"
	"math/bits"
)

const (
	bloomLineBytes = 64
	bloomLineBits  = bloomLineBytes * 8
	bloomTail      = 5 // metadata after the bits

	bloomBitsPerKey = 10 // TiKV's bloom-filter-bits-per-key
	bloomProbes     = 6

	// RocksDB computes the size in 32 bits.
	maxBloomBits = 0xffff0000
)

// bloomFilter returns a filter block in the form that RocksDB's Bloom policy writes below format
// version 5. RocksDB 6.4 to 8.10 read it with any configured filter.
//
//	+--------------------------------------------+-----------+----------------------+
//	| lines of 64 bytes; their number is odd     | probes u8 | lines u32 LE         |
//	+--------------------------------------------+-----------+----------------------+
//
// The hash chooses the line and, stepped by its own rotation, one bit of the line per probe.
// Source: tikv/rocksdb 8.10.tikv util/bloom_impl.h (LegacyLocalityBloomImpl),
// table/block_based/filter_policy.cc (LegacyBloomBitsBuilder); the same in 6.4.tikv
// table/full_filter_bits_builder.h.
func bloomFilter(hashes []uint32) []byte {
	total := min(uint64(len(hashes))*bloomBitsPerKey, maxBloomBits)
	lines := uint32((total+bloomLineBits-1)/bloomLineBits) | 1
	out := make([]byte, int(lines)*bloomLineBytes, int(lines)*bloomLineBytes+bloomTail+trailerSize)
	for _, h := range hashes {
		line := out[int(h%lines)*bloomLineBytes:][:bloomLineBytes]
		delta := bits.RotateLeft32(h, -17)
		for range bloomProbes {
			bit := h % bloomLineBits
			line[bit/8] |= 1 << (bit % 8)
			h += delta
		}
	}
	return binary.LittleEndian.AppendUint32(append(out, bloomProbes), lines)
}

// Filter is the decoded filter of a table, in the form that bloomFilter writes.
type Filter struct {
	lines   []byte // the bits, in lines of bloomLineBytes
	probes  int    // bits that each key sets in its line
	extract func(user []byte) ([]byte, bool)
}

// Filter reads the filter of the table. It returns nil if there is none, or one of another form.
func (r *Reader) Filter() (*Filter, error) {
	h, ok := r.filterHandle()
	if !ok {
		return nil, nil
	}
	b, err := r.metaBlock(h)
	if err != nil {
		return nil, err
	}
	f := parseFilter(b, r.props.PrefixExtractor)
	entireKeys, prefix := filterProps(r.props.PrefixExtractor)
	if entireKeys != r.props.WholeKeyFilter || prefix != r.props.PrefixFilter {
		return nil, nil
	}
	return f, nil
}

// parseFilter decodes a block of bloomFilter. It returns nil for any other block.
func parseFilter(b []byte, extractor string) *Filter {
	n := len(b) - bloomTail
	f := &Filter{extract: filterKeyFunc(extractor)}
	if n < bloomLineBytes || f.extract == nil {
		return nil
	}
	probes, lines := b[n], binary.LittleEndian.Uint32(b[n+1:])
	otherForm := probes == 0 || probes > 127
	if otherForm || uint64(lines)*bloomLineBytes != uint64(n) {
		return nil
	}
	f.lines, f.probes = b[:n], int(probes)
	return f
}

func (f *Filter) mayHold(key []byte) bool {
	h := bloomHash(key)
	line := f.lines[int(h%uint32(len(f.lines)/bloomLineBytes))*bloomLineBytes:][:bloomLineBytes]
	delta := bits.RotateLeft32(h, -17)
	for range f.probes {
		if bit := h % bloomLineBits; line[bit/8]>>(bit%8)&1 == 0 {
			return false
		}
		h += delta
	}
	return true
}

// Denied returns a user key of the batch that RocksDB would not find because of the filter, nil if
// there is none. If neighbours have the same filter entry, it asks only once.
func (f *Filter) Denied(b *Batch) []byte {
	before := -1 // length of the filter entry of the record before, -1 if it has none
	for i := range b.Len() {
		key, ok := f.extract(b.User(i))
		if !ok {
			before = -1
			continue
		}
		// The filter entry is always a prefix of the user key.
		if n := len(key); n != before || !b.Shares(i, n) {
			before = n
			if !f.mayHold(key) {
				return b.User(i)
			}
		}
	}
	return nil
}

// bloomHash is LevelDB's hash, which resembles murmur. It adds the last bytes as signed chars: the
// first compilers did so, and existing files depend on it. Source: tikv/rocksdb 8.10.tikv
// util/hash.cc (Hash), util/hash.h (BloomHash).
func bloomHash(b []byte) uint32 {
	const m = 0xc6a4a793
	h := uint32(0xbc9f1d34) ^ uint32(len(b))*m
	for ; len(b) >= 4; b = b[4:] {
		h += binary.LittleEndian.Uint32(b)
		h *= m
		h ^= h >> 16
	}
	for i := len(b) - 1; i >= 0; i-- {
		h += uint32(int32(int8(b[i]))) << (8 * i)
	}
	if len(b) > 0 {
		h *= m
		h ^= h >> 24
	}
	return h
}
