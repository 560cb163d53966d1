package restart

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// A repair removes commits without writing a deletion. So a backup or a sink that has such a commit
// keeps it, and no later increment reverts it. This file has the steps for the replication tasks
// (log backups and changefeeds). They are paused before TiKV starts. When the cluster serves, the
// operator copies the sinks, makes them equal to the cluster again, and only then resumes the
// changefeeds.

const (
	backupsRunbook = "docs/runbooks/backups.md"
	sinksRunbook   = "docs/runbooks/sinks.md"
)

// taskSteps adds the steps of this file to a list.
type taskSteps struct{ *stepBuilder }

// taskFilter selects replication tasks.
type taskFilter func(pdstate.ReplicationTask) bool

func isOf(program pdstate.TaskProgram) taskFilter {
	return func(f pdstate.ReplicationTask) bool { return f.Program == program }
}

func not(keep taskFilter) taskFilter {
	return func(f pdstate.ReplicationTask) bool { return !keep(f) }
}

func hasSink(f pdstate.ReplicationTask) bool      { return f.Program != pdstate.BR }
func canBePaused(f pdstate.ReplicationTask) bool  { return f.Program != pdstate.Drainer }
func isChangefeed(f pdstate.ReplicationTask) bool { return hasSink(f) && canBePaused(f) }
func isTwoWay(f pdstate.ReplicationTask) bool     { return f.IsTwoWay }
func wasRunning(f pdstate.ReplicationTask) bool   { return f.State == "" }

// isHalted tells whether a replication task does not run, but can be resumed. Such a task blocks
// GC.
func isHalted(f pdstate.ReplicationTask) bool { return f.State == "stopped" || f.State == "failed" }
func hasEnded(f pdstate.ReplicationTask) bool { return f.HasEnded() }

func selectTasks(all []pdstate.ReplicationTask, filters ...taskFilter) []pdstate.ReplicationTask {
	all = slices.Clone(all)
	for _, keep := range filters {
		all = slices.DeleteFunc(all, not(keep))
	}
	return all
}

// listTasks returns the replication tasks in PD that pass all filters.
func (s taskSteps) listTasks(filters ...taskFilter) []pdstate.ReplicationTask {
	if s.pd == nil {
		return nil
	}
	return selectTasks(s.pd.Tasks, filters...)
}

// listGoneTasks returns the replication tasks that only the stopped PD has. The operator has
// removed them since, or that PD is lost.
func (s taskSteps) listGoneTasks(filters ...taskFilter) (gone []pdstate.ReplicationTask) {
	for _, old := range []*pdstate.ClusterState{s.input.PD, s.pdBeforeRecover} {
		if old != nil {
			gone = append(gone, selectTasks(old.Tasks, filters...)...)
		}
	}
	now := s.listTasks()
	return slices.DeleteFunc(gone,
		func(f pdstate.ReplicationTask) bool {
			return hasEnded(f) ||
				slices.ContainsFunc(now, f.Same)
		})
}

// mayLose tells whether the cluster may lack commits that a backup or a sink has.
func (s taskSteps) mayLose() bool {
	r := s.input.Repair
	return s.input.MayLose || s.input.Loss.LosesCommits() ||
		r != nil && (r.ToTime != "" || len(r.Tables) > 0)
}

// hasLostPD tells whether PD is a new one, without the replication tasks and checkpoints of the old
// one.
func (s taskSteps) hasLostPD() bool {
	if live := s.input.Live; live != nil {
		return len(live.Stores) == 0
	}
	return s.route == PDRouteRecover
}

// addForTasks adds a step for people with one command for each replication task; nothing without
// tasks.
func (s taskSteps) addForTasks(step Step, tasks []pdstate.ReplicationTask, spell taskSpeller) {
	if len(tasks) == 0 {
		return
	}
	step.Kind, step.Tasks = KindAfter, tasks
	for _, f := range tasks {
		step.Commands = append(step.Commands, spell(f))
	}
	step.Warnings = append(step.Warnings, explainCommands(step.Commands)...)
	s.add(step)
}

