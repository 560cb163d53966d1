package choice

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Each case is an outage, with its times before the newest commit.
func TestTable(t *testing.T) {
	const s, m, h, never = time.Second, time.Minute, time.Hour, -1
	at := func(d time.Duration) mvcc.TS {
		if d == never {
			return 0
		}
		return ago(d)
	}
	for name, c := range map[string]struct {
		stopped, served, consistent, short time.Duration
		ifSuspected, ifProven              Kind
	}{
		"a sudden loss":                {0, 0, 2 * s, never, Consistent, Consistent},
		"no region has a quorum":       {0, never, 2 * s, never, Consistent, Consistent},
		"a lag of exactly a minute":    {0, never, m, never, Consistent, Consistent},
		"a longer lag":                 {0, never, m + s, never, KeepAll, Consistent},
		"an old sign and a new one":    {0, 0, 5 * m, 2 * s, Short, Consistent},
		"service for half a minute":    {30 * s, 0, 32 * s, never, Consistent, Consistent},
		"service for exactly a minute": {m, 0, m + 2*s, never, KeepAll, Consistent},
		"service for longer":           {m + s, 0, m + 3*s, never, KeepAll, KeepAll},
		"service for an hour":          {h, 0, h + 2*s, never, KeepAll, KeepAll},
		"and T misses the outage":      {h, 0, 2 * s, never, KeepAll, KeepAll},
		"service that has ended":       {h, 30 * m, h + 2*s, never, KeepAll, KeepAll},
		"only TiDB itself commits":     {h, h, h + 2*s, never, KeepAll, Consistent},
		"only idle regions are lost":   {never, 0, 2 * s, never, KeepAll, KeepAll},
	} {
		o := report.Outage{Newest: end, Stopped: at(c.stopped), LastServed: at(c.served),
			ConsistentTS: at(c.consistent), ShortTS: at(c.short)}
		for isProven, want := range map[bool]Kind{false: c.ifSuspected, true: c.ifProven} {
			o.LagIsProven, o.Unsynced = isProven, false
			if got := Recommend(&o); got.Kind != want {
				t.Errorf("%s, proven %t: %+v, want %s", name, isProven, got, want)
			}
			comparePreviews(t, name, &o)
			o.Unsynced = true
			if got := Recommend(&o); got.Kind != Consistent || got.Reason != Unsynced {
				t.Errorf("%s, unsynced: %+v", name, got)
			}
		}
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
		LagIsProven: true, Uncounted: true}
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
	if got := Recommend(o); got.Kind != KeepAll || got.Reason != "" {
		t.Errorf("without a recovery point: %+v", got)
	}
}
