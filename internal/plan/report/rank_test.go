package report

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

func ranked(store, region, version uint64, start, end string, r Rank) Rank {
	r.StoreID = store
	r.Region = &raftstate.Region{ID: region, StartKey: raftstate.Key(start),
		EndKey: raftstate.Key(end), Epoch: raftstate.Epoch{Version: version, ConfVer: 3}}
	return r
}

func TestRankCompare(t *testing.T) {
	continued := ranked(2, 7, 5, "", "", Rank{Gaps: true, Term: 7})
	continued.Region.Epoch.ConfVer += raftstate.EpochMargin
	for name, c := range map[string][2]Rank{ // the better one first
		"term before index":     {{Term: 7, Index: 10}, {Term: 6, Index: 99}},
		"index":                 {{Term: 6, Index: 11}, {Term: 6, Index: 10, Applied: 10}},
		"intact before longer":  {{Term: 6}, {Term: 7, Gaps: true}},
		"gaps before abandoned": {{Gaps: true}, {Term: 7, Abandoned: true}},
		"not contradicted":      {{Term: 6}, {Term: 7, Contradicted: true}},
		"not forked":            {{Contradicted: true}, {Forked: true}},
		"data before snapshot":  {{Index: 9}, {Index: 9, Applied: 9, Snapshot: true}},
		"gaps after a repair":   {continued, {Term: 6}},
	} {
		a, b := c[0], ranked(1, 7, 5, "", "", c[1])
		if a.Region == nil {
			a = ranked(2, 7, 5, "", "", a)
		}
		if a.Compare(b) <= 0 || b.Compare(a) >= 0 {
			t.Errorf("%s: %d and %d", name, a.Compare(b), b.Compare(a))
		}
	}
}

func TestRankSpans(t *testing.T) {
	replicas := []Rank{
		ranked(1, 7, 5, "b", "f", Rank{Index: 10}), // lags behind the split at d
		ranked(2, 7, 6, "d", "f", Rank{Index: 20}),
		ranked(3, 7, 6, "d", "f", Rank{Index: 30, Gaps: true}),
		ranked(2, 8, 6, "b", "c", Rank{Index: 5}),
		ranked(3, 9, 4, "g", "", Rank{Index: 8}),
		ranked(1, 9, 4, "g", "", Rank{Index: 8}),
		ranked(4, 2, 1, "h", "i", Rank{Index: 5}), // a recovery has created it
	}
	const want = "-b[] b-c[2 1] c-d[1] d-f[2 1 3] f-g[] g-h[1 3] h-i[4 1 3] i-[1 3] "
	random := rand.New(rand.NewPCG(1, 2))
	for range 50 {
		got := ""
		for _, s := range RankSpans(replicas) {
			stores := []uint64{}
			for _, i := range s.Replicas {
				stores = append(stores, replicas[i].StoreID)
			}
			got += fmt.Sprintf("%s-%s%v ", []byte(s.Start), []byte(s.End), stores)
		}
		if got != want {
			t.Fatalf("got  %s\nwant %s", got, want)
		}
		replicas = slices.Clone(replicas)
		random.Shuffle(len(replicas), func(i, j int) {
			replicas[i], replicas[j] = replicas[j], replicas[i]
		})
	}
}
