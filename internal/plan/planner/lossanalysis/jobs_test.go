package lossanalysis

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/tidb"
)

func TestDropLeftovers(t *testing.T) {
	const at = 20
	restore := func(period report.Period) report.Job {
		return report.Job{Job: tidb.Job{Kind: tidb.JobRestore}, Period: period}
	}
	for name, c := range map[string]struct {
		job                   report.Job
		ingested, kept, warns bool
	}{
		"never ended":     {job: restore(report.Period{Begin: 10}), warns: true},
		"ingests after T": {job: restore(report.Period{Begin: 10}), ingested: true, kept: true},
		"ended after T":   {job: restore(report.Period{Begin: 10, End: 30}), kept: true},
		"began after T":   {job: restore(report.Period{Begin: 30})},
		"no restore":      {job: report.Job{Job: tidb.Job{Kind: tidb.JobDDL}}, kept: true},
	} {
		n, late := decide.NewDiagnostics(), lateKeys{}
		la := New(&decide.Result{Input: &decide.Input{Opt: plan.Options{ToTS: at}}}, n)
		unanswered := report.AskIngests.Pose("ingests", []uint64{1}, "",
			report.IngestsQuery{At: at})
		n.Pose(unanswered, false)
		if c.ingested {
			late.ingested = []keyrange.Span{keyrange.TableSpan(7)}
		}
		kept := len(la.dropLeftovers([]report.Job{c.job}, at, late)) > 0
		warns, needsAnswer := len(n.Problems) > 0, !n.Optional[unanswered.ID]
		if kept != c.kept || warns != c.warns || needsAnswer != c.warns {
			t.Errorf("%s: kept %t, warns %t, needs the answer %t", name, kept, warns, needsAnswer)
		}
	}
}
