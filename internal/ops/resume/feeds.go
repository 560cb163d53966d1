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

// pauseFeeds carries out a step of KindStopFeeds. It pauses at once, because the operator may
// interrupt the wait for the clients. It repeats that after the wait, because a running TiCDC can
// overwrite the state of a changefeed.
func (r *run) pauseFeeds(ctx context.Context, s restart.Step) error {
	if err := r.pd.PauseFeeds(ctx, s.Feeds); err != nil || !r.isBeforeStartOfTiKV() {
		return err
	}
	if err := r.awaitClients(ctx); err != nil {
		return err
	}
	return r.pd.PauseFeeds(ctx, s.Feeds)
}

// pauseInDeployment tells the deployment of each log backup that a step is about. That is no step
// of its own: it must also follow an isolation, a pause by someone else, and upgradeFeeds.
func (r *run) pauseInDeployment(ctx context.Context) error {
	var tasks []string
	for _, s := range r.saved.Steps {
		for _, f := range s.Feeds {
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

// restoreEarlierStates corrects the states of the feeds in live that resume itself has paused: by
// the isolation of a stopped PD, or in an unfinished run for an earlier repair. stopped is PD as
// the repair has found it, and may be nil.
func (r *run) restoreEarlierStates(live, stopped *pdstate.ClusterState) {
	earlier := slices.Clone(r.feedsBeforeStart)
	if stopped != nil && live.IsIsolated() && earlier == nil { // an interrupted run has isolated PD
		earlier = slices.Clone(stopped.Feeds)
	}
	if m := r.saved; m != nil && m.Finished == "" && r.isBeforeStartOfTiKV() {
		for _, s := range m.Steps {
			earlier = append(earlier, s.Feeds...)
		}
	}
	for i, f := range live.Feeds {
		if f.State == "stopped" && slices.ContainsFunc(earlier,
			func(old pdstate.ReplicationTask) bool { return old.Same(f) && old.State == "" }) {
			live.Feeds[i].State = ""
		}
	}
}

// dropClosedSteps removes the steps that the operator has done since resume has finished, as far as
// the feeds and the safe points in PD show that.
func dropClosedSteps(steps []restart.Step, live *pdstate.ClusterState) []restart.Step {
	open := []restart.Step{}
	for _, s := range steps {
		left, isOpen := s.WithPausedFeeds(live)
		if s.Kind == restart.KindStopFeeds { // left for people, so resume has paused nothing
			left, isOpen = s, len(listRemaining(s.Feeds, live)) > 0
		}
		if isOpen {
			open = append(open, left)
		}
	}
	return open
}

// listRemaining returns the present records of those feeds that PD still has.
func listRemaining(feeds []pdstate.ReplicationTask,
	live *pdstate.ClusterState) []pdstate.ReplicationTask {
	return slices.DeleteFunc(slices.Clone(live.Feeds),
		func(f pdstate.ReplicationTask) bool { return !slices.ContainsFunc(feeds, f.Same) })
}
