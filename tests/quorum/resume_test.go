package quorum

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// A disk returns after the cluster has gone on without it, and PD has its store as a tombstone. The
// second repair changes only that store. resume must find this repair.
func TestResumeFindsTheRepairOfAReturnedStore(t *testing.T) {
	t.Parallel()
	a := &archive{name: "multi3-lost2", mem: fixtures.Mem(t, "multi3-lost2", fixtures.WithPD())}
	a.read(t, nil)
	fs, first := fixtures.Disk(a.mem), a.survivors("/store0")
	_, err := together(t, fs, first, first.options(0))
	must(t, err)

	member, err := pd.Read(fs, "/pd")
	must(t, err)
	_, e, err := pd.Join([]*pd.MemberState{member})
	must(t, err)
	returned := a.ids["/store2"]
	for i := range e.Stores {
		if e.Stores[i].ID == returned {
			e.Stores[i].State = pdstate.StoreTombstone
		}
	}
	s := a.survivors("/store0", "/store2")
	o := s.plain()
	o.PlanID = "second"
	_, err = repair.Cluster(t.Context(), repairs.Local(fs, s.survive, scan.Options{}),
		repair.ClusterOptions{Command: "recover", Now: now.Add(time.Hour), Threads: 1, Plan: o,
			PD: []*report.PDReport{collect.FromPD(e, "test")}})
	must(t, err)

	for _, dirs := range [][]string{{"/store0", "/store2"}, {"/store2", "/store0"}} {
		in, _, err := stepsDirs(fs, dirs...).Read(t.Context())
		if err != nil || in.PlanID != "second" ||
			!slices.Equal(in.Repair.TombstoneStores, []uint64{returned}) {
			t.Errorf("%s: plan %q, %+v, %v", dirs, in.PlanID, in.Repair, err)
		}
	}

	// If the plan is damaged, the stores are still repaired. They must not start as usual.
	for _, dir := range s.survive {
		file := fs.PathJoin(journal.UndoDir(fs, dir, "second"), "plan.json")
		b, err := fsys.ReadFile(fs, file, fsys.LargeFile)
		must(t, err)
		b = bytes.ReplaceAll(b, []byte("Tombstone"), []byte("Up"))
		must(t, fsys.WriteFileSync(fs, file, b, ""))
	}
	if _, _, err := stepsDirs(fs, s.survive...).Read(t.Context()); !errors.Is(err,
		errs.ErrPlanMismatch) {
		t.Errorf("with a damaged plan: %v", err)
	}
}

// The plan has PD's list of stores, which marks those of TiFlash with a field of its own.
func TestPlanWithTiFlashCanBeRead(t *testing.T) {
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: planID, PD: &pdstate.ClusterState{
		Stores: []pdstate.Store{{ID: 9, Labels: map[string]string{"engine": "tiflash"}}}}}
	p.Seal()
	b, err := p.Encode()
	must(t, err)
	if p, err = plan.DecodePlan(b); err != nil || !p.PD.Stores[0].TiFlash() {
		t.Errorf("%+v, %v", p, err)
	}
}

// stepsDirs returns directories of this machine.
func stepsDirs(fs fsys.FS, dirs ...string) steps.Dirs {
	d := steps.Dirs{FS: fs}
	for _, dir := range dirs {
		l := rpc.NewLocal(dir)
		steps.Attach(l, fs, scan.Options{})
		d.Stores = append(d.Stores, l)
	}
	return d
}
