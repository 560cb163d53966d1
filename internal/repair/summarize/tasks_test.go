package summarize

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// The summary names a replication task exactly if one moment is both copied and lost.
func TestTaskMayHaveLostCommits(t *testing.T) {
	const n = 5
	for i := range mvcc.TS(n * n * n * n * n) {
		f := pdstate.ReplicationTask{Start: i % n, Checkpoint: i / n % n}
		since, until, rewound := i/n/n%n, i/n/n/n%n, i/n/n/n/n
		if until != 0 && until <= since {
			continue
		}
		s := &loss.Summary{Missing: loss.NewPeriod(since, until, false),
			Deleted: Rewind(rewound, nil, 0)}
		want := false
		for ts := f.Start + 1; ts <= f.Checkpoint; ts++ {
			want = want || ts > since && (until == 0 || ts <= until) || rewound != 0 && ts > rewound
		}
		s = AddTasks(s, &pdstate.ClusterState{Tasks: []pdstate.ReplicationTask{f}})
		if got := loss.Merge(s, s).Tasks; len(got) != replicastate.Btoi(want) {
			t.Fatalf("%#v, period %d to %d, T %d: %v", f, since, until, rewound, got)
		}
	}
}

func TestRewindOfDDLIsNotPlain(t *testing.T) {
	for i, p := range []*plan.Plan{{}, {JobsTakenBack: make([]tidb.Job, 1)},
		{SchemaChanges: make([]report.SchemaChange, 1)}} {
		p.ToTS, p.DeletedCommits = at(1), &report.DeletedCommits{Rows: 1}
		s := New(p, Evidence{Rewound: []*rewrite.TableTally{}})
		if s.Deleted.OnlyRows != (i == 0) || Plan(p).Deleted.OnlyRows {
			t.Errorf("plan %d: %+v", i, s.Deleted)
		}
	}
}
