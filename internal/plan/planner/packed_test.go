package planner

import (
	"fmt"
	"reflect"
	"runtime"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/audit"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// makeBothWays is Make. It panics if the plan is another one without packed regions.
func makeBothWays(in report.Input, opt plan.Options) (*plan.Plan, []problem.Problem) {
	p, problems := Make(in, opt)
	if in.Packed.Len() > 0 {
		q, _ := Make(in.UnpackAll(), opt)
		if (p == nil) != (q == nil) || p != nil && p.Hash != q.Hash {
			panic("packed regions change the plan")
		}
	}
	return p, problems
}

// Each case has evidence or an option that concerns a region which is settled without it.
func TestPackedRegionsChangeNoPlan(t *testing.T) {
	f := fleet{regions: 700, stores: 30, busy: true, consistent: true}
	var idle, written int // regions with all their replicas
	for i := 300; idle == 0 || written == 0; i++ {
		_, q := f.members(i)
		if max(q[0].StoreID, q[1].StoreID, q[2].StoreID) > f.up() || i%2 == 1 {
			continue
		} else if i%70 < 7 {
			written = i
		} else {
			idle = i
		}
	}
	id, peers := f.members(idle)
	at := report.RegionStore{Region: id, Store: peers[0].StoreID}
	one := []report.RegionStore{at}
	for name, change := range map[string]func(*report.Input, *plan.Options){
		"nothing":    func(*report.Input, *plan.Options) {},
		"consistent": func(_ *report.Input, o *plan.Options) { o.Consistent = true },
		"rewind":     func(_ *report.Input, o *plan.Options) { o.ToTS = before(400) },
		"tombstone":  func(_ *report.Input, o *plan.Options) { o.Tombstones = one },
		"recreate":   func(_ *report.Input, o *plan.Options) { o.Recreate = []uint64{id} },
		"unreadable": func(_ *report.Input, o *plan.Options) { o.Unreadable = one },
		"no report": func(_ *report.Input,
			o *plan.Options) {
			o.FailedStores = o.FailedStores[1:]
		},
		"winner": func(_ *report.Input, o *plan.Options) {
			o.Winners = map[uint64]uint64{id: at.Store}
		},
		"odd replica": func(_ *report.Input, o *plan.Options) {
			o.Examination.Differences = []plan.Difference{{Odd: []uint64{at.Store},
				Replicas: problem.Replicas{Region: id, Stores: []uint64{peers[1].StoreID}}}}
		},
		"returned store": func(in *report.Input, _ *plan.Options) {
			in.Stores[0].FailedBefore = []uint64{5}
		},
		"damaged logs": func(in *report.Input, _ *plan.Options) {
			for _, s := range in.Stores[:12] {
				s.Problems = problem.Describe([]problem.Problem{new(problem.RaftLogDamage)})
				s.Damaged = true
			}
		},
		"deleted in PD": func(in *report.Input, _ *plan.Options) {
			in.PD = []*report.PDReport{{ClusterID: 1, Regions: []raftstate.Region{{ID: 2500}}}}
		},
		"lock": func(in *report.Input, _ *plan.Options) {
			in.Locks = []*report.LockReport{{StoreID: at.Store, RegionID: id, Key: f.row(idle),
				Type: "P", Primary: f.row(written), StartTS: before(5000)}}
		},
		"partially committed transaction": func(in *report.Input, _ *plan.Options) {
			in.Logged = append(in.Logged, &report.LoggedTxn{StoreID: 1, StartTS: fleetEnd + 1,
				CommitTS: fleetEnd + 2, Keys: []raftstate.Key{f.row(written)}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			in, opt := f.input(), f.options()
			opt.Consistent = false
			change(&in, &opt)
			if in.Packed.Len() < f.regions/2 {
				t.Fatalf("only %d regions are packed", in.Packed.Len())
			}
			for _, s := range in.Stores {
				s.ToTS, s.Consistent = opt.ToTS, opt.Consistent
			}
			if p, problems := makeBothWays(in, opt); p == nil {
				t.Fatal(problem.What(problems[0]))
			}
		})
	}
}

// A plan that harms a packed region has the same violations as without packed regions.
func TestAuditSeesPackedRegions(t *testing.T) {
	f := fleet{regions: 60, stores: 33, whole: true}
	in := f.input()
	id, peers := f.members(20)
	for name, a := range map[string]plan.Action{
		"deleted": {Kind: plan.ActionTombstone, RegionID: id},
		"overlapped": {Kind: plan.ActionCreate, RegionID: 7, New: plan.NewState{
			Region: raftstate.Region{ID: 7, StartKey: f.key(20), EndKey: f.key(21), Peers: peers}}},
	} {
		p := new(plan.Plan)
		for _, q := range peers {
			p.Stores = append(p.Stores,
				plan.StorePlan{StoreID: q.StoreID, Actions: []plan.Action{a}})
		}
		got, want := audit.Check(in, p), audit.Check(in.UnpackAll(), p)
		if len(got) == 0 || !reflect.DeepEqual(got, want) || !in.Packed.Has(id) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

// The costs are the differences between two clusters that have lost nothing.
func TestHealthyRegionCostsLittle(t *testing.T) {
	const regions = 2000
	cost := func(f fleet) (kept, allocated, allocations int64) {
		var lines [][]byte
		f.reports(func(_ uint64, all []any) {
			for _, l := range all {
				b, _ := report.MarshalLine(l)
				lines = append(lines, b)
			}
		})
		var start, read, end runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&start)
		var in report.Input
		for _, l := range lines {
			if err := in.Add(l); err != nil {
				t.Fatal(err)
			}
		}
		if err := in.Close(); err != nil {
			t.Fatal(err)
		}
		runtime.GC()
		runtime.ReadMemStats(&read)
		if p, _ := Make(in, f.options()); p.Summary.Healthy != f.regions {
			t.Fatalf("%+v", p.Summary)
		}
		runtime.ReadMemStats(&end)
		runtime.KeepAlive(lines)
		return int64(read.HeapAlloc - start.HeapAlloc), int64(end.TotalAlloc - start.TotalAlloc),
			int64(end.Mallocs - start.Mallocs)
	}
	k0, b0, n0 := cost(fleet{regions: regions, stores: 33, whole: true})
	k1, b1, n1 := cost(fleet{regions: 2 * regions, stores: 33, whole: true})
	got := fmt.Sprintf("a region keeps %d bytes, and allocates %d bytes in %.2f allocations",
		(k1-k0)/regions, (b1-b0)/regions, float64(n1-n0)/regions)
	t.Log(got)
	if k1-k0 > 280*regions || b1-b0 > 600*regions || n1-n0 > regions/10 {
		t.Error("that is too much")
	}
}
