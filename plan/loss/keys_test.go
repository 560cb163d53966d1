package loss

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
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
		s := plan.Span{Start: shortened(814, length),
			End: append(shortened(950, length), afterVersions...)}
		if got := describeInTable(table, s); got != want {
			t.Errorf("keys of %d bytes: %q, want %q", length, got, want)
		}
	}
}
