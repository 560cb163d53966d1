package lossranges

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The borders of a damaged block are keys that RocksDB has cut short.
func TestShortenedBordersNameRows(t *testing.T) {
	const table, sign = 100, 1 << 63
	shortened := func(handle uint64, length int) []byte {
		key := append(binary.BigEndian.AppendUint64([]byte("t"), sign|table), "_r"...)
		return mvcc.EncodeBytes(nil, binary.BigEndian.AppendUint64(key, sign|handle))[:length]
	}
	afterVersions := bytes.Repeat([]byte{0xFF}, 9)
	const wholeID, lastByteCut = 21, 20
	wanted := map[int]string{wholeID: "rows 814..950", lastByteCut: "rows 768..1023"}
	for length, want := range wanted {
		s := keyrange.Span{Start: shortened(814, length),
			End: append(shortened(950, length), afterVersions...)}
		if got := NewCatalog(nil).describeInTable(table, s); got != want {
			t.Errorf("keys of %d bytes: %q, want %q", length, got, want)
		}
	}
}

func TestUnsignedRowIDs(t *testing.T) {
	const table, half = 100, 1 << 63
	c := NewCatalog(map[int64]report.TableName{table: {UnsignedHandle: true}})
	row := func(id uint64) []byte {
		key := append(binary.BigEndian.AppendUint64([]byte("t"), half|table), "_r"...)
		return mvcc.EncodeBytes(nil, binary.BigEndian.AppendUint64(key, half^id))
	}
	all := keyrange.TableSpan(table)
	for want, s := range map[string][2][]byte{
		"rows 5..8":                {row(5), row(9)},
		"row 10000000000000000017": {row(1e19 + 17), row(1e19 + 18)},
		"rows 10000000000000000000..18446744073709551615": {row(1e19), row(0)},
		"rows 0..8 and from 10000000000000000000":         {row(1e19), row(9)},
		"rows 5..9223372036854775807":                     {row(5), all.End},
		"indexes, rows 0..8 and from 9223372036854775808": {all.Start, row(9)},
		"indexes": {all.Start, row(half)},
	} {
		if got := c.describeInTable(table, keyrange.Span{Start: s[0], End: s[1]}); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
