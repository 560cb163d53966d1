package resume

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan/restart"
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
