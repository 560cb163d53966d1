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

// reportedStore plays the role of one store for the repair driver, during the command plan. That
// command has no access to the stores, only the report files that collect has written. So
// reportedStore answers the driver's calls from the report. If only the real store can answer, it
// returns ask.ErrUnanswered, and the operator carries the question there in a plan file.
//
// A damaged store may have lost its identity or region records. The driver then supplies them from
// PD and the other stores: a recall. The report was made without these records, so it is now
// outdated. The plan asks the real store for a new report, made with the recall.
type reportedStore struct {
	// Unidentified is the report of a store without identity. For other stores it has the
	// fingerprint and the arguments of collect. restoreRegions adds to its Regions.
	plan.Unidentified
	// report is the store's own line of the report, and all returns the peers of all stores. Both
	// are nil if the report has no identity.
	report       *plan.StoreReport
	clusterPeers func() livePeers
	dir          string
	// opened is the answer to agent.Open. identify fills in lost ids.
	opened agent.Opened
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

// reportedStores returns one reportedStore for each store in the reports. A store may have two
// reports: a first one without identity, and a later one with it. They have the same fingerprint,
// and only the later one counts.
func reportedStores(in *plan.Input) (all []*reportedStore) {
	for _, u := range in.Unidentified {
		if !slices.ContainsFunc(in.Stores,
			func(s *plan.StoreReport) bool { return s.Fingerprint == u.Fingerprint }) {
			all = append(all, &reportedStore{Unidentified: *u,
				dir: strings.TrimPrefix(u.Host+":"+u.Dir, ":"),
				opened: agent.Opened{APIVersion: u.APIVersion, RegionsLost: u.RegionsLost,
					Unrecorded: u.Unrecorded}})
		}
	}
	sorted := in.Sorted()
	// Only a store that has lost records makes the driver ask for all regions.
	live := sync.OnceValue(func() livePeers { return liveOf(sorted.UnpackAll()) })
	for _, s := range sorted.Stores {
		r := &reportedStore{report: s, clusterPeers: live, dir: s.DataDir,
			Unidentified: plan.Unidentified{Fingerprint: s.Fingerprint, ToTS: s.ToTS,
				SafePoint: s.SafePoint, Consistent: s.Consistent},
			opened: agent.Opened{ClusterID: s.ClusterID, StoreID: s.StoreID,
				RegionsLost: s.RegionsLost, Unrecorded: s.Unrecorded}}
		for api := raftstate.APIV1; api <= raftstate.APIV2; api++ {
			if api.String() == s.APIVersion {
				r.opened.APIVersion = int32(api)
			}
		}
		if s.Recall != nil {
			r.recall.Regions = slices.Clone(s.Recall.Regions)
		}
		all = append(all, r)
	}
	return all
}

// replies returns the handlers for the driver's calls to this store. Always gives a fixed answer,
// and Reply computes one. f is the state that all reported stores share. f.poser.Plan is the plan
// that the driver has sent last, with TakePlan.
func (r *reportedStore) replies(f *offlineCluster) []ask.Reply {
	none := ask.None{}
	prepared := func() *agent.Prepared {
		id := r.opened.StoreID
		return &agent.Prepared{Result: &agent.Result{StoreID: id, Dir: r.dir},
			Changes: !f.poser.Plan.Store(id).Idle()}
	}
	return []ask.Reply{
		agent.FindEarlier.Always(agent.Earlier{}),
		agent.Open.Always(&r.opened),
		agent.Salvage.Always(&r.opened),
		agent.Close.Always(none),
		agent.Regions.Reply(func(ask.None) ([]raftstate.Region, error) { return r.regions(), nil }),
		agent.Identify.Reply(r.identify),
		agent.RestoreRegions.Reply(func(known []raftstate.Region) (ask.None, error) {
			// ignoresRecalls is set during an attempt to plan without the lost records, which would
			// save the operator from collecting new reports.
			if !f.ignoresRecalls {
				r.restoreRegions(known)
			}
			return none, nil
		}),
		agent.Report.Reply(func(o report.Options) (ask.None, error) {
			f.setPlan(nil) // the driver plans anew: forget the last plan and its questions
			// ErrUnanswered means that the real store must answer, through a plan file.
			if r.outdated || o.Questions != nil {
				return none, ask.ErrUnanswered
			}
			return none, nil // the driver already has the report from the file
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
			return guard.DescribeReport(r.report, f.affectedPeers(keys)[r.opened.StoreID],
				f.reports), nil
		}),
		guard.Tables.Reply(func(ask.None) (guard.Schema, error) {
			schema := guard.Schema{Partial: f.reports.PartialSchemas[r.opened.StoreID]}
			for _, id := range f.reports.TablesOf[r.opened.StoreID] {
				schema.Tables = append(schema.Tables, f.reports.Tables[id])
			}
			return schema, nil
		}),
	}
}

// regions returns the descriptors of the store's live replicas, and those that restoreRegions has
// added.
func (r *reportedStore) regions() []raftstate.Region {
	var peers []*plan.PeerReport
	if r.report != nil {
		peers = r.clusterPeers()[r.report.StoreID]
	}
	all := make([]raftstate.Region, 0, len(peers)+len(r.Regions))
	for _, p := range peers {
		all = append(all, *p.Region)
	}
	return append(all, r.Regions...)
}

// identify answers agent.Identify for a store that has lost its id. The id must fit the store's
// regions (r.Possible), and belong to no other store (q.Free). If exactly one id is left, the store
// takes it. Otherwise its StoreID stays 0. Without a cluster id, identify fails.
func (r *reportedStore) identify(q agent.Identity) (*agent.Opened, error) {
	ids := heal.Narrow(r.Possible, r.Logs, q.Free, q.Known)
	if q.ClusterID == 0 {
		return nil, agent.LostIdentity(r.dir, ids)
	}
	if len(ids) == 1 {
		r.opened.ClusterID, r.opened.StoreID, r.opened.APIVersion = q.ClusterID, ids[0],
			q.APIVersion
		r.outdated = true
	}
	return &r.opened, nil
}

// restoreRegions takes the descriptors that PD and the other stores know. If one lists a peer on
// this store, and the store has no record of that region, it is added to the recall. The region
// counts as this store's until the new report shows otherwise.
func (r *reportedStore) restoreRegions(known []raftstate.Region) {
	has := newestByID(r.regions(), r.recall.Regions)
	for _, region := range known {
		if _, here := region.PeerOn(r.opened.StoreID); here && has[region.ID].ID == 0 {
			has[region.ID], r.outdated = region, true
			r.recall.Regions = append(r.recall.Regions, region)
			r.Regions = append(r.Regions, region)
		}
	}
}

// planForNewReports returns a plan that only asks damaged stores for new reports, with the records
// that they have lost.
func (f *offlineCluster) planForNewReports(o plan.Options) *plan.Plan {
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: o.PlanID, Tool: o.Tool, Made: o.Made}
	for _, r := range f.outdatedStores() {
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

func (r *reportedStore) newRecall() *plan.Recall {
	return &plan.Recall{Fingerprint: r.Fingerprint, StoreID: r.opened.StoreID,
		ClusterID: r.opened.ClusterID, APIVersion: r.opened.APIVersion, Regions: r.recall.Regions}
}

// newReportQuestion returns the question that asks the store for a new report, with the same
// arguments as before. Pass a nil recall if Plan.Recalls already carries it.
func (r *reportedStore) newReportQuestion(recall *plan.Recall) plan.Question {
	id := r.opened.StoreID
	return *plan.AskReport.Pose(fmt.Sprintf("report-%d", id), []uint64{id},
		"the store has lost records that PD or the other stores know", plan.ReportQuery{
			ToTS: r.ToTS, SafePoint: r.SafePoint, Consistent: r.Consistent, Recall: recall})
}

// recalls returns the records with which the reports were made.
func (f *offlineCluster) recalls() (all []plan.Recall) {
	for _, r := range f.reported {
		if r.report != nil && r.report.Recall != nil {
			all = append(all, *r.report.Recall)
		}
	}
	return all
}
