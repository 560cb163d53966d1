package mvcc_test

import (
	"encoding/binary"
	"testing"

	. "github.com/tikv-repair/tikv-repair/mvcc"
)

func TestGarbageOf(t *testing.T) {
	vi := func(n uint64) []byte { return binary.AppendUvarint(nil, n) }
	for deleted, want := range map[uint64]Garbage{
		10:  {Entries: 100, Deleted: 10},
		101: {Entries: 100, Deleted: 100},
	} {
		if got := GarbageOf([][]byte{vi(100), vi(deleted)}); got != want {
			t.Errorf("%d deletions: %+v, want %+v", deleted, got, want)
		}
	}
	if got := GarbageOf(make([][]byte, len(GarbageProps))); got != (Garbage{}) {
		t.Errorf("without properties: %+v", got)
	}
}
