package repair

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// recover --quick puts off only the reading that loses nothing by waiting. Three sources can
// restore a damaged row, and none may be gone before that row is read:
//
//   - The raft logs. Each store reads the records that they have: see probeStores.
//   - A replica that the plan deletes. The loss check reads it, and the replicas that stay. See
//     also compareBesideDeleted.
//   - A replica that stays. It can wait for the commands that status lists.
//
// Any sign of damage ends the attempt with agent.ErrDamageMet. The next one is a full repair.

// givesUpAtDoubt tells whether a sign of damage turns this attempt into a full repair.
func (d *driver) givesUpAtDoubt() bool {
	return d.options.Quick && d.mode.retriesOnDamage && !d.mode.fromFiles &&
		d.options.Silent == nil
}

// probeStores lets each store read the records of its raft logs. It returns the regions whose
// replicas must be compared, because these records are not as logged.
func (d *driver) probeStores(ctx context.Context) (doubted map[uint64]bool, _ error) {
	if !d.givesUpAtDoubt() {
		return nil, nil
	}
	safePoint := d.examinationSafePoint()
	if t := d.options.Plan.ToTS; t != 0 && safePoint != unknownSafePoint {
		safePoint = min(safePoint, t)
	}
	all, err := askEach(ctx, d.stores, d.storesAtOnce(), agent.Probe, safePoint)
	doubted = map[uint64]bool{}
	for _, p := range all {
		if p.Damaged && err == nil {
			err = agent.ErrDamageMet
		}
		for _, id := range p.Doubted {
			doubted[id] = true
		}
	}
	return doubted, err
}

// compareBesideDeleted compares the replicas that stay beside a deleted one. The loss check is
// content if one of them has a row. But if another lacks it, the deleted replica has the deciding
// vote.
func (d *driver) compareBesideDeleted(ctx context.Context) error {
	if !d.givesUpAtDoubt() || !d.canExamine() {
		return nil
	}
	o, deleted := d.compareOptions(d.options.Plan.ToTS), replicaSet{}
	o.SkipDamaged, o.Deleted = true, deleted
	shrunk := deleted.addDeletionsOf(d.plan)
	for _, r := range d.plan.Regions {
		stay := 0
		for _, s := range r.Survivors {
			stay += replicastate.Btoi(!deleted[report.RegionStore{Region: r.ID, Store: s.StoreID}])
		}
		if shrunk[r.ID] && stay > 1 {
			o.Regions = append(o.Regions, r.ID)
		}
	}
	if o.Regions == nil {
		return nil
	}
	found, err := d.compareStores(ctx, o)
	if err == nil && len(found.Differences) > 0 {
		return agent.ErrDamageMet
	}
	return err
}
