package replay

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A peer that had applied entries before they were persisted is legal for TiKV 8.2 and later, which
// wrote it: only older lines object. That is no problem that an operator would have to accept.
func TestOldLinesAreNoProblem(t *testing.T) {
	s := openStore(t, fixtures.Disk(fixtures.Mem(t, "multi3-merging-late")), "/store2")
	defer s.Close()
	found := false
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		rp, ps, err := PlanRegion(s, r, mvcc.MaxTS)
		if err != nil {
			t.Fatal(err)
		}
		found = found || rp.Derived.Unpersisted > 0
		if len(ps) > 0 {
			t.Errorf("region %d: %s", r.ID, problem.What(ps[0]))
		}
	}
	if !found {
		t.Error("the fixture should have a region with applied > last")
	}
}
