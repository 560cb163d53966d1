package decide

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

func TestDropLeftovers(t *testing.T) {
	const at = 20
	restore := func(period plan.Period) plan.Job {
		return plan.Job{Job: tidb.Job{Kind: tidb.JobRestore}, Period: period}
	}
	for name, c := range map[string]struct {
		job                   plan.Job
		ingested, kept, warns bool
	}{
		"never ended":     {job: restore(plan.Period{Begin: 10}), warns: true},
		"ingests after T": {job: restore(plan.Period{Begin: 10}), ingested: true, kept: true},
		"ended after T":   {job: restore(plan.Period{Begin: 10, End: 30}), kept: true},
		"began after T":   {job: restore(plan.Period{Begin: 30})},
		"no restore":      {job: plan.Job{Job: tidb.Job{Kind: tidb.JobDDL}}, kept: true},
	} {
		n, late := newNotes(), lateKeys{}
		rv := &review{input: &input{opt: plan.Options{ToTS: at}}, notes: n}
		unanswered := plan.AskIngests.Pose("ingests", []uint64{1}, "", plan.IngestsQuery{At: at})
		n.pose(unanswered, false)
		if c.ingested {
			late.ingested = []plan.Span{plan.TableSpan(7)}
		}
		kept := len(rv.dropLeftovers([]plan.Job{c.job}, at, late)) > 0
		warns, needsAnswer := len(n.problems) > 0, !n.optional[unanswered.ID]
		if kept != c.kept || warns != c.warns || needsAnswer != c.warns {
			t.Errorf("%s: kept %t, warns %t, needs the answer %t", name, kept, warns, needsAnswer)
		}
	}
}
