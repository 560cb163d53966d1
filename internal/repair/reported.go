package repair

import (
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// reportedStore stands in for one store during `plan`. That command has no access to the stores,
// only the report files that `collect` has written. So reportedStore answers the driver's calls
// from the report. If only the real store can answer, it returns rpc.ErrUnanswered, and the
// operator carries the question there in a plan file.
type reportedStore struct {
	dir         string
	fingerprint replicastate.Fingerprint
	collectArgs report.ReportQuery // the arguments with which the report was made
	opened      agent.Opened       // the answer to agent.Open

	// These are set if the report has the store's identity.
	report       *report.StoreReport
	clusterPeers func() livePeers

	// These are set otherwise. They are the clues to the lost store id.
	possibleIDs    []uint64
	regionsWithLog []uint64

	// extraRegions are the store's regions that clusterPeers lacks: those in a report without
	// identity, and those that restoreRegions adds.
	extraRegions []raftstate.Region
	// recalledRegions are the lost records that the real store must be given for its next report.
	// They include those that it was given for this report.
	recalledRegions []raftstate.Region
	// outdated means that the driver has restored an id or a region record that the report lacks.
	// The real store must then make a new report: see recall.go.
	outdated bool
}

// reportedStores returns one reportedStore for each store in the reports. A store may have two
// reports: a first one without identity, and a later one with it. They have the same fingerprint,
// and only the later one counts.
func reportedStores(reports *report.Input) (stores []*reportedStore) {
	for _, u := range reports.Unidentified {
		sameStore := func(s *report.StoreReport) bool { return s.Fingerprint == u.Fingerprint }
		if !slices.ContainsFunc(reports.Stores, sameStore) {
			stores = append(stores, newUnidentifiedStore(u))
		}
	}
	sorted := reports.Sorted()
	// Unpack lazily: the driver asks for all regions only if a store has lost records.
	clusterPeers := sync.OnceValue(func() livePeers { return liveOf(sorted.UnpackAll()) })
	for _, s := range sorted.Stores {
		stores = append(stores, newIdentifiedStore(s, clusterPeers))
	}
	return stores
}

func newUnidentifiedStore(u *report.Unidentified) *reportedStore {
	return &reportedStore{
		dir:         strings.TrimPrefix(u.Host+":"+u.Dir, ":"),
		fingerprint: u.Fingerprint,
		collectArgs: report.ReportQuery{ToTS: u.ToTS, SafePoint: u.SafePoint,
			Consistent: u.Consistent},
		opened: agent.Opened{APIVersion: u.APIVersion, RegionsLost: u.RegionsLost,
			Unrecorded: u.Unrecorded},
		possibleIDs:    u.Possible,
		regionsWithLog: u.Logs,
		extraRegions:   u.Regions,
	}
}

func newIdentifiedStore(s *report.StoreReport, clusterPeers func() livePeers) *reportedStore {
	r := &reportedStore{
		dir:         s.DataDir,
		fingerprint: s.Fingerprint,
		collectArgs: report.ReportQuery{ToTS: s.ToTS, SafePoint: s.SafePoint,
			Consistent: s.Consistent},
		opened: agent.Opened{ClusterID: s.ClusterID, StoreID: s.StoreID,
			RegionsLost: s.RegionsLost, Unrecorded: s.Unrecorded},
		report:       s,
		clusterPeers: clusterPeers,
	}
	for api := raftstate.APIV1; api <= raftstate.APIV2; api++ {
		if api.String() == s.APIVersion {
			r.opened.APIVersion = int32(api)
		}
	}
	if s.Recall != nil {
		r.recalledRegions = slices.Clone(s.Recall.Regions)
	}
	return r
}

// openingReplies handle the calls that open and close the store, and restore its lost records.
func (r *reportedStore) openingReplies(f *offlineCluster) []rpc.Reply {
	none := rpc.Empty{}
	return []rpc.Reply{
		agent.FindEarlier.Always(agent.Earlier{}),
		agent.Open.Always(&r.opened),
		agent.Salvage.Always(&r.opened),
		agent.Close.Always(none),
		agent.Regions.Reply(func(rpc.Empty) ([]raftstate.Region, error) {
			return r.regions(),
				nil
		}),
		agent.Identify.Reply(r.identify),
		agent.RestoreRegions.Reply(func(known []raftstate.Region) (rpc.Empty, error) {
			if !f.ignoresRecalls {
				r.restoreRegions(known)
			}
			return none, nil
		}),
	}
}

// planningReplies handle the calls from the report to the preview.
func (r *reportedStore) planningReplies(f *offlineCluster) []rpc.Reply {
	none := rpc.Empty{}
	prepared := func() *agent.Prepared {
		id := r.opened.StoreID
		return &agent.Prepared{Result: &agent.Result{StoreID: id, Dir: r.dir},
			Changes: !f.currentPlan().Store(id).Idle()}
	}
	return []rpc.Reply{
		agent.Report.Reply(func(o collect.Options) (rpc.Empty, error) {
			f.setPlan(nil) // the driver plans anew: forget the last plan and its questions
			if r.outdated || o.Questions != nil {
				return none, rpc.ErrUnanswered
			}
			return none, nil // the driver already has the report from the file
		}),
		agent.TakePlan.Reply(func(sent agent.PlanFile) (rpc.Empty, error) {
			f.setPlan(sent.Plan)
			return none, nil
		}),
		agent.Prepare.Reply(func(agent.Preparation) (*agent.Prepared, error) {
			return prepared(), nil
		}),
		agent.MakePreview.Reply(func(rpc.Empty) (*agent.Prepared, error) {
			if f.currentPlan().ToTS != 0 {
				return nil, rpc.ErrUnanswered // only the store can count the loss of a rewind
			}
			return prepared(), nil
		}),
	}
}

// lossCheckReplies handle the calls of the loss check that need no rows.
func (r *reportedStore) lossCheckReplies(f *offlineCluster) []rpc.Reply {
	return []rpc.Reply{
		losscheck.Describe.Reply(func(keys []raftstate.Key) (losscheck.Description, error) {
			peers := f.affectedPeers(keys)[r.opened.StoreID]
			return losscheck.DescribeReport(r.report, peers, f.reports), nil
		}),
		losscheck.Tables.Reply(func(rpc.Empty) (losscheck.Schema, error) {
			schema := losscheck.Schema{Partial: f.reports.PartialSchemas[r.opened.StoreID],
				Split: f.reports.SplitSchemas[r.opened.StoreID]}
			for _, id := range f.reports.TablesOf[r.opened.StoreID] {
				table, named := f.reports.Tables[id]
				if named {
					schema.Tables = append(schema.Tables, table)
				} else { // no report has its database
					schema.Partial = true
				}
			}
			return schema, nil
		}),
	}
}

// regions returns the descriptors of the store's live replicas, and those that restoreRegions has
// added.
func (r *reportedStore) regions() []raftstate.Region {
	var peers []*report.PeerReport
	if r.report != nil {
		peers = r.clusterPeers()[r.report.StoreID]
	}
	all := make([]raftstate.Region, 0, len(peers)+len(r.extraRegions))
	for _, p := range peers {
		all = append(all, *p.Region)
	}
	return append(all, r.extraRegions...)
}

// identify answers agent.Identify for a store that has lost its id. The id must fit the store's
// regions, and belong to no other store (q.Free). If exactly one id is left, the store
// takes it. Otherwise its StoreID stays 0. Without a cluster id, identify fails.
func (r *reportedStore) identify(q agent.Identity) (*agent.Opened, error) {
	ids := salvage.Narrow(r.possibleIDs, r.regionsWithLog, q.Free, q.Known)
	if q.ClusterID == 0 {
		return nil, agent.LostIdentity(r.dir, ids)
	}
	if len(ids) == 1 {
		r.opened.StoreID = ids[0]
		r.opened.ClusterID, r.opened.APIVersion = q.ClusterID, q.APIVersion
		r.outdated = true
	}
	return &r.opened, nil
}

// restoreRegions takes the descriptors that PD and the other stores know. If one lists a peer on
// this store, and the store has no record of that region, it is added to the recall. The region
// counts as this store's until the new report shows otherwise.
func (r *reportedStore) restoreRegions(known []raftstate.Region) {
	has := newestByID(r.regions(), r.recalledRegions)
	for _, region := range known {
		if _, here := region.PeerOn(r.opened.StoreID); here && has[region.ID].ID == 0 {
			has[region.ID], r.outdated = region, true
			r.recalledRegions = append(r.recalledRegions, region)
			r.extraRegions = append(r.extraRegions, region)
		}
	}
}

// livePeers are the peers with a range, by store.
type livePeers map[uint64][]*report.PeerReport

func liveOf(in report.Input) livePeers {
	live := livePeers{}
	for _, p := range in.Peers {
		if p.Live() {
			live[p.StoreID] = append(live[p.StoreID], p)
		}
	}
	return live
}
