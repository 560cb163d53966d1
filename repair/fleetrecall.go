package repair

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// reported is a store of which only the report is here. It notes the records that identify gives
// it, for a question.
type reported struct {
	plan.Unidentified
	state  Opened
	recall plan.Recall
	asked  bool // recall has more than the store had for its report
}

func (r *reported) Dir() string {
	if r.Unidentified.Host == "" {
		return r.Unidentified.Dir
	}
	return r.Unidentified.Host + ":" + r.Unidentified.Dir
}

func (r *reported) Host() string { return "" }

func (r *reported) Regions(context.Context) ([]raftstate.Region, error) {
	return r.Unidentified.Regions, nil
}

func (r *reported) Identify(_ context.Context, q IdentifyRequest) (*Opened, error) {
	ids := heal.Narrow(r.Possible, r.Logs, q.Free, q.Known)
	if q.ClusterID == 0 {
		return nil, lostIdentity(r.Dir(), ids)
	}
	if len(ids) == 1 {
		r.state.ClusterID, r.state.StoreID, r.state.APIVersion = q.ClusterID, ids[0], q.APIVersion
		r.asked = true
	}
	return &r.state, nil
}

func (r *reported) RestoreRegions(_ context.Context, known []raftstate.Region) error {
	has := byID(r.Unidentified.Regions, r.recall.Regions)
	for _, region := range known {
		if _, here := region.PeerOn(r.state.StoreID); here && has[region.ID].ID == 0 {
			has[region.ID], r.asked = region, true
			r.recall.Regions = append(r.recall.Regions, region)
			// The other stores count it as this store's, until the new report shows otherwise.
			r.Unidentified.Regions = append(r.Unidentified.Regions, region)
		}
	}
	return nil
}

