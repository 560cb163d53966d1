package choice

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func lossOf(table int64, name string, fate plan.Fate, cause replicastate.LossCause,
	since mvcc.TS) plan.LossRange {
	owners := map[string]loss.Owner{loss.SchemaName: loss.Schema, "table 8": loss.Unnamed,
		"mysql.stats_meta": loss.Housekeeping}
	return plan.LossRange{Span: keyrange.TableSpan(table), Table: table, Name: name,
		Owner:         cmp.Or(owners[name], loss.User),
		MissingWrites: plan.MissingWrites{Fate: fate, Cause: cause, Since: since}}
}

func tablesOf(ids ...int64) report.Tables { return report.Tables{Regions: len(ids), IDs: ids} }

func TestSuspectedLags(t *testing.T) {
	second, minute, hour := ago(time.Second), ago(time.Minute), ago(time.Hour)
	ranges := []plan.LossRange{
		lossOf(1, "d.busy", plan.FatePossible, replicastate.LossStores, second),
		lossOf(2, "d.stopped", plan.FatePossible, replicastate.LossStores, hour),
		lossOf(3, "d.idle", plan.FateIdle, replicastate.LossStores, 0),
		lossOf(4, "d.healthy", plan.FateComplete, "", 0),
		lossOf(5, "d.absent", plan.FateLost, replicastate.LossNoReplica, 0),
	}
	type sinceByTable = map[int64]mvcc.TS
	for name, c := range map[string]struct {
		verdict report.Consistency
		want    sinceByTable
	}{
		"no sign of lag": {report.Consistency{}, sinceByTable{1: end, 2: end}},
		"a recent sign": {report.Consistency{TS: minute, Behind: tablesOf(1, 2)},
			sinceByTable{1: second, 2: minute}},
		"only an idle table shows it": {report.Consistency{TS: minute, Behind: tablesOf(3)},
			sinceByTable{1: second, 2: minute, 3: minute}},
		"an old sign": {report.Consistency{TS: minute, Silent: tablesOf(2), SilentSince: hour},
			sinceByTable{1: second, 2: hour}},
		"a sign that GC has passed": {report.Consistency{TS: minute, Silent: tablesOf(2)},
			sinceByTable{1: second, 2: hour}},
		"the healthy regions have set TS": {report.Consistency{TS: second,
			Outage: &report.Outage{Newest: end, Stopped: hour}}, sinceByTable{1: second, 2: hour}},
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
		return lossOf(table, name, plan.FatePossible, replicastate.LossStores, hour)
	}
	p := &plan.Plan{Consistency: &report.Consistency{Newest: end, Silent: tablesOf(7),
		SilentSince: hour, Outage: &report.Outage{Newest: end, Stopped: hour}}}
	period := hint.Args("--verbose --since %s --until %s", hour.RFC3339(),
		ago(59*time.Minute).RFC3339())
	if got := HistoryFlags(p); !slices.Equal(got, period) {
		t.Errorf("without a loss statement: %v", got)
	}
	p.Losses = &plan.Losses{Ranges: []plan.LossRange{
		lagging(0, loss.SchemaName), lagging(6, "mysql.stats_meta"), lagging(7, "d.a"),
		lagging(7, "d.a"), lagging(8, "table 8"), lagging(9, "d.b partition p0"),
		lossOf(10, "d.later", plan.FatePossible, replicastate.LossOutcome, ago(time.Minute))}}
	want := append(period, hint.Args("--table %s", "7,9")...)
	if got := HistoryFlags(p); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
