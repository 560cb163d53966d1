package resume

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// After a loss, resume pauses the log backups and changefeeds. The steps in its state file keep
// their earlier states, so that the operator resumes only those that were running.

// findTools returns how the operator's shell reaches PD, from any directory.
func (r *run) findTools() (tools restart.Tools) {
	if r.Tools != nil {
		tools = r.Tools()
	}
	absolute := func(file string) string {
		if path, err := fsys.Abs(file); err == nil && file != "" {
			return path
		}
		return file
	}
	tools.CACert, tools.Cert, tools.Key = absolute(r.CACert), absolute(r.Cert), absolute(r.Key)
	return tools
}

// pauseTasks carries out a step of KindStopTasks. It pauses at once, because the operator may
// interrupt the wait for the clients. It repeats that after the wait, because a running TiCDC can
// overwrite the state of a changefeed.
func (r *run) pauseTasks(ctx context.Context, s restart.Step) error {
	if err := r.pd.PauseTasks(ctx, s.Tasks); err != nil || !r.isBeforeStartOfTiKV() {
		return err
	}
	if err := r.awaitClients(ctx); err != nil {
		return err
	}
	return r.pd.PauseTasks(ctx, s.Tasks)
}

// pauseInDeployment tells the deployment of each log backup that a step is about. That is no step
// of its own: it must also follow an isolation, a pause by someone else, and upgradeTasks.
func (r *run) pauseInDeployment(ctx context.Context) error {
	var tasks []string
	for _, s := range r.saved.Steps {
		for _, f := range s.Tasks {
			if f.Program == pdstate.BR && !slices.Contains(tasks, f.Name) {
				tasks = append(tasks, f.Name)
			}
		}
	}
	if tasks == nil || r.Launcher == nil || r.Launcher.PauseLogBackups == nil {
		return nil
	}
	return r.Launcher.PauseLogBackups(ctx, tasks)
}

// restoreEarlierStates corrects the states of the replication tasks in live that resume itself has
// paused: by the isolation of a stopped PD, or in an unfinished run for an earlier repair. stopped
// is PD as the repair has found it, and may be nil.
func (r *run) restoreEarlierStates(live, stopped *pdstate.ClusterState) {
	earlier := slices.Clone(r.tasksBeforeStart)
	if stopped != nil && live.IsIsolated() && earlier == nil { // an interrupted run has isolated PD
		earlier = slices.Clone(stopped.Tasks)
	}
	if m := r.saved; m != nil && m.Finished == "" && r.isBeforeStartOfTiKV() {
		for _, s := range m.Steps {
			earlier = append(earlier, s.Tasks...)
		}
	}
	for i, f := range live.Tasks {
		if f.State == "stopped" && slices.ContainsFunc(earlier,
			func(old pdstate.ReplicationTask) bool { return old.Same(f) && old.State == "" }) {
			live.Tasks[i].State = ""
		}
	}
}

// dropClosedSteps removes the steps that the operator has done since resume has finished, as far as
// the replication tasks and the safe points in PD show that.
func dropClosedSteps(steps []restart.Step, live *pdstate.ClusterState) []restart.Step {
	open := []restart.Step{}
	for _, s := range steps {
		left, isOpen := s.WithPausedTasks(live)
		if s.Kind == restart.KindStopTasks { // left for people, so resume has paused nothing
			left, isOpen = s, len(listRemaining(s.Tasks, live)) > 0
		}
		if isOpen {
			open = append(open, left)
		}
	}
	return open
}

// listRemaining returns the present records of those replication tasks that PD still has.
func listRemaining(tasks []pdstate.ReplicationTask,
	live *pdstate.ClusterState) []pdstate.ReplicationTask {
	return slices.DeleteFunc(slices.Clone(live.Tasks),
		func(f pdstate.ReplicationTask) bool { return !slices.ContainsFunc(tasks, f.Same) })
}
