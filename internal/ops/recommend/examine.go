package recommend

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// examiner fills a recommender. Only it makes dry runs, and changes fields.
type examiner struct {
	recommender
	planner Planner
}

func newExaminer(f Facts, p Planner) *examiner {
	f.Stores = cloneResults(f.Stores)
	return &examiner{planner: p, recommender: recommender{Facts: f, joined: f.IsCluster(),
		findStoppedOthers: p.FindStoppedOthers}}
}

// cloneResults returns copies whose problems can change.
func cloneResults(stores []*check.CheckResult) (copies []*check.CheckResult) {
	for _, s := range stores {
		own := *s
		own.Problems, own.More = slices.Clone(s.Problems), maps.Clone(s.More)
		copies = append(copies, &own)
	}
	return copies
}

// examine sets all fields. It fails only if a dry run is interrupted.
func (e *examiner) examine() error {
	for _, s := range e.Stores {
		if s.Running && e.IsBeforeStart {
			s.Problems, s.More = nil, nil
		}
		e.takeSetupProblems(s)
	}
	e.unrepaired = e.findUnrepaired()
	if err := e.planRepair(); err != nil {
		return err
	}
	if e.unrepaired != nil {
		e.crossCheck.Add(e.unrepaired)
	}
	e.compareWithDeployment()
	return nil
}

// planRepair compares the directories, and plans the repair that they may need.
func (e *examiner) planRepair() error {
	switch {
	case len(e.Stores) == 0:
		e.joinPD()
		if e.hasSplitPD() {
			e.compareDirs()
			e.crossCheck.Add(restart.IDProblems(e.pdSummary, 0)...)
		}
		e.findNoData()
		return nil
	case len(e.GivenDirs) == 1 && !e.joined:
		return e.diagnoseStore()
	case e.Checksums:
		return e.diagnose()
	}
	e.compareDirs()
	e.findNoData()
	if e.noData != nil {
		return nil
	}
	if err := e.diagnose(); err != nil {
		return err
	}
	if e.pdSummary != nil {
		if effects := e.DescribeRelaxed(e.pdSummary); effects != "" {
			e.crossCheck.Add(&problem.RelaxedReplicas{Effects: effects})
		}
	}
	e.checkAdmission()
	e.findStoresOlderThanGC()
	// The planner gives up the stores that PD has removed. That is no reason for a repair while
	// they can return.
	if e.unfit != nil && len(e.admission.Returning) == 0 {
		e.crossCheck.Add(e.unfit)
	}
	return nil
}

// compareDirs finds the problems between the stores, and between them and PD.
func (e *examiner) compareDirs() {
	e.compared = true
	t := &e.crossCheck
	*t = check.Together{More: map[string]uint64{}, NotChecked: []string{}}
	own := e.setOtherStoresAside()
	if e.joined {
		*t = *check.CheckTogether(own, len(e.StoreDirs)-len(e.Stores))
		if e.setup.otherStores != nil {
			t.Add(check.FindClusterMix(e.Stores))
		}
		t.Add(e.Replicas.Problems...)
		t.NotChecked = append(t.NotChecked, e.Replicas.NotChecked...)
	}
	if e.HasRunningStore() { // the stores were read at different moments
		t.Problems = slices.DeleteFunc(t.Problems,
			func(p problem.Problem) bool { return !isAboutMissing(p) })
	}
	if e.Nodes.Live.hasRunningPD() {
		t.NotChecked = append(t.NotChecked, "the files of PD: it runs")
	} else {
		t.WithPD(e.setOtherPDsAside(slices.Clone(e.PD)), own)
	}
}
