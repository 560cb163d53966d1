package repair

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A damaged store may have lost its identity or region records. PD and the other stores often still
// know them, and their copy is called a recall. `plan` cannot hand the recall to the store
// directly. So the plan file carries it there, and asks the store for a new report.

// planForNewReports returns a plan that only asks damaged stores for new reports, with the records
// that they have lost.
func planForNewReports(outdated []*reportedStore, o plan.Options) *plan.Plan {
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: o.PlanID, Tool: o.Tool, Made: o.Made}
	for _, r := range outdated {
		p.ClusterID = r.opened.ClusterID
		p.Recalls = append(p.Recalls, *r.newRecall())
		p.Questions = append(p.Questions, r.newReportQuestion(nil))
	}
	return p
}

func (f *offlineCluster) outdatedStores() []*reportedStore {
	return slices.DeleteFunc(slices.Clone(f.reported), func(r *reportedStore) bool {
		return !r.outdated
	})
}

func (r *reportedStore) newRecall() *report.Recall {
	return &report.Recall{Fingerprint: r.fingerprint, StoreID: r.opened.StoreID,
		ClusterID: r.opened.ClusterID, APIVersion: r.opened.APIVersion, Regions: r.recalledRegions}
}

// newReportQuestion returns the question that asks the store for a new report, with the same
// arguments as before. Pass a nil recall if Plan.Recalls already carries it.
func (r *reportedStore) newReportQuestion(recall *report.Recall) report.Request {
	id := r.opened.StoreID
	query := r.collectArgs
	query.Recall = recall
	return *report.AskReport.Pose(fmt.Sprintf("report-%d", id), []uint64{id},
		"the store has lost records that PD or the other stores know", query)
}

// recalls returns the recalls that the stores were given for their present reports.
func (f *offlineCluster) recalls() (all []report.Recall) {
	for _, r := range f.reported {
		if r.report != nil && r.report.Recall != nil {
			all = append(all, *r.report.Recall)
		}
	}
	return all
}