// addPauseTasks adds the step that pauses the running replication tasks, if commits may be lost.
func (s taskSteps) addPauseTasks() {
	tasks := s.listTasks(wasRunning, canBePaused)
	if !s.mayLose() || len(tasks) == 0 || s.input.isolatesStoppedPD() { // that pauses them, too
		return
	}
	step := s.newPauseStep(tasks)
	for _, program := range []pdstate.TaskProgram{pdstate.TiCDC, pdstate.TiKVCDC} {
		if slices.ContainsFunc(tasks, isOf(program)) {
			step.Commands = append(step.Commands, s.spellPauseInPD(program))
			step.Done = `the command prints "paused" for each changefeed`
		}
	}
	// After the edit of one store, no step has stopped the clients.
	if s.input.Repair == nil && slices.ContainsFunc(tasks, isOf(pdstate.TiCDC)) {
		step.Warnings = []string{"stop TiCDC first: a running one may not notice the pause"}
	}
	s.add(step)
}

// newPauseStep returns the step that pauses replication tasks, with only the commands for log
// backups.
func (s taskSteps) newPauseStep(tasks []pdstate.ReplicationTask) Step {
	step := Step{Kind: KindStopTasks, Tasks: tasks,
		Why: "these tasks would continue without an error, on top of commits that the cluster " +
			"no longer has"}
	var names []string
	if logs := selectTasks(tasks, isOf(pdstate.BR)); len(logs) > 0 {
		names = append(names, "the log backup "+joinNames(logs))
		for _, f := range logs {
			step.Commands = append(step.Commands, s.spellLogBackup("pause")(f))
		}
	}
	if changefeeds := selectTasks(tasks, isChangefeed); len(changefeeds) == 1 {
		names = append(names, "the changefeed "+joinNames(changefeeds))
	} else if len(changefeeds) > 1 {
		names = append(names, "the changefeeds "+joinNames(changefeeds))
	}
	step.What = "Pause " + strings.Join(names, ", and ")
	return step
}

// AfterOnlineRecovery returns the steps for backups and sinks that follow PD's online recovery. The
// replication tasks are those of in.Live. It also reads in.URL, in.Tools and in.Loss. If a task
// runs, the first step is of KindStopTasks, and is best done before the recovery.
func AfterOnlineRecovery(in Input) []Step {
	in.MayLose = true
	s := taskSteps{newStepBuilder(in)}
	s.clientsRun = true
	if tasks := s.listTasks(wasRunning, canBePaused); len(tasks) > 0 {
		step := s.newPauseStep(tasks)
		for _, f := range selectTasks(tasks, isChangefeed) {
			step.Commands = append(step.Commands, s.spellChangefeed("pause")(f))
		}
		step.Warnings = explainCommands(step.Commands)
		s.add(step)
	}
	s.addBackupsAndSinks()
	s.explainURL()
	return s.steps
}

// addBackupsAndSinks adds the steps for a cluster that serves, after a loss, a move, or the loss of
// PD. After any other repair, the replication tasks have just continued.
func (s taskSteps) addBackupsAndSinks() {
	s.addDeleteInheritedTasks()
	s.addCopySinks()
	s.addReloadDrainers()
	if s.mayLose() {
		s.addNewFullBackup()
	} else if s.input.Location.HasMoved() {
		s.addContinueLogBackups()
	}
	if s.mayLose() || s.input.Location.HasMoved() {
		s.addContinueChangefeeds()
	}
	s.addRecreateChangefeeds()
	s.addDeleteOldSafePoints()
}

// mayHaveUnknownTasks tells whether the cluster may have had replication tasks of which no record
// is left.
func (s taskSteps) mayHaveUnknownTasks() bool {
	return !s.hasNoTiDB() && !s.pd.KnowsTasks() && !s.input.PD.KnowsTasks() &&
		!s.pdBeforeRecover.KnowsTasks()
}

