package steps

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The steps learn from the directories alone whether a repair has happened.
func TestReadFindsTheRepair(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "multi3-lost2", fixtures.WithPD()))
	in, outline, err := stepsDirs(fs, "/pd", "/store2").Read(t.Context())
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
	in, outline, err = stepsDirs(fs, "/store2").Read(t.Context())
	if err != nil || in.Repair == nil || outline == nil || in.Stores[0].StoreID != 4 {
		t.Fatalf("after the repair: %+v, %v, %v", in, outline, err)
	}
	if in.MaxTS.Value != res.Plan.Floors.TSO {
		t.Errorf("the steps have the timestamp %s, the plan %s", in.MaxTS.Value,
			res.Plan.Floors.TSO)
	}
}

// stepsDirs returns directories of this machine.
func stepsDirs(fs base.FS, dirs ...string) Dirs {
	d := Dirs{FS: fs}
	for _, dir := range dirs {
		l := ask.NewLocal(dir)
		Attach(l, fs, scan.Options{})
		d.Stores = append(d.Stores, l)
	}
	return d
}
