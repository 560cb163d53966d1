package restart

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

func afterPlainRewind(tools Tools, tasks ...pdstate.ReplicationTask) []Step {
	pd := pdWithTasks()
	pd.Tasks = tasks
	return Steps(Input{Repair: &AfterRepair{ToTime: "noon", DeletedRows: "rows"}, Tools: tools,
		Loss: &loss.Summary{Deleted: &loss.Rewind{T: 5, OnlyRows: true}}, Live: pd,
		URL: "http://pd:1"})
}

func TestStepsForEachKindOfSink(t *testing.T) {
	const revert, reload, copied = "--revert --host", "--overwrite-checkpoint-ts", "Copy the sinks"
	mysql := pdstate.ReplicationTask{Program: pdstate.TiCDC, Name: "a", ToMySQL: true}
	plain, filtered, twoWay := mysql, mysql, mysql
	plain.IsPlain, filtered.Setting, twoWay.IsTwoWay = true, "filter.rules", true
	held := twoWay
	held.State = "stopped"
	drainer := pdstate.ReplicationTask{Program: pdstate.Drainer, Name: "a"}
	for _, c := range []struct {
		task        pdstate.ReplicationTask
		has, hasNot []string
	}{
		{plain, []string{revert}, []string{reload}},
		{mysql, []string{reload}, []string{revert}}, // as an older release has stored it
		{filtered, []string{reload, "its setting filter.rules"}, []string{revert}},
		{twoWay, []string{"second primary"}, []string{revert, reload, "changefeed resume"}},
		{held, []string{"second primary"}, []string{"reload the sink before"}},
		{drainer, []string{"initial-commit-ts"}, []string{revert, "Pause", "changefeed"}},
	} {
		text := fmt.Sprint(afterPlainRewind(Tools{}, c.task))
		for _, part := range slices.Concat(c.has, c.hasNot, []string{copied}) {
			if strings.Contains(text, part) == slices.Contains(c.hasNot, part) {
				t.Errorf("%#v, %q: %s", c.task, part, text)
			}
		}
	}
}

func TestATaskThatRunsAgainIsNoFinishedStep(t *testing.T) {
	const minute = 60_000 << 18
	type task = pdstate.ReplicationTask
	runs, paused := func(*task) {}, func(f *task) { f.State = "stopped" }
	advanced := func(f *task) { f.State, f.Checkpoint = "stopped", f.Checkpoint+minute }
	restarted := func(f *task) { f.Start++ }
	const done, open, warns = "done", "open", "warns"
	log, changefeed := task{Program: pdstate.BR}, task{Program: pdstate.TiCDC, Checkpoint: 9}
	drainer := task{Program: pdstate.Drainer, Checkpoint: 9}
	for i, c := range []struct {
		task   task
		change func(*task)
		want   string
	}{
		{log, runs, warns}, {log, paused, open}, {log, restarted, done},
		{changefeed, runs, warns}, {changefeed, advanced, warns}, {changefeed, paused, open},
		{changefeed, restarted, done},
		{task{Program: pdstate.TiCDC, IsPlain: true}, runs, done},
		{task{Program: pdstate.TiCDC, KeepsStart: true}, runs, done},
		{drainer, runs, open}, {drainer, paused, open}, {drainer, advanced, done},
	} {
		now, got := c.task, done
		c.change(&now)
		for _, step := range afterPlainRewind(Tools{}, c.task) {
			if step.Kind == KindStopTasks || len(step.Tasks) == 0 {
				continue
			}
			left, isOpen := step.WithPausedTasks(&pdstate.ClusterState{Tasks: []task{now}})
			if isOpen && strings.Contains(fmt.Sprint(left.Warnings), "HAS CONTINUED") {
				got = warns
			} else if isOpen && got == done {
				got = open
			}
		}
		if got != c.want {
			t.Errorf("case %d: %s, want %s", i, got, c.want)
		}
	}
}

func TestBackupObjectsReplaceTheDeletionOfKeys(t *testing.T) {
	steps := afterPlainRewind(Tools{CurlInPod: "kubectl exec pd -- curl",
		BackupObjects: map[string]BackupObject{"log": {Pause: "PAUSE", Stop: "STOP"}}},
		pdstate.ReplicationTask{Program: pdstate.BR, Name: "log"})
	for part, want := range map[string]bool{"PAUSE && kubectl exec": true, "STOP": true,
		"deleterange": false} {
		if at, _ := findCommand(steps, part); at >= 0 != want {
			t.Errorf("%s: %v", part, steps)
		}
	}
}
