package mvcc_test

import (
	"encoding/binary"
	"testing"

	. "github.com/tikv-repair/tikv-repair/mvcc"
)

func TestGarbageOf(t *testing.T) {
	vi := func(n uint64) []byte { return binary.AppendUvarint(nil, n) }
	be := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
	table := [][]byte{vi(100), vi(10), be(90), be(60), be(500), be(0)}
	for safe, want := range map[TS]Garbage{
		500: {100, 10, 30},
		499: {100, 10, 0}, // the table has a newer version
		0:   {100, 10, 0},
	} {
		if got := GarbageOf(table, safe); got != want {
			t.Errorf("safe point %d: %+v, want %+v", safe, got, want)
		}
	}
	if got := GarbageOf(make([][]byte, len(GarbageProps)), MaxTS); got != (Garbage{}) {
		t.Errorf("without properties: %+v", got)
	}
}
