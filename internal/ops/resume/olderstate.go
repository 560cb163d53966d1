package resume

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// updateStateOfOlderRelease completes r.saved if an older release has written it. Such a state has
// no loss summary and no follow-ups, and may start TiDB too late, or although its schema is lost.
func (r *run) updateStateOfOlderRelease() {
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
		followUps := restart.FollowUps(in)
		m.noteRuns(followUps)
		m.Steps = append(m.Steps, followUps...)
	}
	if m.Finished == "" && !m.Loss.ForbidsTiDB() {
		// On Kubernetes (Holds), resume starts TiDB only if the Launcher has a TiDB to start. After
		// a hold of one store, TiDB has never stopped.
		startsTiDB := r.Launcher != nil && (r.Launcher.TiDB != nil || !r.Launcher.Holds)
		m.Steps = restart.WithStartOfTiDB(m.Steps, m.Done, startsTiDB)
	}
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

// olderFeedSteps begin the titles of the steps for backups and sinks that older releases have left
// to people.
var olderFeedSteps = []string{"Start the log backup ", "Take a new full backup", olderReload,
	"If this cluster is a copy: "}

const olderReload = "Reload the sinks from a new full copy"

func isOlderFeedStep(s restart.Step) bool {
	return s.Kind == restart.KindStopFeeds || slices.ContainsFunc(olderFeedSteps,
		func(title string) bool { return strings.HasPrefix(s.What, title) })
}

// updateFeedsOfOlderRelease gives an unfinished run of an older release today's steps for the
// feeds. If TiKV has started already, the pause comes next.
func (r *run) updateFeedsOfOlderRelease(live *pdstate.ClusterState) {
	m := r.saved
	if m.PausesFeeds || m.Finished != "" {
		return
	}
	m.PausesFeeds = true
	var named []pdstate.ReplicationTask
	mayLose := m.Loss.LosesCommits()
	for _, s := range m.Steps {
		named = append(named, s.Feeds...)
		mayLose = mayLose || s.Kind == restart.KindStopFeeds
	}
	isMoved := m.OldStores != nil
	if !mayLose && !isMoved {
		return
	}
	pd := *live
	if named != nil && !r.isBeforeStartOfTiKV() { // any other feed replaces an old one
		pd.Feeds = listRemaining(named, live)
	}
	// Edited selects the short list of steps, which need no plan.
	in := restart.Input{Edited: true, MayLose: mayLose, Live: &pd, URL: r.pd.URL(),
		PD: &pdstate.ClusterState{Feeds: named}, Tools: r.findTools()}
	if isMoved {
		in.Location.Kind = relocation.Moved
	}
	var pause, later []restart.Step
	for _, s := range restart.Steps(in) {
		if s.Kind == restart.KindStopFeeds {
			s.Warnings = nil
			pause = append(pause, s)
		} else if s.Kind == restart.KindAfter && !s.Discards && !m.Loss.ForbidsTiDB() {
			later = append(later, s)
		}
	}
	done := slices.DeleteFunc(slices.Clone(m.Steps[:m.Done]), isOlderFeedStep)
	rest := slices.DeleteFunc(slices.Clone(m.Steps[m.Done:]), isOlderFeedStep)
	rest = slices.Insert(rest, max(indexOfStart(rest), 0), pause...)
	m.Steps, m.Done = slices.Concat(done, rest, later), len(done)
}

// protectCopies corrects the steps that a finished run of an older release has left to people.
// These could delete the keys of feeds without saving them, and overwrite the sinks.
func protectCopies(steps []restart.Step) {
	for i, s := range steps {
		if strings.HasPrefix(s.What, olderReload) {
			steps[i].What = "First copy the sinks (docs/runbooks/sinks.md). " + s.What
		}
		if !isOlderFeedStep(s) || len(s.Commands) == 0 {
			continue
		}
		if last := s.Commands[len(s.Commands)-1]; strings.Contains(last, "/v3/kv/deleterange") {
			deletion := strings.Replace(last, " -X POST ", " -fsS -X POST ", 1)
			steps[i].Commands = []string{`f=$(mktemp keys.XXXXXX) && ` +
				strings.Replace(deletion, "/deleterange", "/range", 1) + ` > "$f" && ` + deletion}
			steps[i].Warnings = []string{"the saved file has the credentials of the tasks"}
		}
	}
}
