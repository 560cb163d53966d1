package check

import (
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// check advises tombstone only if newer regions have every key of an orphan.
func TestSuperseded(t *testing.T) {
	type regions = []raftstate.Region
	region := func(id uint64, start, end string, version uint64) raftstate.Region {
		return raftstate.Region{ID: id, StartKey: []byte(start), EndKey: []byte(end),
			Epoch: raftstate.Epoch{Version: version}}
	}
	old := region(9, "c", "m", 5)
	for what, c := range map[string]struct {
		known regions
		want  bool
	}{
		"one":            {regions{region(1, "", "", 6)}, true},
		"two":            {regions{region(1, "a", "f", 6), region(2, "f", "m", 7)}, true},
		"it has moved":   {regions{region(9, "c", "m", 6)}, true},
		"PD knows it":    {regions{old}, false},
		"a gap":          {regions{region(1, "a", "f", 6), region(2, "g", "", 6)}, false},
		"the end is not": {regions{region(1, "a", "f", 6)}, false},
		"made anew":      {regions{region(1, "", "", 1)}, false},
	} {
		if got := isSuperseded(c.known, old, 1); got != c.want {
			t.Errorf("%s: %t", what, got)
		}
	}
}

func TestStalledGC(t *testing.T) {
	day := mvcc.TS(24*time.Hour.Milliseconds()) << 18
	e := &pd.Evidence{SafePointKnown: true, TSOFloor: 10 * day}
	old := &pd.MemberState{BootstrapTime: "1970-01-02T00:00:00Z"}
	young := &pd.MemberState{BootstrapTime: "1970-01-10T12:00:00Z"}
	written := []*CheckResult{{Counts: CheckCounts{Writes: 1}}}
	if len(stalledGCProblems(e, old, written)) != 1 ||
		stalledGCProblems(e, young, written) != nil ||
		stalledGCProblems(e, old, []*CheckResult{{}}) != nil {
		t.Error("GC has never run: only an old cluster with transactions needs a word")
	}
	e.SafePoint.TS = 9*day + day/2
	if StalledGC(e) != nil {
		t.Error("the safe point is recent")
	}
	e.SafePoint.TS = 2 * day
	e.ServiceSafePoints = make([]pd.ServiceSafePoint, 3)
	for i, name := range []string{"gc_worker", "ticdc", "br"} {
		e.ServiceSafePoints[i].ServiceID, e.ServiceSafePoints[i].TS = name, 2*day+mvcc.TS(i/2)*day
	}
	if p := StalledGC(e); p == nil || !slices.Equal(p.Services, []string{"ticdc"}) {
		t.Errorf("%+v", p)
	}
}
