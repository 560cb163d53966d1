package recommend

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/admission"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

const testCluster = 7

// world is the input of Decide: three stores with one region, their PD, and how recover would end.
type world struct {
	Facts
	Planner // nil: no test plans the repair of one store
	pds     []*pd.MemberState
	stores  []check.Portable
	// repair is the dry run if stores are lost or damaged.
	repair choice.DryRun
	// outage is the one that a survey finds.
	outage *report.Outage
}

func newPD(dir string, cluster uint64) *pd.MemberState {
	k := &pd.MemberState{Dir: dir, ClusterID: pd.Number{Value: cluster}, Bootstrapped: true,
		AllocID: &pd.Number{Value: 1000},
		Etcd:    pd.Etcd{MemberID: 1, Members: []pd.EtcdMember{{ID: 1, Name: "a"}}}}
	for id := uint64(1); id <= 3; id++ {
		k.Stores = append(k.Stores, pd.Store{ID: id, Address: fmt.Sprint("h", id), State: "Up"})
	}
	return k
}

func newWorld() *world {
	w := &world{pds: []*pd.MemberState{newPD("/pd", testCluster)}}
	w.FlagsSharedWith = func(string) []hint.Arg { return nil }
	w.DescribeRelaxed = func(*pdstate.ClusterState) string { return "" }
	w.repair.Plan = &plan.Plan{Final: true, Stores: []plan.StorePlan{{StoreID: 1, Heal: true}}}
	region := raftstate.Region{ID: 10, Epoch: raftstate.Epoch{ConfVer: 5, Version: 5},
		Peers: []raftstate.Peer{{ID: 11, StoreID: 1}, {ID: 12, StoreID: 2}, {ID: 13, StoreID: 3}}}
	w.pds[0].EtcdRegions = []raftstate.Region{region}
	for _, s := range w.pds[0].Stores {
		w.stores = append(w.stores, check.Portable{Address: s.Address, RegionsRead: true,
			Regions: map[uint64]raftstate.RegionLocalState{region.ID: {Region: region}},
			Result: &check.CheckResult{Dir: fmt.Sprint("/s", s.ID), StoreID: s.ID,
				ClusterID: testCluster, Counts: check.CheckCounts{Regions: 1}}})
	}
	return w
}

func (w *world) Examine(RecoverArgs) repair.Found { return repair.Found{} }

func (w *world) Plan(failedStores []uint64, _ choice.RecoverFlags) choice.DryRun {
	if len(failedStores) > 1 || len(w.stores[0].Problems) > 0 {
		return w.repair
	}
	return choice.DryRun{Plan: &plan.Plan{Final: true}}
}

func (w *world) Survey(RecoverArgs) *plan.Plan {
	c := &report.Consistency{Outage: w.outage}
	if o := w.outage; o != nil {
		c.TS, c.Newest = o.ConsistentTS, o.Newest
	}
	return &plan.Plan{Final: true, Consistency: c, AfterRepair: &restart.AfterRepair{
		Tables: []int64{100}, TableNames: map[int64]string{100: "`d`.`t`"}}}
}

