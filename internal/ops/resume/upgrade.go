package resume

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file brings the state file of an older release into today's form. No other code knows the
// older forms, or their titles. parseState calls upgrade for each state that it reads. Two parts
// need the repair and the running PD, and follow as soon as the run has read these:
// upgradeClusterID and upgradeSteps. Deployment and Flags may stay empty.

// olderStateFile is the name that the state file had up to release 0.10, in the working directory.
// The cache had a copy, resume-REPAIR.json. A run that continues such a state deletes both.
func olderStateFile(cluster uint64) string { return fmt.Sprintf("resume-%d.json", cluster) }

// olderRuns has the older forms of savedState.StepRuns. The keys of Runs are titles of steps.
type olderRuns struct {
	Runs    map[string]hint.Message `json:"runs,omitempty"`
	Discard hint.Message            `json:"discard,omitempty"`
}

// upgrade makes the changes that need only the file.
func (m *savedState) upgrade() {
	for i := range m.Steps {
		s := &m.Steps[i]
		if s.Run == nil {
			s.Run = m.Runs[s.What]
		}
		// Before Runs, a file had only the command that deletes the undo files.
		if s.Run == nil && s.Discards {
			s.Run = m.Discard
		}
		if s.SavesRows && s.Rewind == nil && m.Loss != nil && m.Loss.Deleted != nil {
			s.Rewind = &restart.Rewind{RepairID: m.PlanID, T: m.Loss.Deleted.T,
				File: plan.DefaultRowsFile(m.Loss.Deleted.T)}
		}
		// A finished run has paused no replication tasks, and has left that to people.
		if m.Finished != "" && !m.PausesTasks &&
			(len(s.Tasks) > 0 || isForPeople(*s) && isOlderTaskStep(*s)) {
			*s = protectCopies(*s)
		}
	}
	m.olderRuns = olderRuns{}
}

// upgradeClusterID fills in the cluster id of an unfinished run, if it can. p may be nil.
//
// tikv-repair 0.2.0 saved only the id of the plan. The cluster id then comes from that plan: either
// p, or the copy in the undo files of a store, which is readable while TiKV runs. The last resort
// is the name of the state file, by which the operator can confirm the cluster.
func (r *run) upgradeClusterID(ctx context.Context, p *plan.Plan, pdCluster uint64) {
	m := r.saved
	if m.ClusterID == 0 && p != nil && p.PlanID == m.PlanID {
		m.ClusterID = p.ClusterID
	}
	for i := 0; m.ClusterID == 0 && i < len(r.dirs.Stores); i++ {
		// After an error, try the next store: one that the plan has not changed may have no undo
		// files.
		if p, err := r.dirs.Outline(ctx, i, m.PlanID); err == nil {
			m.ClusterID = p.ClusterID
		}
	}
	if m.ClusterID == 0 && r.fs.PathBase(r.State) == olderStateFile(pdCluster) {
		m.ClusterID = pdCluster
	}
}

// upgradeSteps completes the steps that the run keeps. An older state has no loss summary and no
// follow-ups, and may start TiDB too late, or although its schema is lost.
func (r *run) upgradeSteps(live *pdstate.ClusterState) {
	m := r.saved
	if m.Loss == nil && m.PlanID == r.Cluster.RepairID && r.Cluster.LossSummary != nil {
		m.Loss = r.Cluster.LossSummary
		if m.Loss.ForbidsTiDB() {
			m.dropStepsOfTiDB()
		}
		in := restart.Input{Loss: m.Loss, URL: r.pd.URL()}
		for _, dir := range r.Dirs {
			in.Stores = append(in.Stores, restart.KeptStore{Dir: dir})
		}
		m.Steps = append(m.Steps, restart.FollowUps(in)...)
	}
	// If people have started TiKV already, a running TiDB still needs its late restart.
	late := slices.IndexFunc(m.Steps,
		func(s restart.Step) bool { return s.What == "Restart all TiDB servers" })
	if late >= 0 && m.lacksStartOfTiDB() && (r.startsTiDB() || r.isBeforeStartOfTiKV()) {
		if late >= m.Done {
			m.Steps = slices.Delete(m.Steps, late, late+1)
		}
		m.insertStartOfTiDB()
	}
	r.upgradeTasks(live)
}

