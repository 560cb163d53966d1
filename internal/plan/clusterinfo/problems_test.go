package clusterinfo

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A store is given twice, because its directory was copied. The message names both directories, the
// newer one first.
func TestStoreGivenTwice(t *testing.T) {
	old := &report.StoreReport{DataDir: "/backup", NewestCommit: 1, NewestTime: "09:00"}
	now := &report.StoreReport{DataDir: "/data", NewestCommit: 2, NewestTime: "10:00"}
	const want = "/data and /backup are two copies of this store: the first one has writes until " +
		"10:00, the second one until 09:00"
	for _, got := range []string{describeDuplicate(old, now), describeDuplicate(now, old)} {
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestLowestSafePoint(t *testing.T) {
	for what, c := range map[string]struct {
		pd            report.PDReport
		stated, store mvcc.TS
		want          mvcc.TS
		exact         bool
	}{
		"one":               {report.PDReport{SafePoint: 40, LocksResolved: 40}, 0, 0, 40, true},
		"TiDB's is higher":  {report.PDReport{SafePoint: 50, LocksResolved: 40}, 0, 0, 40, false},
		"keyspaces":         {report.PDReport{SafePoint: 50}, 0, 0, 0, false},
		"GC never ran":      {report.PDReport{GCNeverRan: true}, 0, 0, 0, true},
		"PD knows none":     {report.PDReport{SafePointUnsure: true}, 0, 0, 0, false},
		"only stated":       {report.PDReport{SafePointUnsure: true}, 30, 0, 30, true},
		"stated lower":      {report.PDReport{SafePoint: 40, LocksResolved: 40}, 30, 0, 30, false},
		"stated to collect": {report.PDReport{SafePointUnsure: true}, 30, 20, 20, false},
	} {
		f := &Info{options: plan.Options{SafePoint: c.stated}, input: report.Input{
			PD: []*report.PDReport{&c.pd}, Stores: []*report.StoreReport{{SafePoint: c.store}}}}
		if sp, exact := f.LowestSafePoint(); sp != c.want || exact != c.exact {
			t.Errorf("%s: %d, exact %t; want %d, %t", what, sp, exact, c.want, c.exact)
		}
	}
}
