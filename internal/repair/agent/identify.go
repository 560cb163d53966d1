package agent

import (
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Damage can destroy the identity record of a store (its cluster id and store id), and records of
// its regions. This file restores them in the store's view. The sources are the peers of its own
// regions, PD, the other stores, or a plan.
//
// The id is found by elimination. For example, the store has one region with peers on the stores 1,
// 2 and 3, and another with peers on 2, 3 and 4. So it is store 2 or 3. If another directory is
// store 2, it is store 3. Until the id is found, Ident.StoreID is 0.

// Identity is the argument of Identify: the facts about the cluster that narrow down a store's id.
type Identity struct {
	// ClusterID is 0 if the store has to find its id from its own regions, or else fail.
	ClusterID  uint64
	APIVersion int32
	Free       []uint64           // the ids that no other store has; nil: unknown
	Known      []raftstate.Region // the descriptors that PD and the other stores have
}

// Identify gives a store its lost identity back, if only one id fits.
var Identify = rpc.New("store/identify", (*agent).identify).Checked(rpc.NotNil)

func (a *agent) identify(_ context.Context, r Identity) (*Opened, error) {
	if err := identify(a.opened.Store, r); err != nil {
		return nil, a.explainStop(a.explainUnreadable(err))
	}
	a.opened.problems = collect.StoreProblems(a.opened.Store)
	return a.state(), nil
}

// Regions returns the descriptors of the live replicas.
var Regions = rpc.New("store/regions", (*agent).regions)

func (a *agent) regions(context.Context, rpc.Empty) (live []raftstate.Region, _ error) {
	for _, r := range a.opened.LiveRegions() {
		live = append(live, r.State.Region)
	}
	return live, nil
}

// Rewound has the arguments of scan.Store.HashRewound.
type Rewound struct {
	T           mvcc.TS
	WithCommits []uint64
}

// HashRewound returns, by region id, a hash of the records that a rewind deletes.
var HashRewound = rpc.New("store/hash-rewound", (*agent).hashRewound)

func (a *agent) hashRewound(_ context.Context, r Rewound) (map[uint64]uint64, error) {
	hashes, err := a.opened.HashRewound(r.T, r.WithCommits)
	return hashes, a.explainStop(err)
}

// RestoreRegions takes lost region records from the given descriptors.
var RestoreRegions = rpc.New("store/restore-regions", (*agent).restoreRegions)

func (a *agent) restoreRegions(_ context.Context, known []raftstate.Region) (rpc.Empty, error) {
	err := salvage.RestoreRegions(a.opened.Store, known, a.job.Mend != nil)
	if err == nil {
		a.opened.problems = collect.StoreProblems(a.opened.Store)
	}
	return rpc.Empty{}, a.explainStop(err)
}

// identifyByRegions gives a store the only id that fits its regions. Its cluster stays unknown,
// which is enough for a report. It returns all ids that fit.
func identifyByRegions(s *scan.Store) ([]uint64, error) {
	ids, err := s.PossibleIDs()
	if err == nil && len(ids) == 1 {
		s.Ident.StoreID = ids[0]
	}
	return ids, err
}

// LostIdentity returns the error for a store whose id cannot be found. possible are the ids that
// fit.
func LostIdentity(dir string, possible []uint64) error {
	p := &problem.LostIdentity{Dir: dir, Candidates: possible}
	return &errs.Error{Class: errs.ErrMendable, Op: "read store identity", Path: dir,
		Reason: problem.What(p), Advice: problem.Advice(p)}
}

// identify gives a store its lost identity back, if only one id fits. If several fit and r names
// the cluster, the store stays without an id, and there is no error.
func identify(s *scan.Store, r Identity) error {
	if r.ClusterID == 0 {
		ids, err := identifyByRegions(s)
		if err == nil && len(ids) != 1 {
			return LostIdentity(s.Layout.Dir, ids)
		}
		return err
	}
	ids, err := salvage.Candidates(s, r.Free, r.Known)
	if err != nil || len(ids) != 1 {
		return err
	}
	return s.Identify(raftstate.StoreIdent{ClusterID: r.ClusterID, StoreID: ids[0],
		APIVersion: raftstate.APIVersion(r.APIVersion)})
}

// StoresOf returns the stores of TiKV that PD knows.
func StoresOf(pds []*report.PDReport) map[uint64]bool {
	out := map[uint64]bool{}
	for _, pd := range pds {
		for _, s := range pd.Stores {
			if s.State != pdstate.StoreTombstone && !s.TiFlash() {
				out[s.ID] = true
			}
		}
	}
	return out
}

// identifyAlone looks for a lost identity without the other stores, from PD and the store's own
// regions. If no single id fits, the store stays without an id, and there is no error.
func identifyAlone(s *scan.Store, pds []*report.PDReport) error {
	if s.Ident.StoreID != 0 {
		return nil
	}
	for _, pd := range pds {
		err := identify(s, Identity{ClusterID: pd.ClusterID, Known: pd.Regions,
			APIVersion: int32(s.Ident.APIVersion), Free: slices.Sorted(maps.Keys(StoresOf(pds)))})
		if err != nil || s.Ident.StoreID != 0 {
			return err
		}
	}
	_, err := identifyByRegions(s)
	return err
}

// identifyByPlan gives a store its lost identity and region records from a plan that was made from
// its report. It fails if the store still has no id.
func identifyByPlan(p *plan.Plan, s *scan.Store) error {
	if err := restoreRecords(p, s); err != nil {
		return err
	}
	if s.Ident.StoreID == 0 {
		return LostIdentity(s.Layout.Dir, nil)
	}
	return nil
}

// recallOf returns the lost records of a store, as the plan has them from PD and the other stores;
// nil if it has none.
func recallOf(p *plan.Plan, store uint64) *report.Recall {
	for i := range p.Recalls {
		if p.Recalls[i].StoreID == store {
			return &p.Recalls[i]
		}
	}
	return nil
}

// restoreRecords gives a store its lost identity and region records from a plan. If the plan does
// not know the store, the store stays without an id.
func restoreRecords(p *plan.Plan, s *scan.Store) error {
	id, err := plannedID(p, s)
	if err != nil || id == 0 {
		return err
	}
	r := recallOf(p, id)
	if r == nil {
		r = &report.Recall{ClusterID: p.ClusterID, APIVersion: int32(s.Ident.APIVersion)}
	}
	if s.Ident.StoreID == 0 {
		if err := s.Identify(raftstate.StoreIdent{ClusterID: r.ClusterID, StoreID: id,
			APIVersion: raftstate.APIVersion(r.APIVersion)}); err != nil {
			return err
		}
	}
	const forMend = false
	return salvage.RestoreRegions(s, r.Regions, forMend)
}

// plannedID returns the id of a store. If the store has lost its id, plannedID looks for the
// store's fingerprint in the plan. It returns 0 if the id stays unknown.
func plannedID(p *plan.Plan, s *scan.Store) (uint64, error) {
	if s.Ident.StoreID != 0 {
		return s.Ident.StoreID, nil
	}
	current, err := collect.Fingerprint(s)
	if err != nil {
		return 0, err
	}
	for _, r := range p.Recalls {
		if r.Fingerprint == current {
			return r.StoreID, nil
		}
	}
	for _, part := range p.Stores {
		if part.Fingerprint == current {
			return part.StoreID, nil
		}
	}
	// An interrupted apply can have published the raft store, and not yet the identity.
	// Its undo files then name the store. Without readable undo files, the id stays unknown.
	tx, err := journal.Open(s.FS, s.Layout.Dir, p.PlanID)
	if err != nil {
		return 0, nil
	}
	var record undoRecord
	if err := tx.Plan(&record); err != nil || record.Preview == nil {
		return 0, nil
	}
	return record.Preview.StoreID, nil
}
