package choice

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

func lossOf(table int64, name string, fate plan.Fate, cause plan.LossCause,
	since mvcc.TS) plan.LossRange {
	return plan.LossRange{Span: plan.TableSpan(table), Table: table, Name: name,
		MissingWrites: plan.MissingWrites{Fate: fate, Cause: cause, Since: since}}
}

func tablesOf(ids ...int64) plan.Tables { return plan.Tables{Regions: len(ids), IDs: ids} }

func TestSuspectedLags(t *testing.T) {
	second, minute, hour := ago(time.Second), ago(time.Minute), ago(time.Hour)
	ranges := []plan.LossRange{
		lossOf(1, "d.busy", plan.FatePossible, plan.LossStores, second),
		lossOf(2, "d.stopped", plan.FatePossible, plan.LossStores, hour),
		lossOf(3, "d.idle", plan.FateIdle, plan.LossStores, 0),
		lossOf(4, "d.healthy", plan.FateComplete, "", 0),
		lossOf(5, "d.absent", plan.FateLost, plan.LossNoReplica, 0),
	}
	type sinceByTable = map[int64]mvcc.TS
	for name, c := range map[string]struct {
		verdict plan.Consistency
		want    sinceByTable
	}{
		"no sign of lag": {plan.Consistency{}, sinceByTable{1: end, 2: end}},
		"a recent sign": {plan.Consistency{TS: minute, Behind: tablesOf(1, 2)},
			sinceByTable{1: second, 2: minute}},
		"only an idle table shows it": {plan.Consistency{TS: minute, Behind: tablesOf(3)},
			sinceByTable{1: second, 2: minute, 3: minute}},
		"an old sign": {plan.Consistency{TS: minute, Silent: tablesOf(2), SilentSince: hour},
			sinceByTable{1: second, 2: hour}},
		"a sign that GC has passed": {plan.Consistency{TS: minute, Silent: tablesOf(2)},
			sinceByTable{1: second, 2: hour}},
		"the healthy regions have set TS": {plan.Consistency{TS: second,
			Outage: &plan.Outage{Newest: end, Stopped: hour}}, sinceByTable{1: second, 2: hour}},
	} {
		c.verdict.Newest = end
		got := sinceByTable{}
		p := &plan.Plan{Consistency: &c.verdict, Losses: &plan.Losses{Ranges: ranges}}
		for _, r := range SuspectedLags(p).Ranges {
			got[r.Table] = r.Since
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestHistoryNamesOnlyTablesThatItCanFind(t *testing.T) {
	hour := ago(time.Hour)
	lagging := func(table int64, name string) plan.LossRange {
		return lossOf(table, name, plan.FatePossible, plan.LossStores, hour)
	}
	p := &plan.Plan{Consistency: &plan.Consistency{Newest: end, Silent: tablesOf(7),
		SilentSince: hour, Outage: &plan.Outage{Newest: end, Stopped: hour}}}
	period := []advice.Arg{{Text: "--verbose"}, {Text: "--since"}, {Text: hour.RFC3339()},
		{Text: "--until"}, {Text: ago(59 * time.Minute).RFC3339()}}
	if got := HistoryFlags(p); !slices.Equal(got, period) {
		t.Errorf("without a loss statement: %v", got)
	}
	p.Losses = &plan.Losses{Ranges: []plan.LossRange{
		lagging(0, plan.SchemaName), lagging(6, "mysql.stats_meta"), lagging(7, "d.a"),
		lagging(7, "d.a"), lagging(8, "table 8"), lagging(9, "d.b partition p0"),
		lossOf(10, "d.later", plan.FatePossible, plan.LossOutcome, ago(time.Minute))}}
	want := append(period, advice.Arg{Text: "--table"}, advice.Arg{Text: "7,9"})
	if got := HistoryFlags(p); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
