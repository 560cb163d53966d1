package preview

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// A feed may hold missing commits exactly if one moment is both copied and missing.
func TestFeedMayHoldMissingCommits(t *testing.T) {
	const n = 5
	for i := range mvcc.TS(n * n * n * n * n) {
		f := pdstate.Feed{Start: i % n, Checkpoint: i / n % n}
		m := plan.Missing{Fate: plan.FatePossible, Since: i / n / n % n, Until: i / n / n / n % n}
		if m.Until != 0 && m.Until <= m.Since {
			continue
		}
		idle := plan.TableLoss{Missing: plan.Missing{Fate: plan.FateIdle}}
		p := &plan.Plan{ToTS: i / n / n / n / n,
			Losses: &plan.Losses{Tables: []plan.TableLoss{{Missing: m}, idle}}}
		want := false
		for ts := f.Start + 1; ts <= f.Checkpoint; ts++ {
			lost := ts > m.Since && (m.Until == 0 || ts <= m.Until)
			want = want || lost || p.ToTS != 0 && ts > p.ToTS
		}
		if line := describeFeed(p, f); strings.Contains(line, "may hold") != want {
			t.Fatalf("%#v, %+v, T %d: %s", f, m, p.ToTS, line)
		}
	}
}

func TestFeedsWarnOnlyWithAReason(t *testing.T) {
	stores := []pdstate.Store{{ID: 1}}
	feeds := []pdstate.Feed{{Program: pdstate.BR, Name: "a\n"}}
	const lacks = "PD is missing records, so some may be unknown"
	for _, c := range []struct {
		pd   *pdstate.Summary
		toTS mvcc.TS
		want string
	}{
		{nil, 0, ""},
		{nil, 5, "unknown without PD's directory"},
		{&pdstate.Summary{}, 5, lacks},
		{&pdstate.Summary{Stores: stores, Damaged: "a page"}, 5, lacks},
		{&pdstate.Summary{Stores: stores}, 5, ""},
		{&pdstate.Summary{Stores: stores, Feeds: feeds}, 0,
			`log backup "a\n": PD has no checkpoint`},
	} {
		p := &plan.Plan{PD: c.pd, ToTS: c.toTS, AfterRepair: new(restart.AfterRepair)}
		if got := strings.Join(Feeds(p), "\n"); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
