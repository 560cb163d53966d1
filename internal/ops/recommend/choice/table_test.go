package choice

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Each case is an outage, with its times before the newest commit.
func TestRecommend(t *testing.T) {
	const s, m, h, never = time.Second, time.Minute, time.Hour, -1
	at := func(d time.Duration) mvcc.TS {
		if d == never {
			return 0
		}
		return ago(d)
	}
	type cost = [2]int64 // Cures and Deletes
	for name, c := range map[string]struct {
		stopped, consistent, short time.Duration
		ofConsistent, ofShort      cost
		want, ifUnsynced           Kind
	}{
		"a sudden loss":           {0, 2 * s, never, cost{}, cost{}, Consistent, Consistent},
		"a suspicion of a minute": {0, m, never, cost{}, cost{}, Consistent, Consistent},
		"a longer one":            {0, m + s, never, cost{}, cost{}, KeepAll, Consistent},
		"an old and a new one":    {0, 5 * m, 2 * s, cost{}, cost{}, Short, Short},
		"30 s of service":         {30 * s, 32 * s, never, cost{0, 9}, cost{}, KeepAll, Consistent},
		"T misses the outage":     {h, 2 * s, never, cost{}, cost{}, KeepAll, Consistent},
		"only idle regions":       {never, 2 * s, never, cost{}, cost{}, KeepAll, Consistent},
		"only TiDB commits":       {h, h + s, never, cost{1, 0}, cost{}, Consistent, Consistent},
		"a heartbeat":             {h, h + s, never, cost{200, 1}, cost{}, Consistent, Consistent},
		"a long lag":              {0, h, never, cost{200, 20000}, cost{}, Consistent, Consistent},
		"and more service":        {0, h, never, cost{200, 20001}, cost{}, KeepAll, Consistent},
		"a few, little service":   {h, h + s, never, cost{3, 9}, cost{}, Consistent, Consistent},
		"a few, and more":         {h, h + s, never, cost{3, 10}, cost{}, KeepAll, Consistent},
		"a late third loss":       {0, h, 2 * s, cost{1, 7000}, cost{}, KeepAll, Short},
		"that tears many":         {0, h, 2 * s, cost{201, 7000}, cost{200, 0}, Short, Short},
		"both do": {0, h, 2 * s, cost{400, 7000}, cost{200, 0},
			Consistent, Consistent},
	} {
		o := report.Outage{Newest: end, Stopped: at(c.stopped), ConsistentTS: at(c.consistent),
			ShortTS: at(c.short), LagIsProven: c.ofConsistent[0] > 0,
			Consistent: report.Tradeoff{Cures: c.ofConsistent[0], Deletes: c.ofConsistent[1]},
			Short:      report.Tradeoff{Cures: c.ofShort[0], Deletes: c.ofShort[1]}}
		if got := Recommend(&o); got.Kind != c.want || got.Reason.Explain(&o) == "" {
			t.Errorf("%s: %+v, want %s", name, got, c.want)
		}
		comparePreviews(t, name, &o)
		o.Unsynced = true
		if got := Recommend(&o); got.Kind != c.ifUnsynced {
			t.Errorf("%s, unsynced: %+v", name, got)
		}
	}
}

func TestShortRewindAcceptsOlderPartialTransactions(t *testing.T) {
	plain := planned(report.Consistency{TS: ago(time.Hour), Torn: 1, Outage: &report.Outage{
		Newest: end, Unsynced: true, ConsistentTS: ago(time.Hour), ShortTS: ago(time.Second)}})
	all := Decide(Facts{Plain: plain}, rewindMeets(nil, &problem.TornTransactions{}))
	want := "recover --to-ts " + ago(time.Second).String() + " --force=torn-transactions"
	if got := commandOf(all[len(all)-1]).String(); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// comparePreviews demands that check recommends the same with and without rehearsals, and that only
// the previews of its other choices object.
func comparePreviews(t *testing.T, name string, o *report.Outage) {
	plain := planned(report.Consistency{TS: o.ConsistentTS, SilentSince: ago(2 * time.Hour),
		Outage: o})
	all, want := DecideUnrehearsed(UnknownOutcome(), plain.Plan, true), Recommend(o).Kind
	rehearsed := Decide(Facts{Plain: plain}, rewindMeets(nil))
	if all[len(all)-1].Kind != want || rehearsed[len(rehearsed)-1].Kind != want {
		t.Errorf("%s: check does not end with %s", name, want)
	}
	for _, c := range all {
		p := *plain.Plan
		if c.Price != nil {
			p.ToTS = c.Price.T
		}
		if _, objects := RecommendInstead(&p); objects == (c.Kind == want) {
			t.Errorf("%s: the preview of %s objects: %t", name, c.Kind, objects)
		}
	}
}

func TestNoPromiseAfterASignOfLag(t *testing.T) {
	for silent := range 2 {
		r := planned(report.Consistency{TS: ago(time.Second),
			Silent: report.Tables{Regions: silent}})
		for _, all := range [][]Choice{DecideUnrehearsed(UnknownOutcome(), r.Plan, false),
			Decide(Facts{Plain: r}, func(RecoverFlags) DryRun { return r })} {
			if got := screen(all); strings.Contains(got, "last consistent time") != (silent == 0) {
				t.Errorf("with %d older signs: %s", silent, got)
			}
		}
	}
}

// A region without a quorum can show a lag by the time that the operator pastes the command.
func TestRunningStoresWithoutASignOfLag(t *testing.T) {
	for o, want := range map[*report.Outage]Kind{
		nil:                         Consistent,
		{Newest: end, Stopped: end}: KeepAll,
	} {
		survey := planned(report.Consistency{}).Plan
		survey.Verdict().Outage = o
		if all := DecideUnrehearsed(UnknownOutcome(), survey, true); all[len(all)-1].Kind != want {
			t.Errorf("%+v: want %s", o, want)
		}
	}
}

func TestNoLongRewindBeforeTheCount(t *testing.T) {
	o := &report.Outage{Newest: end, Stopped: ago(time.Hour), ConsistentTS: ago(time.Hour),
		LagIsProven: true, Consistent: report.Tradeoff{Cures: 200}, Uncounted: true}
	if got := Recommend(o); got.Kind != KeepAll || got.Reason != Uncounted {
		t.Errorf("before the count: %+v", got)
	}
	comparePreviews(t, "before the count", o)
	o.Unsynced = true
	if got := Recommend(o); got.Kind != Consistent {
		t.Errorf("unsynced: %+v", got)
	}
}

func TestProvenLagIsNeverCalledSuspected(t *testing.T) {
	o := &report.Outage{Newest: end, Stopped: ago(time.Hour), LagIsProven: true}
	if got := Recommend(o); got.Kind != KeepAll || got.Reason == SuspectedLag {
		t.Errorf("without a recovery point: %+v", got)
	}
}
