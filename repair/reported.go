package repair

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// reportedStore stands in for a store during the command plan, which has only the store's report.
// It answers the questions that a report covers.
//
// The driver may give a damaged store its identity or region records back. These records are a
// recall. The report is then outdated, and the real store must make a new one with the recall.
type reportedStore struct {
	// Unidentified is the report of a store without identity. For other stores it has the
	// fingerprint and the arguments of collect. restoreRegions adds to its Regions.
	plan.Unidentified
	// head is the store's own line of the report, and all returns the peers of all stores. Both are
	// nil if the report has no identity.
	head *plan.StoreReport
	all  func() livePeers
	dir  string
	// state is the answer to agent.Open. identify fills in lost ids.
	state agent.Opened
	// recall has the regions with which the report was made, and those that restoreRegions adds.
	recall plan.Recall
	// outdated is set by identify and restoreRegions when the store gets a record that it lacked
	// for its report.
	outdated bool
}

// livePeers are the peers with a range, by store.
type livePeers map[uint64][]*plan.PeerReport

func liveOf(in plan.Input) livePeers {
	live := livePeers{}
	for _, p := range in.Peers {
		if p.Live() {
			live[p.StoreID] = append(live[p.StoreID], p)
		}
	}
	return live
}

// reportedStores returns the stores of all reports.
func reportedStores(in *plan.Input) (all []*reportedStore) {
	for _, u := range in.Unidentified {
		if !slices.ContainsFunc(in.Stores,
			func(s *plan.StoreReport) bool { return s.Fingerprint == u.Fingerprint }) {
			all = append(all, &reportedStore{Unidentified: *u,
				dir: strings.TrimPrefix(u.Host+":"+u.Dir, ":"),
				state: agent.Opened{APIVersion: u.APIVersion, RegionsLost: u.RegionsLost,
					Unrecorded: u.Unrecorded}})
		}
	}
	sorted := in.Sorted()
	// Only a store that has lost records makes the driver ask for all regions.
	live := sync.OnceValue(func() livePeers { return liveOf(sorted.UnpackAll()) })
	for _, s := range sorted.Stores {
		r := &reportedStore{head: s, all: live, dir: s.DataDir,
			Unidentified: plan.Unidentified{Fingerprint: s.Fingerprint, ToTS: s.ToTS,
				SafePoint: s.SafePoint, Consistent: s.Consistent},
			state: agent.Opened{ClusterID: s.ClusterID, StoreID: s.StoreID,
				RegionsLost: s.RegionsLost, Unrecorded: s.Unrecorded}}
		for api := raftstate.APIV1; api <= raftstate.APIV2; api++ {
			if api.String() == s.APIVersion {
				r.state.APIVersion = int32(api)
			}
		}
		if s.Recall != nil {
			r.recall.Regions = slices.Clone(s.Recall.Regions)
		}
		all = append(all, r)
	}
	return all
}

// replies returns the answers that follow from the report.
func (r *reportedStore) replies(f *files) []ask.Reply {
	none := ask.None{}
	prepared := func() *agent.Prepared {
		id := r.state.StoreID
		return &agent.Prepared{Result: &agent.Result{StoreID: id, Dir: r.dir},
			Changes: !f.poser.Plan.Store(id).Idle()}
	}
	return []ask.Reply{
		agent.FindEarlier.Always(agent.Earlier{}),
		agent.Open.Always(&r.state),
		agent.Salvage.Always(&r.state),
		agent.Close.Always(none),
		agent.Regions.Reply(func(ask.None) ([]raftstate.Region, error) { return r.regions(), nil }),
		agent.Identify.Reply(r.identify),
		agent.RestoreRegions.Reply(func(known []raftstate.Region) (ask.None, error) {
			if !f.noRecalls {
				r.restoreRegions(known)
			}
			return none, nil
		}),
		agent.Report.Reply(func(o report.Options) (ask.None, error) {
			f.setPlan(nil)
			// ErrUnanswered means that the real store must answer, through a plan file.
			if r.outdated || o.Questions != nil {
				return none, ask.ErrUnanswered
			}
			return none, nil // the driver has it
		}),
		agent.TakePlan.Reply(func(sent *agent.SentPlan) (ask.None, error) {
			f.setPlan(sent.Value.Plan)
			return none, nil
		}),
		agent.Prepare.Reply(func(agent.Preparation) (*agent.Prepared, error) {
			return prepared(), nil
		}),
		agent.MakePreview.Reply(func(ask.None) (*agent.Prepared, error) {
			if f.poser.Plan.ToTS != 0 {
				return nil, ask.ErrUnanswered // only the store can count the loss of a rewind
			}
			return prepared(), nil
		}),
		guard.Describe.Reply(func(keys []raftstate.Key) (guard.Description, error) {
			return guard.DescribeReport(r.head, f.affectedPeers(keys)[r.state.StoreID], f.in), nil
		}),
		guard.Tables.Reply(func(ask.None) (guard.Schema, error) {
			schema := guard.Schema{Partial: f.in.PartialSchemas[r.state.StoreID]}
			for _, id := range f.in.TablesOf[r.state.StoreID] {
				schema.Tables = append(schema.Tables, f.in.Tables[id])
			}
			return schema, nil
		}),
	}
}

