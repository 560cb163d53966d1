package repair

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// examineSurvivors compares the replicas that stay beside a deleted one, and plans again if they
// differ. It repeats that, because the new plan may delete more replicas.
//
// For example, replica A is at log index 100, and the logs of B and C end at 90. The first
// examination compares at the highest index, which B and C cannot reach. If the plan deletes A,
// nobody has yet compared B with C.
func (d *driver) examineSurvivors(ctx context.Context) error {
	if !d.canExamine() || !d.mode.comparesAllRows {
		return d.compareBesideDeleted(ctx)
	}
	o := d.compareOptions(d.options.Plan.ToTS)
	deleted := replicaSet{} // by all plans so far
	o.SkipDamaged, o.Deleted = true, deleted
	for {
		shrunkRegions := deleted.addDeletionsOf(d.plan)
		o.Regions = d.findUncompared(shrunkRegions, deleted)
		if o.Regions == nil {
			return nil
		}
		r, err := d.compareStores(ctx, o)
		if err != nil || !r.HasFindings() {
			return err
		}
		d.options.Plan.Examination = d.options.Plan.Examination.With(r.Examination)
		if err := d.decide(ctx, d.options.Plan); err != nil {
			return err
		}
	}
}

type replicaSet map[report.RegionStore]bool

// addDeletionsOf adds the replicas that a plan deletes. It returns the regions of the replicas that
// were not yet in the set.
func (set replicaSet) addDeletionsOf(p *plan.Plan) map[uint64]bool {
	regions := map[uint64]bool{}
	for _, s := range p.Stores {
		for _, a := range s.Actions {
			replica := report.RegionStore{Region: a.RegionID, Store: s.StoreID}
			if a.Kind == plan.ActionTombstone && !set[replica] {
				set[replica], regions[a.RegionID] = true, true
			}
		}
	}
	return regions
}

// findUncompared returns the shrunk regions that must be compared again: the plan calls them
// healthy, but keeps an unsure replica.
func (d *driver) findUncompared(shrunk map[uint64]bool, deleted replicaSet) (regions []uint64) {
	unsure := unsureReplicas(d.options.Plan.Examination)
	for _, r := range d.plan.Regions {
		staysUnsure := func(s plan.Survivor) bool {
			replica := report.RegionStore{Region: r.ID, Store: s.StoreID}
			return unsure[replica] && !deleted[replica]
		}
		if r.Decision == plan.DecisionHealthy && shrunk[r.ID] &&
			slices.ContainsFunc(r.Survivors, staysUnsure) {
			regions = append(regions, r.ID)
		}
	}
	return regions
}

// unsureReplicas returns the replicas that an examination could not judge by the majority.
func unsureReplicas(e plan.Examination) replicaSet {
	unsure := replicaSet{}
	for _, lagging := range e.InPart { // these cannot reach the log index of the others
		unsure[lagging] = true
	}
	for _, difference := range e.Differences {
		if difference.Rivals { // the replicas do not have the same raft log
			for _, store := range difference.Stores {
				unsure[difference.On(store)] = true
			}
		}
	}
	return unsure
}
