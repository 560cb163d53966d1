package restart

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// This file has the steps for the sinks that differ from that of a usual changefeed, and tells
// which steps for replication tasks are still open.

// twoWayWarning replaces the advice to reload a sink.
const twoWayWarning = "with bdr-mode, the sink is a second primary. Neither revert nor reload " +
	"it: it has the only copy of its own commits. See " + backupsRunbook

// addReloadDrainers adds the step for TiDB Binlog. It must precede the start of the clients,
// because no key in PD can pause a Drainer. Its settings are not in PD either, so it gets no
// --revert.
func (s taskSteps) addReloadDrainers() {
	drainers := s.listTasks(isOf(pdstate.Drainer), not(hasEnded))
	all := slices.Concat(drainers, s.listGoneTasks(isOf(pdstate.Drainer)))
	if len(all) == 0 || !s.mayLose() || s.hasDeletedNothing() {
		return
	}
	step := Step{Kind: KindAfter, Tasks: drainers,
		What: "Keep the Drainers " + joinNames(all) +
			" stopped, and reload their sinks from a new " +
			"full copy. Then delete their checkpoints, and set initial-commit-ts to the timestamp " +
			"of that copy: " + backupsRunbook,
		Why: "the sinks and Pump still have commits that the cluster no longer has"}
	if s.input.Location.HasMoved() {
		step.Warnings = []string{"in a copy, never start them: the sinks belong to the original"}
	}
	s.add(step)
}

// explainSettings says why some changefeeds into MySQL get a reload, and no --revert.
func (s taskSteps) explainSettings(tasks []pdstate.ReplicationTask) (warnings []string) {
	for _, f := range tasks {
		if f.Setting != "" && s.hasAllChangesInFile() {
			warnings = append(warnings, fmt.Sprintf("do not use --revert for %s: its setting %s "+
				"is not known to be harmless", f, f.Setting))
		}
	}
	return warnings
}

// WithPausedTasks returns a step that follows resume, reduced to the replication tasks for which a
// running PD shows it to be open. isOpen is false if there are none, or if the safe point of the
// step is gone. Any other step stays as it is.
func (p Step) WithPausedTasks(live *pdstate.ClusterState) (_ Step, isOpen bool) {
	if p.SafePoint != "" {
		return p, slices.Contains(live.CDCSafePoints, p.SafePoint)
	}
	if len(p.Tasks) == 0 {
		return p, true
	}
	open := p
	open.Tasks, open.Warnings = nil, slices.Clone(p.Warnings)
	hasCommandPerTask := len(p.Commands) == len(p.Tasks)
	if hasCommandPerTask {
		open.Commands = nil
	}
	for i, f := range p.Tasks {
		at := slices.IndexFunc(live.Tasks, f.Same)
		if at < 0 || hasEnded(live.Tasks[at]) {
			continue
		}
		if hasContinued(f, live.Tasks[at]) {
			if !p.MustNotContinue || f.KeepsStart {
				continue
			}
			open.Warnings = append(open.Warnings, fmt.Sprintf("%s HAS CONTINUED on top of commits "+
				"that the cluster no longer has. Pause it, and do this step", f))
		}
		open.Tasks = append(open.Tasks, f)
		if hasCommandPerTask {
			open.Commands = append(open.Commands, p.Commands[i])
		}
	}
	return open, len(open.Tasks) > 0
}

// hasContinued compares two records of a replication task. One that has advanced was resumed, even
// if somebody has paused it again. But a program that ran during the pause can have saved one more
// checkpoint. A Drainer that was killed still has the state of one that runs.
func hasContinued(paused, now pdstate.ReplicationTask) bool {
	const lastWrite = 10_000 // ms
	hasAdvanced := paused.Checkpoint != 0 && hasSink(paused) &&
		now.Checkpoint.Physical() > paused.Checkpoint.Physical()+lastWrite
	return hasAdvanced || wasRunning(now) && canBePaused(now)
}