func (r *reportedStore) regions() []raftstate.Region {
	var peers []*plan.PeerReport
	if r.head != nil {
		peers = r.all()[r.head.StoreID]
	}
	all := make([]raftstate.Region, 0, len(peers)+len(r.Regions))
	for _, p := range peers {
		all = append(all, *p.Region)
	}
	return append(all, r.Regions...)
}

// identify answers agent.Identify. The store takes an id if only one is possible.
func (r *reportedStore) identify(q agent.Identity) (*agent.Opened, error) {
	ids := heal.Narrow(r.Possible, r.Logs, q.Free, q.Known)
	if q.ClusterID == 0 {
		return nil, agent.LostIdentity(r.dir, ids)
	}
	if len(ids) == 1 {
		r.state.ClusterID, r.state.StoreID, r.state.APIVersion = q.ClusterID, ids[0], q.APIVersion
		r.outdated = true
	}
	return &r.state, nil
}

// restoreRegions adds the known regions to the recall that have a peer on this store, and no record
// there. They count as this store's until the new report shows otherwise.
func (r *reportedStore) restoreRegions(known []raftstate.Region) {
	has := newestByID(r.regions(), r.recall.Regions)
	for _, region := range known {
		if _, here := region.PeerOn(r.state.StoreID); here && has[region.ID].ID == 0 {
			has[region.ID], r.outdated = region, true
			r.recall.Regions = append(r.recall.Regions, region)
			r.Regions = append(r.Regions, region)
		}
	}
}

// planForNewReports returns a plan that only asks damaged stores for new reports, with the records
// that they have lost.
func (f *files) planForNewReports(o plan.Options) *plan.Plan {
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: o.PlanID, Tool: o.Tool, Made: o.Made}
	for _, r := range f.outdatedStores() {
		p.ClusterID = r.state.ClusterID
		p.Recalls = append(p.Recalls, *r.newRecall())
		p.Questions = append(p.Questions, r.newReportQuestion(nil))
	}
	return p
}

func (f *files) outdatedStores() []*reportedStore {
	return slices.DeleteFunc(slices.Clone(f.all), func(r *reportedStore) bool {
		return !r.outdated
	})
}

func (r *reportedStore) newRecall() *plan.Recall {
	return &plan.Recall{Fingerprint: r.Fingerprint, StoreID: r.state.StoreID,
		ClusterID: r.state.ClusterID, APIVersion: r.state.APIVersion, Regions: r.recall.Regions}
}

// newReportQuestion returns the question for a new report. recall is nil if the plan has it.
func (r *reportedStore) newReportQuestion(recall *plan.Recall) plan.Question {
	id := r.state.StoreID
	return *plan.AskReport.Pose(fmt.Sprintf("report-%d", id), []uint64{id},
		"the store has lost records that PD or the other stores know", plan.ReportQuery{
			ToTS: r.ToTS, SafePoint: r.SafePoint, Consistent: r.Consistent, Recall: recall})
}

// recalls returns the records with which the reports were made.
func (f *files) recalls() (all []plan.Recall) {
	for _, r := range f.all {
		if r.head != nil && r.head.Recall != nil {
			all = append(all, *r.head.Recall)
		}
	}
	return all
}
