package restart

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// withLimits returns a PD with stores 1 and 2, and TiFlash. The values are those of scheduleLimits.
func withLimits(values ...int) *pdstate.ClusterState {
	p := &pdstate.ClusterState{Stores: []pdstate.Store{{ID: 1}, {ID: 2},
		{ID: 3, Labels: map[string]string{"engine": "tiflash"}}},
		AddPeer: map[uint64]float64{1: 1, 2: 15, 3: 30}}
	for i, l := range scheduleLimits {
		p.Limits = append(p.Limits, pdstate.Limit{Name: l.Name, Value: values[i]})
	}
	return p
}

var twoStores = []KeptStore{{StoreID: 1}, {StoreID: 2}}

// The last step restores each value, also a 0, and the speed of each store.
func TestOldSettingsReturn(t *testing.T) {
	speeds := []string{`stores/limit {"rate":15,"type":"add-peer"}`,
		`store/1/limit {"rate":1,"type":"add-peer"}`, `store/3/limit {"rate":30,"type":"add-peer"}`}
	for _, c := range []struct {
		pd   *pdstate.ClusterState
		want string
	}{
		{withLimits(64, 4, 9, 0, 4), `"merge-schedule-limit":0,"region-schedule-limit":9}`},
		{withLimits(0, 4, 9, 8, 4), `"region-schedule-limit":9,"replica-schedule-limit":0}`},
		{withLimits(0, 0, 0, 0, 0), `"merge-schedule-limit":8,"region-schedule-limit":2048}`},
		{withLimits(64, 0, 0, 0, 0), `"merge-schedule-limit":0,"region-schedule-limit":0}`},
	} {
		steps := Steps(Input{Live: c.pd, Stores: twoStores})
		var got []string
		for _, r := range steps[len(steps)-1].Requests {
			got = append(got, r.Path+" "+r.Body)
		}
		if len(got) != 4 || !slices.Equal(got[:3], speeds) || !strings.HasSuffix(got[3], c.want) {
			t.Errorf("%v: %q", c.pd.Limits, got)
		}
	}
	r := storeLimitRequests(&pdstate.ClusterState{DefaultAddPeer: 40}, nil)
	if !strings.Contains(r[0].Body, "40") {
		t.Errorf("future stores get %s", r[0].Body)
	}
}

// An attempt that has raised the limit for replicas again shows in the speed of the stores.
func TestHaltedAfterReplicasHaveBegun(t *testing.T) {
	p := withLimits(64, 0, 0, 0, 0)
	if Halted(p) {
		t.Error("the operator's limits count as an attempt")
	}
	p.AddPeer[2] = addPeerFast
	if !Halted(p) {
		t.Error("an attempt counts as the operator's limits")
	}
}

// Compare names each setting that differs, and no other.
func TestCompare(t *testing.T) {
	old := withLimits(64, 4, 9, 0, 4)
	old.Stores[1].State, old.MaxReplicas = pdstate.StoreOffline, 3
	old.Sites = &pdstate.Sites{LabelKey: "site", Primary: "east", DR: "west"}
	steps := Steps(Input{Live: old, Stores: twoStores, Repair: &AfterRepair{Learners: 1}})
	fast := withLimits(64, 0, 0, 0, 4)
	fast.AddPeer[3] = 200
	for _, c := range []struct {
		now           *pdstate.ClusterState
		sent          int
		want, restore string
	}{
		{old, 0, "", ""},
		{old, len(steps), "the state of store 2, max-replicas, replication-mode", "dr-auto-sync"},
		{fast, 0, "leader-schedule-limit, region-schedule-limit, store-limit",
			`{"leader-schedule-limit":4,"region-schedule-limit":9}`},
		{nil, 0, "replica-schedule-limit, leader-schedule-limit, region-schedule-limit, " +
			"merge-schedule-limit, hot-region-schedule-limit, store-limit", "store/3/limit"},
	} {
		got := Compare("http://pd", old, c.now, steps, c.sent)
		if strings.Join(got.Settings, ", ") != c.want ||
			!strings.Contains(strings.Join(got.Restore, "\n"), c.restore) {
			t.Errorf("want %q, got %+v", c.want, got)
		}
	}
}

// max-replicas changes the default rule only if both are equal.
func TestOwnDefaultRule(t *testing.T) {
	for own, want := range map[bool]string{false: "config/replicate", true: "config/rules/batch"} {
		pd := withLimits(64, 4, 9, 8, 4)
		pd.Rules = []pdstate.Rule{{GroupID: "pd", ID: "default", Role: "voter", Count: 5}}
		pd.OwnDefaultRule = own
		pd.Stores = append(pd.Stores, pdstate.Store{ID: 9, State: pdstate.StoreTombstone})
		pd.Given, pd.Voters = 1, 1
		if r := Steps(Input{PD: pd, Live: pd, Stores: twoStores})[0].Requests[0]; r.Path != want {
			t.Errorf("%+v, want %s", r, want)
		}
	}
}

// The steps after a repair name a survivor that PD was removing.
func TestShortNamesScaleIn(t *testing.T) {
	pd := withLimits(64, 4, 9, 8, 4)
	pd.Stores[1].State, pd.Given, pd.Voters = pdstate.StoreOffline, 1, 1
	steps := Short(Input{PD: pd, Stores: twoStores})
	if w := steps[len(steps)-1].Warnings; len(w) != 1 || !strings.Contains(w[0], "of store 2 ") {
		t.Errorf("%q", w)
	}
}
