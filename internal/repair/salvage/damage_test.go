package salvage

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// No write record misses a value of RawKV. Its region must not count as complete all the same.
func TestLostBlobOfRawKV(t *testing.T) {
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "single-titan")), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Ident.APIVersion = raftstate.APIV2
	key := mvcc.DataKey([]byte("r\x00\x00\x00key"), 7)
	ov := s.DB.NewOverlay()
	if err := ov.Add(scan.CFDefault, ikey.KindBlobIndex, key, []byte{1, 99, 0, 9}); err != nil {
		t.Fatal(err)
	}
	ov.Close()
	h, err := All(s, 1, nil)
	if h == nil {
		t.Fatal("no damage:", err)
	}
	r, _ := s.RegionFinder().Find(key)
	if d := h.Damage(r); len(d) != 1 {
		t.Errorf("the damage of the region is %+v", d)
	}
}