// reportedStores returns all stores of the reports; nil if none has lost records.
func reportedStores(in *plan.Input) (all []*reported) {
	reports := in.Sorted().Stores
	for _, u := range in.Unidentified {
		if !slices.ContainsFunc(reports,
			func(s *plan.StoreReport) bool { return s.Fingerprint == u.Fingerprint }) {
			all = append(all, &reported{Unidentified: *u,
				state: Opened{APIVersion: u.APIVersion, RegionsLost: u.RegionsLost,
					Unrecorded: u.Unrecorded}})
		}
	}
	if all == nil && !slices.ContainsFunc(reports,
		func(s *plan.StoreReport) bool { return s.RegionsLost }) {
		return nil
	}
	live := map[uint64][]raftstate.Region{}
	for _, p := range in.Peers {
		if p.Live() {
			live[p.StoreID] = append(live[p.StoreID], *p.Region)
		}
	}
	for _, s := range reports {
		r := &reported{state: Opened{ClusterID: s.ClusterID, StoreID: s.StoreID,
			RegionsLost: s.RegionsLost, Unrecorded: s.Unrecorded}}
		r.Unidentified = plan.Unidentified{Fingerprint: s.Fingerprint, Regions: live[s.StoreID],
			ToTS: s.ToTS, SafePoint: s.SafePoint, Consistent: s.Consistent}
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

// askRecalled returns a plan that only asks damaged stores for new reports, with the records that
// they have lost. It returns nil if the reports know no such records.
func askRecalled(ctx context.Context, in *plan.Input, o plan.Options) (*plan.Plan, error) {
	all := reportedStores(in)
	by := identifier{pd: in.PD, o: o, say: SayOf(ctx)}
	for _, r := range all {
		by.stores = append(by.stores, identified{r, &r.state})
	}
	if err := by.identify(ctx); err != nil {
		return nil, err
	}
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: o.PlanID, Tool: o.Tool, Made: o.Made}
	for _, r := range all {
		if !r.asked {
			continue
		}
		id := r.state.StoreID
		p.ClusterID = r.state.ClusterID
		p.Recalls = append(p.Recalls, plan.Recall{Fingerprint: r.Fingerprint, StoreID: id,
			ClusterID: r.state.ClusterID, APIVersion: r.state.APIVersion,
			Regions: r.recall.Regions})
		p.Questions = append(p.Questions, *plan.AskReport.Pose(fmt.Sprintf("report-%d", id),
			[]uint64{id}, "the store has lost records that PD or the other stores know",
			plan.ReportQuery{ToTS: r.ToTS, SafePoint: r.SafePoint, Consistent: r.Consistent}))
	}
	if len(p.Questions) == 0 {
		return nil, nil
	}
	return p, nil
}

// keepRecalls adds the records to a plan with which the reports were made.
func keepRecalls(p *plan.Plan, in *plan.Input) {
	for _, s := range in.Sorted().Stores {
		if s.Recall != nil && recallOf(p, s.StoreID) == nil {
			p.Recalls = append(p.Recalls, *s.Recall)
		}
	}
}

func recallOf(p *plan.Plan, store uint64) *plan.Recall {
	for i := range p.Recalls {
		if p.Recalls[i].StoreID == store {
			return &p.Recalls[i]
		}
	}
	return nil
}

// recall gives a store the lost records back with which a plan knows it. It leaves a store without
// an id if the plan does not know it.
func recall(p *plan.Plan, s *scan.Store) error {
	id, err := plannedID(p, s)
	if err != nil || id == 0 {
		return err
	}
	r := recallOf(p, id)
	if r == nil {
		r = &plan.Recall{ClusterID: p.ClusterID, APIVersion: int32(s.Ident.APIVersion)}
	}
	if s.Ident.StoreID == 0 {
		if err := s.Identify(raftstate.StoreIdent{ClusterID: r.ClusterID, StoreID: id,
			APIVersion: raftstate.APIVersion(r.APIVersion)}); err != nil {
			return err
		}
	}
	return heal.RestoreRegions(s, r.Regions)
}

// plannedID returns the id of a store in a plan; 0 if it has none.
func plannedID(p *plan.Plan, s *scan.Store) (uint64, error) {
	if s.Ident.StoreID != 0 {
		return s.Ident.StoreID, nil
	}
	now, err := report.Fingerprint(s)
	if err != nil {
		return 0, err
	}
	for _, r := range p.Recalls {
		if r.Fingerprint == now {
			return r.StoreID, nil
		}
	}
	for _, part := range p.Stores {
		if part.Fingerprint == now {
			return part.StoreID, nil
		}
	}
	// An interrupted apply can have published the raft store, and not yet the identity.
	var record plannedRecord
	if tx, err := edit.Open(s.FS, s.Layout.Dir, p.PlanID); err == nil &&
		tx.Plan(&record) == nil && record.Preview != nil {
		return record.Preview.StoreID, nil
	}
	return 0, nil
}

// reportAgain turns the options of answers into those of a report, if the plan asks for one.
func (o *CollectOptions) reportAgain(store uint64) error {
	for _, q := range o.Questions {
		if plan.AskReport.Is(q) && slices.Contains(q.Stores, store) {
			again, err := plan.AskReport.Argument(q)
			o.ToTS, o.SafePoint, o.Consistent = again.ToTS, again.SafePoint, again.Consistent
			o.Recall = recallOf(o.Plan, store)
			o.Questions, o.PlanID, o.Healed = nil, "", nil
			return err
		}
	}
	return nil
}

// reportUnidentified writes the report of a store without an id.
func reportUnidentified(out io.Writer, s *scan.Store, o report.Options) (err error) {
	u := &plan.Unidentified{Dir: s.Layout.Dir, Host: o.Host, RegionsLost: s.RegionsLost(),
		APIVersion: int32(s.Ident.APIVersion), ToTS: o.ToTS, SafePoint: o.SafePoint,
		Consistent: o.Consistent, Unrecorded: report.Unrecorded(s)}
	if u.Fingerprint, err = report.Fingerprint(s); err != nil {
		return err
	}
	if u.Possible, err = s.PossibleIDs(); err != nil {
		return err
	}
	if u.Logs, err = s.Raft.Regions(); err != nil {
		return err
	}
	if err := s.EachRegion(func(r scan.Region) error {
		if r.Live() {
			u.Regions = append(u.Regions, r.State.Region)
		}
		return nil
	}); err != nil {
		return err
	}
	line, err := plan.MarshalLine(u)
	if err != nil {
		return err
	}
	_, err = out.Write(line)
	return base.IO("write", "the report", err)
}
