package restart

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

func labelInput() Input {
	zone := func(id uint64) pdstate.Store {
		return pdstate.Store{ID: id, Labels: map[string]string{"zone": "a"}}
	}
	return Input{NoRegions: true, Stores: []KeptStore{{StoreID: 1}},
		Repair: &AfterRepair{FailedStores: []uint64{2}},
		Live: &pdstate.ClusterState{LocationLabels: []string{"zone"},
			Stores: []pdstate.Store{zone(1), zone(2)}}}
}

// Labels take the place of tombstones only if PD will accept every store that stays.
func TestStrictLabels(t *testing.T) {
	if steps := Steps(labelInput()); !Has(steps, KindStrictLabels) || !Has(steps, KindAnyLabels) {
		t.Errorf("%+v", steps)
	}
	for name, change := range map[string]func(*Input){
		"no lost store":    func(in *Input) { in.Repair.FailedStores = nil },
		"PD knows regions": func(in *Input) { in.NoRegions = false },
		"another release":  func(in *Input) { in.Release = "8.1.0" },
		"strict already":   func(in *Input) { in.Live.StrictLabels = true },
		"a label more":     func(in *Input) { in.Live.Stores[0].Labels["disk"] = "ssd" },
		"a label less":     func(in *Input) { in.Live.Stores[0].Labels = nil },
		"another label":    func(in *Input) { in.Live.LocationLabels[0] = "rack" },
		"an unknown store": func(in *Input) { in.Stores[0].StoreID = 9 },
		"TiFlash": func(in *Input) {
			in.Live.Stores = append(in.Live.Stores,
				pdstate.Store{ID: 8, Labels: map[string]string{"engine": "tiflash"}})
		},
	} {
		in := labelInput()
		change(&in)
		if Has(Steps(in), KindStrictLabels) || Has(Steps(in), KindAnyLabels) {
			t.Error(name)
		}
	}
}

// If an attempt has left strictly-match-label on, the next one switches it off, also without the
// file of the first. The operator's own choice stays.
func TestLeftStrict(t *testing.T) {
	in := labelInput()
	in.Live.StrictLabels, in.Live.Stores[1].Labels[LostLabel] = true, "lost"
	if LeftStrict(in.Live) {
		t.Error("the schedulers run, so no attempt is under way")
	}
	for _, l := range scheduleLimits {
		in.Live.Limits = append(in.Live.Limits, pdstate.Limit{Name: l.Name})
	}
	in.LeftStrict = LeftStrict(in.Live)
	steps := Steps(in)
	if Has(steps, KindStrictLabels) || !Has(steps, KindAnyLabels) ||
		!slices.Equal(Compare("", in.Live, in.Live, steps, 0).Settings, []string{strictSetting}) {
		t.Errorf("%+v", steps)
	}
}

// With the marker that raises the ids, TiKV does not serve.
func TestMarkerIsLeft(t *testing.T) {
	in := labelInput()
	in.MaxID.Value = 5
	now := &pdstate.ClusterState{Markers: []string{"snapshot-recovering"}}
	if c := Compare("http://pd", in.Live, now, Steps(in), 0); !slices.Equal(c.Restore,
		[]string{"curl -X DELETE http://pd/pd/api/v1/" + recoveringMarker}) {
		t.Errorf("%+v", c)
	}
}
