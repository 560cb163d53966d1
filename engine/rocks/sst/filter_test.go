package sst

import (
	"encoding/binary"
	"fmt"
	"testing"
)

// goldenKeys are of every length from 8 to 300 bytes, ascending.
func goldenKeys(n int) [][]byte {
	out := make([][]byte, n)
	for i := range out {
		out[i] = binary.BigEndian.AppendUint64(nil, uint64(i))
		for j := range i % 293 {
			out[i] = append(out[i], byte(i*31+j*7))
		}
	}
	return out
}

func builderFor(keys [][]byte) *filterBuilder {
	b := &filterBuilder{extract: filterKeyFunc("")}
	for _, k := range keys {
		b.add(k)
	}
	return b
}

// The digests are those of the blocks that RocksDB 7.8.3 makes of the same keys.
func TestFilterGolden(t *testing.T) {
	for n, want := range map[int]uint32{1: 0xaacef763, 5000: 0xfae8d5dd} {
		if got := checksum(ChecksumXXH64, builderFor(goldenKeys(n)).finish()); got != want {
			t.Errorf("%d keys: digest %#08x, not %#08x", n, got, want)
		}
	}
}

// denies asks the filter for a user key as RocksDB does.
func denies(f *Filter, user []byte) bool {
	key, ok := f.extract(user)
	return ok && !f.mayHold(key)
}

// A key that a filter denies is lost for the reader. Every number of keys passes the borders of the
// lines.
func TestNoFalseNegatives(t *testing.T) {
	keys := goldenKeys(20_000)
	for n := 1; n <= len(keys); n += 1 + n/3 {
		f := parseFilter(builderFor(keys[:n]).finish(), "")
		for _, k := range keys[:n] {
			if denies(f, k) {
				t.Fatalf("of %d keys, %X is denied", n, k)
			}
		}
		wrong := 0
		for _, k := range keys[n:] {
			if !denies(f, k) {
				wrong++
			}
		}
		if rest := len(keys) - n; n > 1000 && rest > 5000 && wrong > rest/50 {
			t.Errorf("%d of %d absent keys pass", wrong, rest)
		}
	}
}

// RocksDB asks a filter for prefixes wherever the extractor that it is opened with has the name
// among the table's properties: the property prefix_filtering does not keep it from that. A filter
// without those prefixes would hide every row.
func TestFilterHoldsWhatTheExtractorMakes(t *testing.T) {
	records := []record{put("a", 1, ""), put("b2345678901", 1, ""), put("c2345678901234567", 1, "")}
	for _, c := range []struct {
		extractor     string
		held          []string
		whole, prefix bool
	}{
		{"", []string{"a", "b2345678901", "c2345678901234567"}, true, false},
		{"nullptr", []string{"a", "b2345678901", "c2345678901234567"}, true, false},
		{"NoopSliceTransform", []string{"a", "b2345678901", "c2345678901234567"}, true, true},
		{"rocksdb.Noop", []string{"a", "b2345678901", "c2345678901234567"}, true, true},
		{"FixedSuffixSliceTransform", []string{"b23", "c23456789"}, false, true},
		{"rocksdb.FixedPrefix.3", nil, true, false},
		{"MySliceTransform", nil, true, false},
	} {
		o := WriterOptions{Filter: true, PrefixExtractor: c.extractor}
		for _, how := range []string{"new", "like the one before"} {
			b, _ := write(t, o, records, nil)
			r, err := openBytes(t, b, ReaderOptions{})
			if err != nil {
				t.Fatal(err)
			}
			f, err := r.Filter()
			_, has := r.filterHandle()
			if err != nil || (f != nil) != (c.held != nil) || has != (f != nil) {
				t.Fatalf("extractor %q, %s: a filter: %v, %v", c.extractor, how, f != nil, err)
			}
			if p := r.Props(); p.WholeKeyFilter != c.whole || p.PrefixFilter != c.prefix {
				t.Errorf("extractor %q, %s: whole keys %v, prefixes %v", c.extractor, how,
					p.WholeKeyFilter, p.PrefixFilter)
			}
			for _, k := range c.held {
				if !f.mayHold([]byte(k)) {
					t.Errorf("extractor %q, %s: %q is denied", c.extractor, how, k)
				}
			}
			o = OptionsLike(r)
		}
	}
}

// FuzzFilter asks any bytes for any key: no panic, and what is not a filter is none.
func FuzzFilter(f *testing.F) {
	for _, n := range []int{1, 700} {
		f.Add(builderFor(goldenKeys(n)).finish(), goldenKeys(n)[n-1])
	}
	f.Add(append(make([]byte, 64), 6, 64, 0, 0, 0), []byte("k"))
	f.Fuzz(func(_ *testing.T, b, key []byte) {
		if p := parseFilter(b, "FixedSuffixSliceTransform"); p != nil {
			denies(p, key)
		}
	})
}

// BenchmarkFilter is the cost of a table's filter: hashing while the keys come, and the block at
// the end.
func BenchmarkFilter(b *testing.B) {
	const n = 200_000
	keys := make([][]byte, n)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "zt\x80\x00\x00\x00\x00\x00\x00\x41_r\x80%012d12345678", i)
	}
	b.ReportAllocs()
	for range b.N {
		builderFor(keys).finish()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/key")
}