// addCopySinks adds the step that must precede each step that changes a sink. A sink can be ahead
// of its checkpoint, so the step names all sinks but those whose replication tasks had ended before
// the loss.
func (s taskSteps) addCopySinks() {
	tasks := s.listTasks(hasSink, func(f pdstate.ReplicationTask) bool {
		return !hasEnded(f) || s.input.Loss.Overlaps(f.Start, f.Checkpoint)
	})
	all := slices.Concat(tasks, s.listGoneTasks(hasSink))
	if !s.mayLose() || len(all) == 0 || s.hasDeletedNothing() {
		return
	}
	s.add(Step{Kind: KindAfter, Tasks: tasks,
		What: "Copy the sinks of " + joinNames(all) + " before you change them, and get the " +
			"lost rows back: " + sinksRunbook,
		Why: "a sink may have the only copy of commits that the cluster no longer has"})
}

// hasDeletedNothing tells that a rewind has found no commit to delete, and that nothing else is
// lost. The sinks then still match the cluster, unless that was restored from a backup.
func (s taskSteps) hasDeletedNothing() bool {
	in := s.input
	return in.Repair != nil && in.Repair.ToTime != "" && in.Loss != nil && in.Loss.IsEmpty() &&
		len(in.Loss.Accepted) == 0 && !in.Location.HasMoved() && !s.hasLostPD()
}

// addNewFullBackup adds the steps that replace the backups from before the repair. The log backup
// comes first: a restore needs its log from the moment of the full backup on.
func (s taskSteps) addNewFullBackup() {
	logs := s.listTasks(isOf(pdstate.BR))
	s.addForTasks(Step{What: "Remove the paused log backup, and keep its files",
		Why: "it blocks GC. If it continued, a restore would bring back commits that the " +
			"cluster no longer has", MustNotContinue: true}, logs, s.spellLogBackup("stop"))
	if logs = append(logs, s.listGoneTasks(isOf(pdstate.BR))...); len(logs) > 0 {
		s.add(Step{Kind: KindAfter,
			What: "Start the log backup " + joinNames(logs) + " again, into an empty folder"})
	}
	s.add(Step{Kind: KindAfter, What: "Take a new full backup",
		Warnings: []string{"an incremental backup on top of one from before the repair " +
			"restores wrong data"}})
}

// addContinueChangefeeds adds the steps for the paused changefeeds.
func (s taskSteps) addContinueChangefeeds() {
	tasks := s.listTasks(isChangefeed, not(hasEnded))
	if len(tasks) == 0 {
		return
	}
	running := selectTasks(tasks, wasRunning)
	// A deployment has its own step for the start, before the steps with NeedsClients.
	if !s.input.Tools.StartsClients && !s.clientsRun {
		programs := string(tasks[0].Program)
		if last := tasks[len(tasks)-1].Program; last != tasks[0].Program {
			programs += " and " + string(last)
		}
		s.add(Step{Kind: KindAfter, Tasks: tasks, What: "Start " + programs + ", if it is stopped",
			Why: "the changefeeds stay paused. They block GC until you resume or remove them"})
	}
	add := func(step Step, tasks []pdstate.ReplicationTask, spell taskSpeller) {
		step.NeedsClients = true
		if s.input.Location.HasMoved() {
			step.What = "Only if the original is gone: " + strings.ToLower(step.What[:1]) +
				step.What[1:]
		}
		s.addForTasks(step, tasks, spell)
	}
	resume := s.spellChangefeed("resume --no-confirm")
	if !s.mayLose() || s.hasDeletedNothing() {
		add(Step{What: "Resume the changefeeds that were running", Warnings: []string{"if the " +
			"stores come from an older backup, reload the sinks instead: " + backupsRunbook}},
			running, resume)
		running = nil
	} else {
		add(Step{What: "Keep these changefeeds paused until both clusters have the same rows",
			Warnings: []string{twoWayWarning}}, selectTasks(tasks, isTwoWay),
			s.spellChangefeed("query --simple"))
		tasks, running = selectTasks(tasks, not(isTwoWay)), selectTasks(running, not(isTwoWay))
	}
	revertible := selectTasks(running, s.canRevertSink)
	add(Step{What: "Return each MySQL sink to the recovery point. It then needs no reload",
		Why: "the deleted-rows file has all rows that the rewind has changed",
		Warnings: []string{"if reenter refuses, or " + sinksRunbook + " excludes your case, " +
			"reload that sink instead: " + backupsRunbook}}, revertible, s.spellRevert)
	add(Step{What: "Resume these changefeeds, each only if reenter has returned its sink"},
		revertible, resume)
	stale := selectTasks(running, not(s.canRevertSink))
	add(Step{What: "Reload the sinks of these changefeeds from a new full copy. Then set COPY_TS " +
		"to the timestamp of that copy, and resume them", MustNotContinue: true,
		Warnings: s.explainSettings(selectTasks(stale, s.canSetCheckpoint))},
		selectTasks(stale, s.canSetCheckpoint),
		s.spellChangefeed(`resume --no-confirm --overwrite-checkpoint-ts "${COPY_TS:?}"`))
	add(Step{What: "Note the settings of these changefeeds, and remove them. Then reload their " +
		"sinks from a new full copy, and recreate them", MustNotContinue: true},
		selectTasks(stale, not(s.canSetCheckpoint)), s.spellChangefeed("query"))
	idle := Step{What: "Decide on the changefeeds that were already paused, or had failed",
		Why: "they block GC until you resume or remove them"}
	if s.mayLose() {
		idle.Warnings = []string{"reload the sink before you resume one: " + backupsRunbook}
	}
	add(idle, selectTasks(tasks, isHalted), s.spellChangefeed("query --simple"))
}

