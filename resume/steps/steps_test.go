package steps

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The steps learn from the directories alone whether a repair has happened.
func TestReadFindsTheRepair(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "multi3-lost2", fixtures.WithPD()))
	in, outline, err := Read(Local{FS: fs}, []string{"/pd", "/store2"})
	if err != nil || in.PD == nil || len(in.Stores) != 1 || in.Repair != nil || outline != nil {
		t.Fatalf("before the repair: %+v, %v, %v", in, outline, err)
	}
	res, err := repair.Cluster(t.Context(), repair.Local(fs, []string{"/store2"}, scan.Options{}),
		repair.ClusterOptions{Command: "recover", Threads: 1, Plan: plan.Options{
			PlanID: "recover-test", FailedStores: []uint64{1, 5},
			Forced: []string{"certain-loss"}}})
	if err != nil {
		t.Fatal(err)
	}
	in, outline, err = Read(Local{FS: fs}, []string{"/store2"})
	if err != nil || in.Repair == nil || outline == nil || in.Stores[0].StoreID != 4 {
		t.Fatalf("after the repair: %+v, %v, %v", in, outline, err)
	}
	if in.MaxTS.Value != res.Plan.Floors.TSO {
		t.Errorf("the steps have the timestamp %s, the plan %s", in.MaxTS.Value,
			res.Plan.Floors.TSO)
	}
}
