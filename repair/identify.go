package repair

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// identifyByRegions gives a store the only id that fits its regions. Its cluster stays unknown,
// which is enough for a report. If several ids fit, identifyByRegions returns an error.
func identifyByRegions(s *scan.Store) error {
	ids, err := s.PossibleIDs()
	if err != nil {
		return err
	}
	if len(ids) != 1 {
		return lostIdentity(s, ids)
	}
	s.Ident.StoreID = ids[0]
	return nil
}

func lostIdentity(s *scan.Store, possible []uint64) error {
	p := &problem.LostIdentity{Dir: s.Layout.Dir, Candidates: possible}
	return &base.Error{Class: base.ErrCorrupt, Op: "read store identity", Path: s.Layout.Dir,
		Reason: problem.What(p), Advice: problem.Advice(p)}
}

// identify gives damaged stores the records back that PD and the other stores know: the identity,
// and the records of regions that no other store has.
func (t *together) identify() error {
	known, elsewhere := t.regionsOf(nil)
	for again := true; again; { // one id less for the others
		again = false
		for _, s := range t.stores {
			if s.Ident.StoreID != 0 {
				continue
			}
			ids, err := heal.Candidates(s.Store, t.freeIDs(elsewhere), known)
			if err != nil {
				return t.stoppedAt(s.Layout.Dir, err)
			}
			cluster, api := t.clusterOf(s)
			if len(ids) != 1 || cluster == 0 {
				continue
			}
			if err := s.Identify(raftstate.StoreIdent{ClusterID: cluster, StoreID: ids[0],
				APIVersion: api}); err != nil {
				return t.stoppedAt(s.Layout.Dir, err)
			}
			t.o.Say("%s has lost its identity: it is store %d", s.Layout.Dir, ids[0])
			again = true
		}
	}
	for _, s := range t.stores {
		dir := s.Layout.Dir
		if s.Ident.StoreID == 0 {
			if err := identifyByRegions(s.Store); err != nil {
				return t.stoppedAt(dir, t.unreadable(dir, "ID", err))
			}
		}
		if !s.RegionsLost() {
			continue
		}
		var lost []raftstate.Region
		_, others := t.regionsOf(s)
		for _, pd := range t.o.PD {
			for _, r := range pd.Regions {
				if _, ok := others[r.ID]; !ok {
					lost = append(lost, r)
				}
			}
		}
		if err := heal.RestoreRegions(s.Store, lost); err != nil {
			return t.stoppedAt(dir, err)
		}
	}
	return nil
}

// regionsOf returns the regions that PD and the opened stores know, and the live ones on all stores
// but one.
func (t *together) regionsOf(but *opened) (known []raftstate.Region,
	live map[uint64]raftstate.Region) {
	live = map[uint64]raftstate.Region{}
	for _, s := range t.stores {
		for _, r := range s.Regions {
			if s != but && r.Live() {
				live[r.ID] = r.State.Region
			}
		}
	}
	known = slices.Collect(maps.Values(live))
	for _, pd := range t.o.PD {
		known = append(known, pd.Regions...)
	}
	return known, live
}

// freeIDs returns the ids of stores that are neither opened nor lost; nil if nobody knows them.
func (t *together) freeIDs(live map[uint64]raftstate.Region) []uint64 {
	free := storesOf(t.o.PD)
	if len(free) == 0 {
		for _, r := range live {
			for _, p := range r.Peers {
				free[p.StoreID] = true
			}
		}
	}
	if len(free) == 0 {
		return nil
	}
	for _, s := range t.stores {
		delete(free, s.Ident.StoreID)
	}
	for _, id := range slices.Concat(t.o.Plan.FailedStores, t.o.Plan.TiFlashStores) {
		delete(free, id)
	}
	return append([]uint64{}, slices.Sorted(maps.Keys(free))...)
}

// storesOf returns the stores of TiKV that PD knows.
func storesOf(pds []*plan.PDReport) map[uint64]bool {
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

// clusterOf returns the cluster of a store without identity, and the form of its keys.
func (t *together) clusterOf(s *opened) (uint64, raftstate.APIVersion) {
	for _, other := range t.stores {
		if other.Ident.StoreID != 0 {
			return other.Ident.ClusterID, other.Ident.APIVersion
		}
	}
	for _, pd := range t.o.PD {
		return pd.ClusterID, s.Ident.APIVersion
	}
	return 0, 0
}

// identifyAlone gives a store its lost identity back, if PD and its own regions tell it.
func identifyAlone(s *scan.Store, pds []*plan.PDReport) error {
	if s.Ident.StoreID != 0 {
		return nil
	}
	for _, pd := range pds {
		ids, err := heal.Candidates(s, slices.Sorted(maps.Keys(storesOf(pds))), pd.Regions)
		if err != nil {
			return err
		}
		if len(ids) == 1 {
			return s.Identify(raftstate.StoreIdent{ClusterID: pd.ClusterID, StoreID: ids[0],
				APIVersion: s.Ident.APIVersion})
		}
	}
	return identifyByRegions(s)
}

// identifyBy gives a store its lost identity back: the plan was made from its report.
func identifyBy(p *plan.Plan, s *scan.Store) error {
	if s.Ident.StoreID != 0 {
		return nil
	}
	now, err := report.Fingerprint(s)
	if err != nil {
		return err
	}
	for _, part := range p.Stores {
		if part.Fingerprint == now {
			return s.Identify(raftstate.StoreIdent{ClusterID: p.ClusterID, StoreID: part.StoreID,
				APIVersion: s.Ident.APIVersion})
		}
	}
	return lostIdentity(s, nil)
}