// dropStepsOfTiDB removes the steps that start TiDB, or that need it.
func (m *savedState) dropStepsOfTiDB() {
	needsTiDB := func(s restart.Step) bool {
		return slices.Contains([]restart.Kind{restart.KindStartClients, restart.KindCounters,
			restart.KindJob, restart.KindAfter}, s.Kind)
	}
	done := slices.DeleteFunc(slices.Clone(m.Steps[:m.Done]), needsTiDB)
	m.Steps, m.Done = slices.DeleteFunc(m.Steps, needsTiDB), len(done)
}

// olderTaskSteps begin the titles of the steps for backups and sinks that older releases have left
// to people.
var olderTaskSteps = []string{"Start the log backup ", "Take a new full backup", olderReload,
	"If this cluster is a copy: "}

const olderReload = "Reload the sinks from a new full copy"

func isOlderTaskStep(s restart.Step) bool {
	return s.Kind == restart.KindStopTasks || slices.ContainsFunc(olderTaskSteps,
		func(title string) bool { return strings.HasPrefix(s.What, title) })
}

// upgradeTasks gives an unfinished run today's steps for the replication tasks. If TiKV has started
// already, the pause comes next.
func (r *run) upgradeTasks(live *pdstate.ClusterState) {
	m := r.saved
	if m.PausesTasks || m.Finished != "" {
		return
	}
	m.PausesTasks = true
	var named []pdstate.ReplicationTask
	mayLose := m.Loss.LosesCommits()
	for _, s := range m.Steps {
		named = append(named, s.Tasks...)
		mayLose = mayLose || s.Kind == restart.KindStopTasks
	}
	isMoved := m.OldStores != nil
	if !mayLose && !isMoved {
		return
	}
	pd := *live
	if named != nil && !r.isBeforeStartOfTiKV() { // any other replication task replaces an old one
		pd.Tasks = listRemaining(named, live)
	}
	// Edited selects the short list of steps, which need no plan.
	in := restart.Input{Edited: true, MayLose: mayLose, Live: &pd, URL: r.pd.URL(),
		PD: &pdstate.ClusterState{Tasks: named}, Tools: r.findTools()}
	if isMoved {
		in.Location.Kind = relocation.Moved
	}
	var pause, later []restart.Step
	for _, s := range restart.Steps(in) {
		if s.Kind == restart.KindStopTasks {
			s.Warnings = nil
			pause = append(pause, s)
		} else if s.Kind == restart.KindAfter && !s.Discards && !m.Loss.ForbidsTiDB() {
			later = append(later, s)
		}
	}
	done := slices.DeleteFunc(slices.Clone(m.Steps[:m.Done]), isOlderTaskStep)
	rest := slices.DeleteFunc(slices.Clone(m.Steps[m.Done:]), isOlderTaskStep)
	rest = slices.Insert(rest, max(indexOfStart(rest), 0), pause...)
	m.Steps, m.Done = slices.Concat(done, rest, later), len(done)
}

// protectCopies corrects a step for replication tasks that a finished run has left to people. It
// could delete the keys of tasks without saving them, or overwrite the sinks.
func protectCopies(s restart.Step) restart.Step {
	s.LeftOver = true
	if strings.HasPrefix(s.What, olderReload) {
		s.What = "First copy the sinks (docs/runbooks/sinks.md). " + s.What
	}
	if n := len(s.Commands); n > 0 && strings.Contains(s.Commands[n-1], "/v3/kv/deleterange") {
		deletion := strings.Replace(s.Commands[n-1], " -X POST ", " -fsS -X POST ", 1)
		s.Commands = []string{`f=$(mktemp keys.XXXXXX) && ` +
			strings.Replace(deletion, "/deleterange", "/range", 1) + ` > "$f" && ` + deletion}
		s.Warnings = []string{"the saved file has the credentials of the tasks"}
	}
	return s
}
