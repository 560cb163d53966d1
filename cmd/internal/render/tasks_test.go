package render

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func TestTasksWarnOnlyWithAReason(t *testing.T) {
	stores := []pdstate.Store{{ID: 1}}
	tasks := []pdstate.ReplicationTask{{Program: pdstate.BR, Name: "a\n"}}
	const lacks = "PD is missing records, so some may be unknown"
	for _, c := range []struct {
		pd   *pdstate.ClusterState
		toTS mvcc.TS
		want string
	}{
		{nil, 0, ""},
		{nil, 5, "unknown without PD's directory"},
		{&pdstate.ClusterState{}, 5, lacks},
		{&pdstate.ClusterState{Stores: stores, Damaged: "a page"}, 5, lacks},
		{&pdstate.ClusterState{Stores: stores}, 5, ""},
		{&pdstate.ClusterState{Stores: stores, Tasks: tasks}, 0,
			`log backup "a\n": PD has no checkpoint`},
	} {
		p := &plan.Plan{PD: c.pd, ToTS: c.toTS, AfterRepair: new(restart.AfterRepair)}
		if got := strings.Join(ReplicationTasks(p), "\n"); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// A log backup lags by minutes, so its checkpoint is often before T. The rewind breaks it anyway.
func TestPreviewNamesTheBrokenTasks(t *testing.T) {
	sum := disaster()
	tasks := []pdstate.ReplicationTask{
		{Program: pdstate.TiCDC, Name: "ended", State: "removed", Checkpoint: at - second}}
	for _, name := range strings.Fields("a b c d e f") {
		tasks = append(tasks,
			pdstate.ReplicationTask{Program: pdstate.TiCDC, Name: name, Checkpoint: at - second})
	}
	tasks = append(tasks,
		pdstate.ReplicationTask{Program: pdstate.BR, Name: "nightly", Checkpoint: at - second})
	sum.Plan.PD = &pdstate.ClusterState{Stores: []pdstate.Store{{ID: 1}}, Tasks: tasks}
	sum.Plan.Problems, sum.Loss.Listed = nil, nil
	text := strings.Join(strings.Fields(CommandInfo{Command: "reset"}.Cluster(sum).String()), " ")
	has(t, text, `the repair breaks changefeed "a", changefeed "b", changefeed "c" and 3 more, `+
		`log backup "nightly".`)
}
