package scan

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// An ingested table names no column family. Its records show it, also those of raw data.
func TestFamilyOf(t *testing.T) {
	row := mvcc.LockKey([]byte("t\x80\x00\x00\x00\x00\x00\x00\x01_r1"))
	lock := []byte("P\x02k\x05\x00")
	write := []byte("P\x05")
	for _, c := range []struct {
		name       string
		key, value []byte
		want       int
	}{
		{"lock", row, lock, inLock},
		{"write record", mvcc.AppendTS(row, 9), write, inWrite},
		{"value", mvcc.AppendTS(row, 9), []byte("a long value"), inDefault},
		{"raw row of API V1", []byte("zuser:1"), []byte("Alice"), inDefault},
		{"region", raftstate.RegionStateKey(2), []byte("\x08\x00"), inRaft},
		{"empty raw row", []byte("zuser:2"), nil, inDefault},
	} {
		if got := familyOf(c.key, c.value); got != c.want {
			t.Errorf("%s: column family %d, want %d", c.name, got, c.want)
		}
	}
}

// The newer of two apply states has the higher rank.
func TestRankOf(t *testing.T) {
	key := raftstate.ApplyStateKey(7)
	a := raftstate.InitialApplyState()
	first, second := a.WithApplied(20, 0, 0), a.WithApplied(21, 0, 0)
	if x, y := rankOf(key, first), rankOf(key, second); x == 0 || x >= y {
		t.Errorf("ranks %d and %d", x, y)
	}
	if n := rankOf([]byte("zrow"), first); n != 0 {
		t.Errorf("a row has rank %d", n)
	}
}
