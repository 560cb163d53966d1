package quorum

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

// A store has lost the write-ahead log with its identity. By the other stores, only one id is left
// for it, so recover gives the identity back, and undo takes it away again.
func TestIdentityLostWithTheLog(t *testing.T) {
	s := damaged(t, "v857-power3", cuts(gone("/store2/db/000004.log")))
	mem := s.copyOf(t)
	res, err := together(t, fixtures.Disk(mem), s, s.options(0))
	if err != nil {
		t.Fatalf("%v\nnext: %s", err, errs.Next(err))
	}
	if !slices.ContainsFunc(
		res.Plan.Stores,
		func(p plan.StorePlan) bool { return p.StoreID == 5 },
	) {
		t.Error("the plan does not know store 5")
	}
	r := s.look(t, mem, res.Plan)
	r.comesUp(t)
	if id := r.stores[5].Ident; id.ClusterID != 7720243361347873084 {
		t.Errorf("the identity is %+v", id)
	}
	r.close(t)
	s.undo(t, mem, res.Plan)
}

// If two stores have lost their identity, nobody knows which one is which: recover names mend, and
// mend takes the ids from the operator.
func TestTwoIdentitiesLost(t *testing.T) {
	s := damaged(t, "v857-power3", cuts(gone("/store1/db/000004.log"),
		gone("/store2/db/000004.log")))
	mem := s.copyOf(t)
	_, err := together(t, fixtures.Disk(mem), s, s.options(0))
	if next := errs.Next(err); !strings.Contains(next, "tikv-repair mend /store") {
		t.Fatalf("%v\nnext: %s", err, next)
	}
	o := mends.Options{Others: plan.OthersIntact}
	if _, err := mends.Run(t.Context(), fixtures.Disk(mem), "/store2", o); err == nil ||
		!strings.Contains(errs.Next(err), "--store-id") {
		t.Fatalf("%v\nnext: %s", err, errs.Next(err))
	}
	o.StoreID, o.ClusterID = 5, 7720243361347873084
	res, err := mends.Run(t.Context(), fixtures.Disk(mem), "/store2", o)
	must(t, err)
	if res.StoreID != 5 {
		t.Errorf("the result names store %d", res.StoreID)
	}
}

// A table with values of open transactions is lost, and the identity with it.
func TestIdentityLostWithATable(t *testing.T) {
	s := damaged(t, "multi3-lagging", cuts(gone("/store0/db/000032.sst")))
	mem := s.copyOf(t)
	_, err := mends.Run(t.Context(), fixtures.Disk(mem), "/store0", mends.Options{})
	if err == nil || !strings.Contains(err.Error(), "lost-identity") {
		t.Errorf("%v\nnext: %s", err, errs.Next(err))
	}
}

// A region that gets its range from PD no longer applies the splits in its log. So the regions that
// have a log and no record must come from PD, too: nothing else would create them.
func TestMendWithPDLeavesNoHole(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "multi3-lost2", fixtures.WithPD())
	var before []scan.Region
	forge(t, mem, "/store0", func(e *regionedit.Edits) {
		before = e.Store.LiveRegions()
		e.Change.Records.Add(ikey.Key{User: raftstate.RegionStateKey(before[2].ID),
			Kind: ikey.KindDelete}, nil)
	})
	must(t, many.Put(fixtures.Disk(mem), "/store0", report.Record{CF: scan.CFRaft,
		Key: raftstate.RegionStateKey(before[3].ID), Value: []byte{0xFF}}))
	_, err := mends.Run(t.Context(), fixtures.Disk(mem), "/store0",
		mends.Options{PD: "/pd", Others: plan.OthersLost})
	must(t, err)
	for _, r := range before {
		got := regionOn(t, mem, "/store0", r.ID)
		if !bytes.Equal(got.EndKey, r.State.Region.EndKey) {
			t.Errorf("region %d ends at %s", r.ID, got.EndKey)
		}
	}
}
