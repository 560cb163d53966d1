package repair

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// The members of a run are the stores that have received the plan, and have made its changes of
// regions in their views. Nothing is written yet.
//
// A replica is stuck if it fails to apply the log entries that the plan names. A wrong region
// record can cause that, and no report shows it. The driver then plans again without that replica.

// prepareMembers lets each store prepare its part, and sets d.members. It returns errAgain if the
// driver must make a new plan.
func (d *driver) prepareMembers(ctx context.Context, run *Options) error {
	pdDirs, err := d.findMetas(ctx) // those with a region-meta, PD's cache of descriptors
	if err != nil {
		return err
	}
	if d.mode.onePart { // the plan may be an outline
		store := d.stores[0].StoreID
		if !d.plan.RowsCompared { // the loss check will run, and looks at the actions of all stores
			store = plan.AllStores
		}
		withPart, err := d.plan.WithPart(store)
		if err != nil {
			return err
		}
		d.plan, d.result.Plan = withPart, withPart
	}
	members, err := d.newMembers()
	if err != nil {
		return err
	}
	stuckRegions, err := d.prepareEach(ctx, members, d.preparation(run.Force, pdDirs))
	if stuck := d.newlyStuck(stuckRegions); len(stuck) > 0 {
		d.excludeStuck(stuck)
		return errAgain
	}
	// Keep the stores that have answered, also after an error: they may be fenced already.
	d.members = slices.DeleteFunc(members, func(m *Participant) bool { return m.Result == nil })
	// Problems that the operator has accepted in an interrupted run stay accepted.
	for _, m := range d.members {
		for _, name := range m.Accepted {
			run.Force[name] = true
		}
	}
	return err
}

// newMembers returns the stores that take part, in the order of the plan.
func (d *driver) newMembers() ([]*Participant, error) {
	if d.mode.onePart { // `apply` on one store
		return []*Participant{{Client: d.stores[0]}}, nil
	}
	if err := d.checkAllStoresGiven(nil); err != nil {
		return nil, err // a host may have reported another store
	}
	var members []*Participant
	for _, part := range d.plan.Stores {
		members = append(members, &Participant{Client: d.store(part.StoreID)})
	}
	return members, nil
}

// preparation returns the request that all members get.
func (d *driver) preparation(force map[string]bool, pdDirs []string) agent.Preparation {
	writesWithoutPause := d.options.Confirm == nil && !d.options.OnlyFence
	request := agent.Preparation{Force: force, PDDirs: pdDirs, OnePart: d.mode.onePart,
		Unasked: writesWithoutPause, CopiesRows: d.mustCopyRows()}
	if !d.mode.onePart {
		request.Dirs = append(d.dirs(), pdDirs...)
	}
	return request
}

// prepareEach sends the plan and the request to each member. Also after an error, stuckRegions[i]
// is the region at which members[i] is stuck, or 0.
func (d *driver) prepareEach(ctx context.Context, members []*Participant,
	request agent.Preparation) (stuckRegions []uint64, err error) {
	storesPerHost := d.options.Threads
	if d.mode.planIsFixed {
		storesPerHost = rpc.InTurn
	}
	stuckRegions = make([]uint64, len(members))
	err = rpc.Each(ctx, members, storesPerHost, func(ctx context.Context, i int,
		m *Participant) error {
		if err := agent.TakePlan.Do(ctx, m, d.partFor(i)); err != nil {
			return err
		}
		ownRequest := request
		ownRequest.Elapsed = time.Since(d.began)
		prepared, err := agent.Prepare.Of(ctx, m, ownRequest)
		if err != nil {
			stuckRegions[i] = stuckRegionOf(err)
			return err
		}
		if d.plan.Store(prepared.Result.StoreID) == nil {
			return transport.Malformed(m.Dir(), "it answers for a store that is not in the plan",
				nil)
		}
		m.Prepared = *prepared
		return nil
	})
	return stuckRegions, err
}

// partFor returns the plan for the i-th of newMembers.
func (d *driver) partFor(i int) agent.PlanFile {
	if d.mode.onePart { // if the store has lost its id, it looks for itself in the plan
		return agent.PlanFile{Plan: d.plan, For: d.stores[0].StoreID}
	}
	return agent.PlanFile{Plan: d.plan, For: d.plan.Stores[i].StoreID}
}

// stuckRegionOf returns the region that an error of agent.Prepare shows to be stuck, or 0.
func stuckRegionOf(err error) uint64 {
	if e, ok := errors.AsType[*errs.Error](err); ok && errors.Is(e, errs.ErrPlanMismatch) {
		return e.Region
	}
	return 0
}

// newlyStuck returns the stuck replicas for which a new plan can help: the planner does not know
// them yet. stuckRegions is the result of prepareEach.
func (d *driver) newlyStuck(stuckRegions []uint64) (stuck []report.RegionStore) {
	if d.mode.planIsFixed || d.mode.fromFiles || d.mode.isMend {
		return nil // these do not plan again for a stuck replica
	}
	for i, region := range stuckRegions {
		replica := report.RegionStore{Region: region, Store: d.plan.Stores[i].StoreID}
		known := slices.Contains(d.options.Plan.Stuck, replica) || slices.Contains(stuck, replica)
		if region != 0 && !known {
			stuck = append(stuck, replica)
		}
	}
	return stuck
}

// excludeStuck tells the planner to keep none of these replicas in its next plan.
func (d *driver) excludeStuck(stuck []report.RegionStore) {
	for _, replica := range stuck {
		d.options.Say("planning again: store %d cannot apply the log of region %d",
			replica.Store, replica.Region)
		d.options.Plan.Stuck = append(d.options.Plan.Stuck, replica)
	}
}

// memberStores returns the members as stores.
func (d *driver) memberStores() (stores []rpc.Client) {
	for _, m := range d.members {
		stores = append(stores, m)
	}
	return stores
}
