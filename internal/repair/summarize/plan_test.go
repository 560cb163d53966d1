package summarize

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func at(seconds int) mvcc.TS { return 471206526023106561 + mvcc.TS(seconds)*1000<<18 }

var names = map[int64]report.TableName{4: {DB: "mysql", Name: "user"},
	6: {DB: "mysql", Name: "stats_meta"}, 10: {DB: "shop", Name: "a"}, 12: {DB: "shop", Name: "b"},
	14: {DB: "shop", Name: "c"}, 16: {DB: "shop", Name: "d"}, 18: {DB: "shop", Name: "e"},
	21: {DB: "shop", Name: "log", Partition: "p0"}, 22: {DB: "shop", Name: "log", Partition: "p1"}}

func planOf(found ...lossranges.Finding) *plan.Plan {
	return &plan.Plan{Losses: lossranges.NewCatalog(names).OfCluster(found),
		Consistency: &report.Consistency{Newest: at(100)}}
}

func listNames(tables []loss.Table) (all []string) {
	for _, t := range tables {
		all = append(all, t.Name)
	}
	return all
}

var allTables = keyrange.Span{Start: keyrange.TableSpan(4).Start, End: keyrange.TableSpan(22).End}

func TestEachLostTableCountsOnce(t *testing.T) {
	want := []string{"shop.a", "shop.b", "shop.c", "shop.d", "shop.e", "shop.log", "mysql.user",
		"mysql.stats_meta"}
	hole := lossranges.Finding{Span: allTables,
		MissingWrites: plan.MissingWrites{Fate: plan.FateLost}}
	s := New(planOf(hole), Evidence{Names: names})
	if got := listNames(s.Of(loss.Certain)); !slices.Equal(got, want) {
		t.Errorf("without a replica: %q", got)
	}
	// The loss statement names only four tables of a damaged SST.
	hole.Shared, hole.Rows = true, 900
	s = New(planOf(hole), Evidence{Names: names})
	certain := s.Of(loss.Certain)
	if got := listNames(s.Of(loss.Possible)); !slices.Equal(got, want) || len(certain) != 1 ||
		certain[0].Rows != 900 {
		t.Errorf("with a damaged SST: %q, and %+v", got, certain)
	}
}

func TestPeriod(t *testing.T) {
	lags := func(table int64, since, until mvcc.TS) lossranges.Finding {
		return lossranges.Finding{Span: keyrange.TableSpan(table),
			MissingWrites: plan.MissingWrites{Fate: plan.FatePossible, Since: since, Until: until}}
	}
	lostStores := func(stopped int) *report.Outage {
		return &report.Outage{Stopped: at(stopped), Newest: at(100), WorkedUntil: at(140),
			WorkedUntilTime: at(140).RFC3339()}
	}
	task := &pdstate.ClusterState{Tasks: []pdstate.ReplicationTask{{Checkpoint: at(30)}}}
	for name, c := range map[string]struct {
		found  []lossranges.Finding
		outage *report.Outage
		toTS   mvcc.TS
		sign   mvcc.TS // the consistent time
		pd     *pdstate.ClusterState
		want   *loss.Period
	}{
		"no loss": {},
		"two tables": {found: []lossranges.Finding{lags(10, at(50), at(90)),
			lags(12, at(40), at(80))},
			want: loss.NewPeriod(at(40), at(90), false)},
		"an unknown end": {found: []lossranges.Finding{lags(10, at(50), at(90)),
			lags(12, at(60), 0)},
			want: loss.NewPeriod(at(50), 0, false)},
		"statistics": {found: []lossranges.Finding{lags(6, at(1), 0), lags(10, at(50), at(90))},
			want: loss.NewPeriod(at(50), at(90), false)},
		"lost stores": {outage: lostStores(100), want: loss.NewPeriod(at(100), at(140), true)},
		"and a rewind": {outage: lostStores(100), toTS: at(70),
			found: []lossranges.Finding{lags(10, at(95), 0)},
			want:  loss.NewPeriod(at(70), at(140), true)},
		"others kept serving": {outage: lostStores(10), found: []lossranges.Finding{lags(10, at(5),
			0)},
			want: loss.NewPeriod(at(5), at(10), true)},
		"and a checkpoint": {outage: lostStores(10), found: []lossranges.Finding{lags(10, at(5),
			0)},
			pd: task, want: loss.NewPeriod(at(5), at(30), true)},
		"a quiet region": {outage: lostStores(100), toTS: at(70), sign: at(70),
			found: []lossranges.Finding{lags(10, at(10), 0)},
			want:  loss.NewPeriod(at(10), at(140), true).BeginLikelyAt(at(70))},
		"and a known loss": {outage: lostStores(100), sign: at(70),
			found: []lossranges.Finding{lags(10, at(10), 0), {Span: keyrange.TableSpan(12),
				MissingWrites: plan.MissingWrites{Fate: plan.FateLost, Since: at(30)}}},
			want: loss.NewPeriod(at(10), at(140), true).BeginLikelyAt(at(30))},
		"RawKV": {outage: &report.Outage{WorkedUntil: 1}, want: loss.NewPeriod(0, 0, true)},
	} {
		p := planOf(c.found...)
		p.Consistency.Outage, p.ToTS, p.PD = c.outage, c.toTS, c.pd
		p.Consistency.TS = c.sign
		got := Plan(p).Missing
		if (got == nil) != (c.want == nil) || got != nil && *got != *c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// A problem counts as accepted if it has occurred, and --force has named it.
func TestAcceptedProblems(t *testing.T) {
	p := planOf()
	p.Problems = problem.Describe([]problem.Problem{new(problem.LostSchema),
		new(problem.PartialTransactions)})
	p.Forced = []string{"lost-schema", "empty-region", "unreadable-rows"}
	ofStore := problem.Describe([]problem.Problem{&problem.UnreadableRows{Store: 4}})
	s := New(p, Evidence{Problems: ofStore})
	if !slices.Equal(s.Accepted, []string{"lost-schema", "unreadable-rows"}) {
		t.Errorf("accepted: %q", s.Accepted)
	}
	if len(s.Of(loss.Possible)) != 1 {
		t.Errorf("the unreadable rows are not in %+v", s.Tables)
	}
}

// The stores repeat the problems of the plan.
func TestRepeatedProblemIsOneLoss(t *testing.T) {
	problems := []problem.Record{{Name: new(problem.RewoundBefore).Name(), Severity: problem.Error,
		Where: "region 7"}}
	if s := New(&plan.Plan{Problems: problems}, Evidence{Problems: problems}); len(s.Tables) != 1 {
		t.Errorf("the summary has %+v", s.Tables)
	}
}