// canRevertSink tells whether the deleted-rows file can return the sink of a changefeed to T.
func (s taskSteps) canRevertSink(f pdstate.ReplicationTask) bool {
	return f.IsPlain && s.hasAllChangesInFile()
}

// hasAllChangesInFile tells whether the deleted-rows file has all that the cluster has lost. A
// cluster that has moved may come from a backup, and then lacks commits that no file has.
func (s taskSteps) hasAllChangesInFile() bool {
	in := s.input
	return in.Loss.IsPlainRewind() && in.Repair != nil && in.Repair.DeletedRows != "" &&
		!in.Location.HasMoved()
}

func (s taskSteps) spellRevert(f pdstate.ReplicationTask) string {
	command := hint.Say("`reenter %F --revert`", s.input.Repair.DeletedRows).String()
	if f.Checkpoint != 0 {
		command += " --checkpoint " + f.Checkpoint.String()
	}
	return fmt.Sprintf("%s --host SINK-HOST --port PORT --user USER  # %s", command, f)
}

// canSetCheckpoint tells whether a changefeed can continue from a chosen timestamp.
func (s taskSteps) canSetCheckpoint(f pdstate.ReplicationTask) bool {
	return f.Program == pdstate.TiCDC && !pdstate.Before(s.pd.ClusterVersion, 6, 2)
}

// addRecreateChangefeeds adds the step for the changefeeds that PD no longer has.
func (s taskSteps) addRecreateChangefeeds() {
	gone := s.listGoneTasks(isChangefeed)
	step := Step{Kind: KindAfter, NeedsClients: true,
		What: "Copy the sinks (" + sinksRunbook + "). Then start TiCDC, reload them from a new " +
			"full copy, and recreate the changefeeds"}
	switch unknown := s.mayHaveUnknownTasks(); {
	case s.hasLostPD() && (unknown || len(s.listGoneTasks(canBePaused)) > 0):
		step.What = "PD was lost, so all log backups and changefeeds have ended, and all sinks " +
			"are stale. Start each log backup again. " + step.What
	case !s.mayLose():
		return
	case unknown:
		step.What = "PD is missing records. If other log backups or changefeeds ran, their sinks " +
			"are stale. Start each log backup again. " + step.What
	case len(gone) == 0:
		return
	}
	if len(gone) > 0 {
		step.What += ": " + joinNames(gone)
	}
	if s.input.Location.HasMoved() {
		step.Warnings = []string{"skip this in a copy: the sinks belong to the original"}
	}
	if slices.ContainsFunc(gone, isTwoWay) {
		step.Warnings = append(step.Warnings, twoWayWarning)
	}
	s.add(step)
}

// joinNames lists the first names of replication tasks, each once, and counts the others.
func joinNames(tasks []pdstate.ReplicationTask) string {
	const most = 8
	var names []string
	for _, f := range tasks {
		names = append(names, fmt.Sprintf("%q", f.Name))
	}
	slices.Sort(names)
	return humanize.List(slices.Compact(names), most)
}
