package plan

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// What a plan leaves to PD is read from the plan itself: one voter with learners, destroyed peers
// that are still in a list, stores that PD has given up.
func TestAfterRepair(t *testing.T) {
	peer := func(id, store uint64, role raftstate.PeerRole) raftstate.Peer {
		return raftstate.Peer{ID: id, StoreID: store, Role: role}
	}
	learners := raftstate.Region{ID: 4, Peers: []raftstate.Peer{peer(5, 1, raftstate.Voter),
		peer(6, 2, raftstate.Learner)}}
	flash := raftstate.Region{ID: 7, Peers: []raftstate.Peer{peer(8, 1, raftstate.Voter),
		peer(9, 30, raftstate.Learner)}}
	healthy := raftstate.Region{ID: 10, Peers: []raftstate.Peer{peer(11, 1, raftstate.Voter),
		peer(12, 2, raftstate.Voter), peer(13, 3, raftstate.Voter)}}
	gone := Action{Kind: ActionTombstone, RegionID: 4}
	p := &Plan{FailedStores: []uint64{20}, Regions: []RegionPlan{{ID: 4, New: learners},
		{ID: 7, New: flash}, {ID: 10, New: healthy}},
		Stores: []StorePlan{{StoreID: 1}, {StoreID: 2,
			Actions: []Action{{Kind: ActionTombstone, RegionID: 10}}},
			{StoreID: 3, Actions: []Action{gone}}}}
	pds := []*report.PDReport{{Stores: []pdstate.Store{{ID: 2, State: pdstate.StoreTombstone},
		{ID: 3, State: "Up"},
		{ID: 40, State: pdstate.StoreTombstone}}}}
	got := AfterRepair(p, report.Input{PD: pds})
	want := restart.AfterRepair{Learners: 1,
		RemovePeers:  []restart.DestroyedPeer{{Region: 10, Store: 2}},
		FailedStores: []uint64{20}, TombstoneStores: []uint64{2}, Replicas: 3}
	if !reflect.DeepEqual(*got, want) {
		t.Errorf("%+v\nwant %+v", *got, want)
	}
}

// A failed store that PD does not know is a mistake; a report of an older version cannot tell.
func TestUnknownStores(t *testing.T) {
	pds := []*report.PDReport{{Left: &pdstate.ClusterState{Stores: []pdstate.Store{{ID: 2},
		{ID: 40, State: pdstate.StoreTombstone}}}}}
	if u := UnknownStores([]uint64{2, 88, 40}, pds); !slices.Equal(u, []uint64{88}) {
		t.Errorf("unknown stores %v", u)
	}
	if u := UnknownStores([]uint64{88}, []*report.PDReport{{}}); u != nil {
		t.Errorf("without PD's stores: %v", u)
	}
}

// Stores by id, by address, and by a host that has one store.
func TestFindStores(t *testing.T) {
	store := func(id uint64, state, address string) pdstate.Store {
		return pdstate.Store{ID: id, State: state, Address: address}
	}
	one := &report.PDReport{Stores: []pdstate.Store{store(1, "Up", "10.0.1.5:20160"),
		store(2, "Up", "10.0.1.6:20160"), store(3, "Up", "10.0.1.6:20161"),
		store(4, pdstate.StoreTombstone, "10.0.1.5:20160"),
		store(5, pdstate.StoreTombstone, "10.0.1.7:20160"), store(6, "Up", "[fd00::1]:20160"),
		store(7, "Up", "db-tikv-0.db-tikv-peer.tidb.svc:20160")}}
	for names, want := range map[string]string{
		"":                                "[]",
		"9,2,9":                           "[2 9]",
		"10.0.1.5:20160":                  "[1]",
		"10.0.1.5,3":                      "[1 3]",
		"fd00::1,[fd00::1]:20160":         "[6]",
		"10.0.1.6:20161":                  "[3]",
		"db-tikv-0.db-tikv-peer.tidb.svc": "[7]",
		"10.0.1.6": "10.0.1.6 has the stores 2, 3: pass the ids, or " +
			"address and port",
		"10.0.1.7":       "PD has removed the store with the address 10.0.1.7 before",
		"10.0.1.8:20160": `PD knows no store with the address "10.0.1.8:20160"`,
	} {
		list := strings.FieldsFunc(names, func(r rune) bool { return r == ',' })
		ids, err := FindStores(list, []*report.PDReport{one, one})
		if got := fmt.Sprint(ids); err != nil && !strings.Contains(err.Error(), want) ||
			err == nil && got != want {
			t.Errorf("%s: %s, %v; want %s", names, got, err, want)
		}
	}
	if _, err := FindStores([]string{"host"}, nil); err == nil {
		t.Error("an address is found without PD")
	}
}

// Three machines report one member of PD each: together they are what one reading of all
// directories says.
func TestJoinPDSummaries(t *testing.T) {
	member := func(name string, index, alloc uint64, others ...string) *report.PDReport {
		return &report.PDReport{Left: &pdstate.ClusterState{Newest: pdstate.Member{Name: name},
			Given:  1,
			Voters: 3,
			Others: others, Lost: others, Index: index,
			AllocID: pdstate.IDFound{Value: alloc}, Dirs: []string{"/" + name}}}
	}
	one := member("a", 10, 3000, "b", "c")
	if got := (restart.Input{PD: JoinPDSummaries([]*report.PDReport{
		one})}).Route(); got != restart.PDRouteForce {
		t.Errorf("one of three: %s", got)
	}
	got := JoinPDSummaries([]*report.PDReport{one, member("b", 12, 2000, "a", "c"), {}})
	if got.Newest.Name != "b" || got.Given != 2 || !slices.Equal(got.Lost, []string{"c"}) ||
		got.AllocID.Value != 3000 || !slices.Equal(got.Dirs, []string{"/a", "/b"}) ||
		(restart.Input{PD: got}).Route() != restart.PDRouteStart {
		t.Errorf("%+v", got)
	}
	if JoinPDSummaries([]*report.PDReport{{}}) != nil {
		t.Error("a report of an older version says nothing")
	}
}

// Each region counts once: also a healthy one that loses replicas, and those that only go back in
// time.
func TestRestartCountsRegions(t *testing.T) {
	healthy := RegionPlan{ID: 4, Decision: DecisionHealthy, New: raftstate.Region{ID: 4}}
	regions := []RegionPlan{healthy, healthy, {ID: 5, Decision: DecisionSuperseded},
		{ID: 6, Decision: DecisionRewrite, New: raftstate.Region{ID: 6}},
		{ID: 7, Decision: DecisionCreate, New: raftstate.Region{ID: 7}}}
	for _, s := range []Totals{{Healthy: 10, Rewritten: 1, Created: 1},
		{Rewound: 10, Rewritten: 1, Created: 1}} {
		if n := RestartOf(&Plan{Regions: regions, Summary: s}).Regions; n != 12 {
			t.Errorf("%+v: %d regions, want 12", s, n)
		}
	}
}
