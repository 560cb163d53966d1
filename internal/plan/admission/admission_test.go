package admission

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// newRegion returns a region from a letter up to another one; "" is an open end.
func newRegion(id uint64, start, end string, version uint64, stores ...uint64) *raftstate.Region {
	r := &raftstate.Region{ID: id, StartKey: []byte(start), EndKey: []byte(end),
		Epoch: raftstate.Epoch{ConfVer: 5, Version: version}}
	for _, store := range stores {
		r.Peers = append(r.Peers, raftstate.Peer{ID: 100*id + store, StoreID: store})
	}
	return r
}

// newHealthy returns three stores with one region, as PD knows them.
func newHealthy() Facts {
	f := Facts{PD: &pdstate.ClusterState{LocationLabels: []string{"zone"}, StrictLabels: true},
		Regions: []raftstate.Region{*newRegion(9, "", "", 5, 1, 2, 3)}, KnowsRegions: true,
		AllGiven: true, Current: true}
	for id := uint64(1); id <= 3; id++ {
		address := fmt.Sprint("h", id)
		f.PD.Stores = append(f.PD.Stores, pdstate.Store{ID: id, Address: address, State: "Up"})
		f.Stores = append(f.Stores, Store{Dir: fmt.Sprint("/s", id), ID: id, Address: address,
			Labels:   map[string]string{"zone": "a"},
			Replicas: []*raftstate.Region{newRegion(9, "", "", 5, 1, 2, 3)}})
	}
	return f
}

// shrink returns an event in which the first n stores go on without the others.
func shrink(n int) func(*Facts) {
	return func(f *Facts) {
		for _, s := range f.Stores[:n] {
			r := s.Replicas[0]
			r.Peers, r.Epoch.ConfVer = r.Peers[:n], 9
			f.Regions[0] = *r
		}
	}
}

var events = map[string]func(*Facts){
	"buried2":  func(f *Facts) { f.PD.Stores[1].State = pdstate.StoreTombstone },
	"buried3":  func(f *Facts) { f.PD.Stores[2].State = pdstate.StoreTombstone },
	"offline3": func(f *Facts) { f.PD.Stores[2].State = pdstate.StoreOffline },
	"only12":   shrink(2),
	"only1":    shrink(1),
	"givenUp3": func(f *Facts) { f.Stores[0].Survivors = []uint64{1, 2} },
	"missing3": func(f *Facts) { f.Stores, f.AllGiven = f.Stores[:2], false },
	"cleaned":  func(f *Facts) { f.Regions = nil },
	"repaired": func(f *Facts) { f.AwaitsResume = true },
	"marker":   func(f *Facts) { f.PD.Markers = []string{Marker} },
	"foreign3": func(f *Facts) { f.Stores, f.Foreign = f.Stores[:2], f.Stores[2:] },
	"stranger": func(f *Facts) { f.Foreign[0].Replicas[0].ID++ },
	"1at3":     func(f *Facts) { f.Stores[0].Address = "h3" },
	"3moves":   func(f *Facts) { f.Stores[2].Address = "h4" },
	"noLabel":  func(f *Facts) { f.Stores[0].Labels = nil },
	"pdLabel":  func(f *Facts) { f.PD.Stores[0].Labels = map[string]string{"zone": "a"} },
	"rack":     func(f *Facts) { f.Stores[0].Labels["rack"] = "r" },
	"lenient":  func(f *Facts) { f.PD.StrictLabels = false },
	"split": func(f *Facts) {
		f.Regions = []raftstate.Region{*newRegion(10, "", "m", 6), *newRegion(9, "m", "", 6)}
	},
	"logged": func(f *Facts) {
		f.Stores[2].Ahead = []*raftstate.Region{&f.Regions[0], &f.Regions[1]}
	},
	"newPeer":  func(f *Facts) { f.Regions[0].Epoch.ConfVer++ },
	"served":   func(f *Facts) { f.Served = map[uint64]bool{9: true} },
	"oldPD":    func(f *Facts) { f.Regions[0].Epoch.Version-- },
	"noQuorum": func(f *Facts) { f.Current = false },
}

