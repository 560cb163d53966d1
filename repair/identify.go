package repair

import (
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/heal"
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
		return lostIdentity(s.Layout.Dir, ids)
	}
	s.Ident.StoreID = ids[0]
	return nil
}

func lostIdentity(dir string, possible []uint64) error {
	p := &problem.LostIdentity{Dir: dir, Candidates: possible}
	return &base.Error{Class: base.ErrCorrupt, Op: "read store identity", Path: dir,
		Reason: problem.What(p), Advice: problem.Advice(p)}
}

// identify gives a store its lost identity back, if only one id fits. See IdentifyRequest.
func identify(s *scan.Store, r IdentifyRequest) error {
	if r.ClusterID == 0 {
		return identifyByRegions(s)
	}
	ids, err := heal.Candidates(s, r.Free, r.Known)
	if err != nil || len(ids) != 1 {
		return err
	}
	return s.Identify(raftstate.StoreIdent{ClusterID: r.ClusterID, StoreID: ids[0],
		APIVersion: raftstate.APIVersion(r.APIVersion)})
}

// identifiable is the part of Store that gives a store lost records back.
type identifiable interface {
	Place
	Regions(context.Context) ([]raftstate.Region, error)
	Identify(context.Context, IdentifyRequest) (*Opened, error)
	RestoreRegions(context.Context, []raftstate.Region) error
}

// identified is a store with its latest state.
type identified struct {
	identifiable
	*Opened
}

// identifier has all that tells which records damaged stores have lost.
type identifier struct {
	stores []identified
	pd     []*plan.PDReport
	o      plan.Options
	say    func(format string, args ...any)
	// recalls has the descriptors that stores have borrowed. Those of an interrupted repair count
	// again: it may have changed the other stores.
	recalls []plan.Recall
}

func (c *conductor) identify(ctx context.Context) error {
	by := identifier{pd: c.o.PD, o: c.o.Plan, say: c.o.Say}
	if c.resumed {
		by.recalls = slices.Clone(c.plan.Recalls)
	}
	for _, s := range c.stores {
		if s.gone == nil {
			by.stores = append(by.stores, identified{s.Store, &s.Opened})
		}
	}
	err := by.identify(ctx)
	c.recalls = by.recalls
	return err
}

// identify gives damaged stores the records back that PD and the other stores know: the identity,
// and the records of regions. A descriptor of another store counts only if sums confirm it.
func (c *identifier) identify(ctx context.Context) error {
	stores := c.stores
	if !slices.ContainsFunc(stores, func(s identified) bool {
		return s.StoreID == 0 || s.RegionsLost
	}) {
		return nil
	}
	live := make([][]raftstate.Region, len(stores))
	if err := each(ctx, stores, inTurn,
		func(ctx context.Context, i int, s identified) (err error) {
			live[i], err = s.Regions(ctx)
			return err
		}); err != nil {
		return err
	}
	if err := c.findIDs(ctx, byID(live...)); err != nil {
		return err
	}
	for i, s := range stores {
		if !s.RegionsLost {
			continue
		}
		others := byID(slices.Concat(live[:i], live[i+1:])...)
		known := slices.DeleteFunc(c.regionsOfPD(),
			func(r raftstate.Region) bool { return others[r.ID].ID != 0 })
		for _, id := range s.Unrecorded {
			if r, ok := others[id]; ok {
				known = append(known, r)
			}
		}
		if at := slices.IndexFunc(c.recalls,
			func(r plan.Recall) bool { return r.StoreID == s.StoreID }); at >= 0 {
			known = c.recalls[at].Regions
		} else if len(s.Unrecorded) > 0 {
			c.recalls = append(c.recalls, plan.Recall{ClusterID: s.ClusterID, StoreID: s.StoreID,
				APIVersion: s.APIVersion, Regions: known})
		}
		err := s.RestoreRegions(ctx, known)
		if err == nil {
			live[i], err = s.Regions(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findIDs identifies the stores without an id. live are the regions of all stores.
func (c *identifier) findIDs(ctx context.Context, live map[uint64]raftstate.Region) error {
	ask := func(s identified, r IdentifyRequest) error {
		o, err := s.Identify(ctx, r)
		if err == nil {
			*s.Opened = *o
		}
		return err
	}
	known := append(slices.Collect(maps.Values(live)), c.regionsOfPD()...)
	for again := true; again; { // one id less for the others
		again = false
		for _, s := range c.stores {
			cluster, api := c.clusterOf(s)
			if s.StoreID != 0 || cluster == 0 {
				continue
			}
			if err := ask(s, IdentifyRequest{ClusterID: cluster, APIVersion: api,
				Free: c.freeIDs(live), Known: known}); err != nil {
				return err
			}
			if s.StoreID != 0 {
				c.say("%s has lost its identity: it is store %d", s.Dir(), s.StoreID)
				again = true
			}
		}
	}
	for _, s := range c.stores {
		if s.StoreID == 0 {
			if err := ask(s, IdentifyRequest{}); err != nil {
				return err
			}
		}
	}
	return nil
}

// byID returns the descriptor with the highest epoch of each region.
func byID(lists ...[]raftstate.Region) map[uint64]raftstate.Region {
	out := map[uint64]raftstate.Region{}
	for _, list := range lists {
		for _, r := range list {
			if old, ok := out[r.ID]; !ok || plan.CompareEpoch(r.Epoch, old.Epoch) > 0 {
				out[r.ID] = r
			}
		}
	}
	return out
}

func (c *identifier) regionsOfPD() (all []raftstate.Region) {
	for _, pd := range c.pd {
		all = append(all, pd.Regions...)
	}
	return all
}

// freeIDs returns the ids of stores that are neither opened nor lost; nil if nobody knows them.
func (c *identifier) freeIDs(live map[uint64]raftstate.Region) []uint64 {
	free := storesOf(c.pd)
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
	for _, s := range c.stores {
		delete(free, s.StoreID)
	}
	for _, id := range slices.Concat(c.o.FailedStores, c.o.TiFlashStores) {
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
func (c *identifier) clusterOf(s identified) (cluster uint64, api int32) {
	for _, other := range c.stores {
		if other.StoreID != 0 {
			return other.ClusterID, other.APIVersion
		}
	}
	for _, pd := range c.pd {
		return pd.ClusterID, s.APIVersion
	}
	return 0, 0
}

// identifyAlone gives a store its lost identity back, if PD and its own regions tell it.
func identifyAlone(s *scan.Store, pds []*plan.PDReport) error {
	if s.Ident.StoreID != 0 {
		return nil
	}
	for _, pd := range pds {
		err := identify(s, IdentifyRequest{ClusterID: pd.ClusterID, Known: pd.Regions,
			APIVersion: int32(s.Ident.APIVersion), Free: slices.Sorted(maps.Keys(storesOf(pds)))})
		if err != nil || s.Ident.StoreID != 0 {
			return err
		}
	}
	ids, err := s.PossibleIDs()
	if len(ids) == 1 {
		s.Ident.StoreID = ids[0] // its cluster stays unknown, which is enough for a report
	}
	return err
}

// identifyBy gives a store its lost records back: the plan was made from its report.
func identifyBy(p *plan.Plan, s *scan.Store) error {
	if err := recall(p, s); err != nil || s.Ident.StoreID != 0 {
		return err
	}
	return lostIdentity(s.Layout.Dir, nil)
}