func (w *world) decide(t *testing.T) *Verdict {
	for _, k := range w.pds {
		result, _ := check.OfPD(k.Dir, k, nil)
		w.PD, w.PDDirs = append(w.PD, result), append(w.PDDirs, k.Dir)
	}
	for _, s := range w.stores {
		result := s.Unpack(func(path string) string { return path })
		w.Stores, w.StoreDirs = append(w.Stores, result), append(w.StoreDirs, result.Dir)
	}
	w.StoreDirs = append(w.StoreDirs, w.Failed...)
	w.GivenDirs = slices.Concat(w.PDDirs, w.StoreDirs)
	v, err := Decide(w.Facts, w)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// events change a world.
var events = map[string]func(*world){
	"lost":     func(w *world) { w.stores = w.stores[:len(w.stores)-1] },
	"mistyped": func(w *world) { w.Failed = []string{"/typo"} },
	"empty":    func(w *world) { w.Failed, w.EmptyDirs = []string{"/new"}, []string{"/new"} },
	"damaged": func(w *world) {
		w.stores[0].Problems = problem.Pack([]problem.Problem{&problem.DamagedFile{Store: 1}})
	},
	"newDisks": func(w *world) {
		for i := range w.stores {
			w.stores[i].Regions, w.stores[i].Result.Counts.Regions = nil, 0
			w.stores[i].Result.StoreID += 900
		}
	},
	"sectors": func(w *world) { w.HasBadSectors = true },
	"noPD":    func(w *world) { w.pds = nil },
	"otherPD": func(w *world) { w.pds = append(w.pds, newPD("/other", testCluster+1)) },
	"minority": func(w *world) {
		e := &w.pds[0].Etcd
		e.Members = append(e.Members, pd.EtcdMember{ID: 2, Name: "b"},
			pd.EtcdMember{ID: 3, Name: "c"})
	},
	"marker":  func(w *world) { w.pds[0].Markers = []string{admission.Marker} },
	"foreign": func(w *world) { w.stores[2].Result.ClusterID++ },
	"buried":  func(w *world) { w.pds[0].Stores[1].State = pdstate.StoreTombstone },
	"swapped": func(w *world) { w.stores[0].Address, w.stores[1].Address = "h2", "h1" },
	"newerPD": func(w *world) { w.pds[0].EtcdRegions[0].Epoch.Version++ },
	"lag": func(w *world) {
		for i, last := range []uint64{100, 99, 50} {
			w.stores[i].LastIndexes = map[uint64]uint64{10: last}
		}
	},
	"feeds": func(w *world) {
		w.pds[0].Tasks = []pdstate.ReplicationTask{{Program: pdstate.BR, Name: "nightly"},
			{Program: pdstate.TiCDC, Name: "idle", State: "stopped"},
			{Program: pdstate.TiCDC, Name: "orders"}}
	},
	"repaired": func(w *world) {
		w.LastRepair = undo.State{Phase: undo.Done,
			Pending: undo.Pending{Command: "recover", PDURL: "http://pd",
				StoreDirs: []string{"/s1"}}}
	},
	"unfinished": func(w *world) {
		w.LastRepair = undo.State{Phase: undo.Unfinished,
			Pending: undo.Pending{Undo: hint.Say("`undo %D`", "/s1")}}
	},
	"running": func(w *world) {
		w.Nodes.Live, w.stores[0].Result.Running = &Live{Running: []string{"/s1"}}, true
	},
	"silentPD": func(w *world) { w.Nodes.Live, w.pds = &Live{PDRuns: true}, nil },
	"early":    func(w *world) { w.StoppedEarly, w.Quick = true, true },
	"large":    func(w *world) { w.IsLarge, w.ReadTime = true, 4*time.Hour },
	"badBlock": func(w *world) { w.repair.MetDamage = true },
	"tooLong":  func(w *world) { w.repair.Err = repair.ErrTooLong },
}

func play(t *testing.T, names ...string) *Verdict {
	w := newWorld()
	for _, name := range names {
		events[name](w)
	}
	return w.decide(t)
}

func TestNextStep(t *testing.T) {
	const plain = "recover --failed-stores 2,3 --pd /pd /s1"
	const quick = "recover --failed-stores 2,3 --quick --pd /pd /s1"
	for _, c := range []struct {
		events string
		kind   Kind
		fails  bool
		says   string // a regular expression
	}{
		{"", Start, false, "nothing to repair: start the cluster$"},
		{"feeds", Start, false, `: log backup "nightly", changefeed "orders"\. If you have ` +
			"restored an older backup.*start the cluster$"},
		{"lost", Start, false, "store 3 .*all regions have a quorum"},
		{"lost empty", Start, true, "/new has no data"},
		{"noPD", Start, false, "PD was not checked.*inspect --pd-steps /s1 /s2 /s3"},
		{"otherPD", Start, true, "the PD of these stores is in /pd: never start the one in /other"},
		{"noPD otherPD", RestorePD, true, "ONLY if the PD of these stores is lost.*--pd-steps /s1"},
		{"minority", RestorePD, false, "missing: 2 PD members"},
		{"lag", Start, false, "far behind: /s3;.*start the cluster$"},
		{"lag minority", RestorePD, false, "far behind: /s3;.*missing: 2 PD members"},
		{"lost lost mistyped", "", true, "^$"},
		{"newDisks", ByHand, true, "^if the disk of any store still exists.*restore a backup"},
		{"newDisks lost empty", ByHand, true, "^if the disk of any store.*restore a backup"},
		{"newDisks noPD", ByHand, true, "^if the cluster has other stores.*restore a backup"},
		{"newDisks lost", ByHand, true, "^if the cluster has other stores.*restore a backup"},
		{"newDisks mistyped", "", true, "^$"},
		{"damaged sectors", "", true, "^$"},
		{"damaged", Recover, true, "--look-in.*recover --pd /pd /s1 /s2 /s3$"},
		{"lost lost", Recover, false, "ONLY if.*" + plain + "$"},
		{"lost lost otherPD", Recover, true, plain + "$"},
		{"repaired", Resume, false, "do not start TiKV yet.*resume"},
		{"repaired marker", Resume, false, "resume"},
		{"unfinished damaged", FinishRepair, true, "undo /s1$"},

		{"marker", Prepare, true, "Start only PD.*Delete the marker.*Stop PD.*Check again"},
		{"marker foreign", Prepare, true, "Start TiKV on /s3; Stop these stores"},
		{"marker lost lost", Recover, true, plain + "$"},
		{"buried", Prepare, true, "keep all commits.*forget store 2;"},
		{"swapped", Prepare, true, "forget stores 2, 1;"},
		{"newerPD", Prepare, true, "if newer TiKV disks.*clear its region cache.*full backup"},
		{"silentPD", Prepare, true, "PD does not answer.*Stop PD; Check again"},
		{"silentPD lost", Prepare, true, "store 3.*Stop PD; Check again"},
		{"silentPD lost lost", Recover, false, "recover --failed-stores 2,3"},
		{"silentPD repaired", Resume, false, "resume"},
		{"newerPD lost lost", Recover, false, plain + "$"}, // the survivor may just lag

		{"lost lost early large", Recover, false, " 1 s.*" + quick + "; or without --quick.*4 h$"},
		{"lost lost early large tooLong", Recover, false, quick + "; or without --quick"},
		{"lost lost early large empty", Recover, true, quick + "; or without --quick"},
		{"lost lost early large damaged", Recover, true, plain + "$"},
		{"lost lost early large badBlock", Recover, false, plain + "$"},
		{"lost lost large", Recover, false, "check has read all data.*" + quick + "$"},
		{"damaged large", Recover, true, "recover --pd /pd /s1 /s2 /s3$"},
		{"lost lost running large", Recover, false,
			"a minute or more.*" + quick + "; or without --quick.*4 h$"},
		{"lost lost running", Recover, false,
			"stops the entire cluster; missing[^-]*tikv-repair " + plain + "$"},
	} {
		v := play(t, strings.Fields(c.events)...)
		says := v.Next.Text().String()
		for _, step := range v.Next.Steps {
			says += "; " + step.What
		}
		if v.Next.Kind != c.kind || v.Fails != c.fails || v.Next.Exists() != (c.kind != "") ||
			!regexp.MustCompile(c.says).MatchString(says) {
			t.Errorf("%q: kind %q, fails %t: %s", c.events, v.Next.Kind, v.Fails, says)
		}
	}
}

// No obstacle hides another one, and none lets a whole disk be given up.
func TestNoStartWithAnyObstacles(t *testing.T) {
	obstacles := []string{"marker", "buried", "swapped", "newerPD", "minority", "damaged",
		"silentPD"}
	for set := range 1 << len(obstacles) {
		var chosen []string
		for i, name := range obstacles {
			if set>>i&1 == 1 {
				chosen = append(chosen, name)
			}
		}
		v := play(t, chosen...)
		if (v.Next.Kind == Start) != (set == 0) || !v.Next.Exists() ||
			strings.Contains(v.Next.Text().String(), "--failed-stores") {
			t.Errorf("%v: kind %q: %s", chosen, v.Next.Kind, v.Next.Text())
		}
	}
}
