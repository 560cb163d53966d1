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
	type cost = [3]int64 // Cures, Others and Rows
	tradeoff := func(c cost) report.Tradeoff {
		return report.Tradeoff{Cures: c[0], Others: c[1], Rows: c[2]}
	}
	for name, c := range map[string]struct {
		stopped, consistent, short time.Duration
		ofConsistent, ofShort      cost
		want, ifUnsynced           Kind
		says                       string
	}{
		"a sudden loss": {0, 2 * s, never, cost{}, cost{}, KeepAll, Consistent,
			"A rewind cures no known partial transaction"},
		"an old suspicion and a new one": {0, 5 * m, 2 * s, cost{}, cost{}, KeepAll, Short,
			"no known"},
		"T misses the outage": {h, 2 * s, never, cost{}, cost{}, KeepAll, Consistent, "no known"},
		"only idle regions": {never, 2 * s, never, cost{}, cost{}, KeepAll, Consistent,
			"no known"},
		"a few, and little service": {h, h + s, never, cost{3, 27}, cost{}, Consistent, Consistent,
			"A rewind cures 3 partial transactions and deletes 30 commits (limit 30)"},
		"a few, and more": {h, h + s, never, cost{3, 28}, cost{}, KeepAll, Consistent,
			"cures 3 partial transactions and deletes 31 commits (over the limit of 30)"},
		"a short time is not cheap": {0, 2 * s, never, cost{1, 9114}, cost{}, KeepAll, Consistent,
			"1 partial transaction and deletes 9,115 commits"},
		"a hundred can be corrected": {0, h, never, cost{100, 901}, cost{}, KeepAll, Consistent,
			"1,001 commits (over the limit of 1,000)"},
		"more cannot": {0, h, never, cost{101, 9999}, cost{}, Consistent, Consistent,
			"10,100 commits (limit 10,100)"},
		"but have a limit": {0, h, never, cost{101, 10000}, cost{}, KeepAll, Consistent,
			"10,101 commits (over the limit of 10,100)"},
		"an import": {h, h + s, never, cost{3, 8, 80000}, cost{}, KeepAll, Consistent,
			"80,000 rows, which count as 800 commits"},
		"a late third loss": {0, h, 2 * s, cost{1, 7000}, cost{}, KeepAll, Short, "7,001 commits"},
		"that tears many": {0, h, 2 * s, cost{201, 7000}, cost{200, 0}, Short, Short,
			"200 commits (limit 20,000). Going further back cures 1 partial " +
				"transaction and deletes 7,001 commits (over"},
		"both do": {0, h, 2 * s, cost{400, 7000}, cost{200, 0}, Consistent, Consistent,
			"further back cures 200 partial transactions and deletes 7,200 commits (limit"},
	} {
		o := report.Outage{Newest: end, Stopped: at(c.stopped), ConsistentTS: at(c.consistent),
			ShortTS: at(c.short), LagIsProven: c.ofConsistent[0] > 0,
			Consistent: tradeoff(c.ofConsistent), Short: tradeoff(c.ofShort)}
		got := Recommend(&o)
		if said := got.Reason.Explain(&o); got.Kind != c.want || !strings.Contains(said, c.says) {
			t.Errorf("%s: %s, want %s: %s", name, got.Kind, c.want, said)
		}
		comparePreviews(t, name, &o)
		o.Unsynced = true
		if got := Recommend(&o); got.Kind != c.ifUnsynced {
			t.Errorf("%s, unsynced: %+v", name, got)
		}
	}
}

func TestShortRewindAcceptsOlderPartialTransactions(t *testing.T) {
	plain := planned(report.Consistency{TS: ago(time.Hour), PartialCount: 1, Outage: &report.Outage{
		Newest: end, Unsynced: true, ConsistentTS: ago(time.Hour), ShortTS: ago(time.Second)}})
	all := Decide(Facts{Plain: plain}, rewindMeets(nil, &problem.PartialTransactions{}))
	want := "recover --to-ts " + ago(time.Second).String() + " --force=torn-transactions"
	if got := commandOf(all[len(all)-1]).String(); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// comparePreviews demands that check recommends the same with and without dry runs, and that only
// the previews of its other choices object.
func comparePreviews(t *testing.T, name string, o *report.Outage) {
	plain := planned(report.Consistency{TS: o.ConsistentTS, SilentSince: ago(2 * time.Hour),
		Outage: o})
	all, want := DecideBySurvey(UnknownOutcome(), plain.Plan, true), Recommend(o).Kind
	planned := Decide(Facts{Plain: plain}, rewindMeets(nil))
	if all[len(all)-1].Kind != want || planned[len(planned)-1].Kind != want {
		t.Errorf("%s: check does not end with %s", name, want)
	}
	for _, c := range all {
		p := *plain.Plan
		if c.Deletion != nil {
			p.ToTS = c.Deletion.T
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
		r.Plan.Verdict().Outage.Unsynced = true
		for _, all := range [][]Choice{DecideBySurvey(UnknownOutcome(), r.Plan, false),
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
		if all := DecideBySurvey(UnknownOutcome(), survey, true); all[len(all)-1].Kind != want {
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