func TestCheck(t *testing.T) {
	for story, want := range map[string]string{
		"": "",

		"buried3":               "error removed-store, forget [3]",
		"buried2 buried3":       "error removed-store, error removed-store, forget [2 3]",
		"buried3 only12":        "warning removed-store",
		"buried3 givenUp3":      "warning removed-store",
		"buried2 buried3 only1": "warning removed-store, warning removed-store",
		"buried3 repaired":      "",
		"offline3":              "",
		"offline3 only12":       "",
		"offline3 cleaned":      "error removed-store, forget [3]",

		"marker":                   "error pd-recovering, delete",
		"marker foreign3":          "error pd-recovering, start /s3",
		"marker foreign3 stranger": "error pd-recovering, delete",
		"foreign3":                 "",

		"3moves":                          "",
		"1at3 3moves":                     "error address-taken, forget [3]",
		"1at3":                            "error address-taken",
		"1at3 missing3":                   "error address-taken",
		"1at3 missing3 buried3":           "",
		"1at3 missing3 givenUp3 repaired": "",

		"noLabel":         "error store-labels",
		"noLabel pdLabel": "",
		"rack":            "error store-labels",
		"rack lenient":    "",

		"split":          "error stores-behind-pd",
		"newPeer":        "error stores-behind-pd",
		"newPeer served": "",
		"split logged":   "",
		"split noQuorum": "",
		"oldPD":          "",
	} {
		f := newHealthy()
		for name := range strings.FieldsSeq(story) {
			events[name](&f)
		}
		r := Check(f)
		var got []string
		for _, p := range r.Problems {
			got = append(got, p.Severity().String()+" "+p.Name())
		}
		if r.Forget != nil {
			got = append(got, fmt.Sprint("forget ", r.Forget))
		}
		if r.DeleteMarker {
			got = append(got, "delete")
		}
		for _, s := range r.Unmoved {
			got = append(got, "start "+s.Dir)
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%q: got %q, want %q", story, got, want)
		}
	}
}

// All pairs of sets of ranges with two inner borders.
func TestEachOverlap(t *testing.T) {
	ranges := [][2]string{{"", "a"}, {"", "b"}, {"", ""}, {"a", "b"}, {"a", ""}, {"b", ""}}
	choose := func(set int) (some []replica) {
		for i, r := range slices.Backward(ranges) {
			if set>>i&1 == 1 {
				some = append(some, replica{Region: newRegion(1, r[0], r[1], 1)})
			}
		}
		return some
	}
	for sets := range 1 << (2 * len(ranges)) {
		as, bs, calls := choose(sets), choose(sets>>len(ranges)), map[[2]replica]int{}
		eachOverlap(as, bs, func(a, b replica) { calls[[2]replica{a, b}]++ })
		for _, a := range as {
			for _, b := range bs {
				want := replicastate.Btoi(keyrange.Overlaps(a.StartKey, a.EndKey, b.StartKey,
					b.EndKey))
				if got := calls[[2]replica{a, b}]; got != want {
					t.Fatalf("sets %b: %d calls for %v and %v", sets, got, a.Region, b.Region)
				}
			}
		}
	}
}

func TestFindLateStarters(t *testing.T) {
	for ends, want := range map[[3]uint64]string{
		{211, 212, 143}: "/s3", // real TiKV has lost entry 212, which a client had been told about
		{212, 212, 143}: "",
		{211, 212, 210}: "", // as after any power failure
		{212, 212, 212}: "",
	} {
		stores := newHealthy().Stores
		for i, last := range ends {
			stores[i].LastIndexes = map[uint64]uint64{9: last}
		}
		if got := strings.Join(FindLateStarters(stores), " "); got != want {
			t.Errorf("%v: got %q, want %q", ends, got, want)
		}
	}
}
