package report

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A time is in a period exactly if a job is open, and the times around a period are free.
func TestJobPeriods(t *testing.T) {
	var all []Period
	for begin := mvcc.TS(1); begin < 6; begin++ {
		all = append(all, Period{Begin: begin})
		for end := begin + 1; end < 7; end++ {
			all = append(all, Period{begin, end})
		}
	}
	for _, a := range all {
		for _, b := range all {
			for _, c := range all {
				periods := JobPeriods([]Job{{Period: a}, {Period: b}, {Period: c}})
				open := func(ts mvcc.TS) bool { return a.Has(ts) || b.Has(ts) || c.Has(ts) }
				for ts := range mvcc.TS(8) {
					if open(ts) != slices.ContainsFunc(periods,
						func(p JobPeriod) bool { return p.Has(ts) && len(p.At(ts)) > 0 }) {
						t.Fatalf("%v %v %v at %d: %v", a, b, c, ts, periods)
					}
				}
				for _, p := range periods {
					if open(p.Begin-1) || p.End != 0 && open(p.End) {
						t.Fatalf("%v %v %v: %v", a, b, c, periods)
					}
				}
			}
		}
	}
}
