package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file has the first step of a repair: the driver opens all stores. A call such as
// agent.Open.Of(ctx, s, arg) runs on the host of the store s.
//
// Searching all files for damage is slow, so some commands first try without. If that attempt meets
// damage, the driver opens the stores again, for a second attempt that reads all files.

// open opens all stores. They stay open until the end: each is read once, and no server can start
// on it meanwhile.
func (d *driver) open(ctx context.Context) (err error) {
	if d.isOpen { // for an earlier choice of check
		if err := d.restart(ctx); err != nil {
			return err
		}
		return d.limitReading()
	}
	if err := rpc.Each(ctx, d.stores, d.options.Threads, d.openStore); err != nil {
		return err
	}
	d.reportForecast()
	if err := d.limitReading(); err != nil {
		return err
	}
	defer func() { d.isOpen = err == nil }()
	d.warnOfMemory()
	d.printWarnings()
	for _, s := range d.stores {
		d.droppedTails = append(d.droppedTails, s.DroppedTails...)
	}
	switch {
	case d.mode.onePart: // `apply` on one store has no other stores to ask for lost records
		return d.checkAllAreStores()
	case d.mode.planIsFixed:
		return d.setUpForFixedPlan(ctx)
	default:
		return d.setUpForNewPlan(ctx)
	}
}

// openStore opens one store. If the directory holds none, it saves that error for
// checkAllAreStores.
func (d *driver) openStore(ctx context.Context, _ int, s *clusterStore) error {
	opened, err := agent.Open.Of(ctx, s, d.job(s))
	if errors.Is(err, errs.ErrNotStore) {
		s.notStore = errs.InStore(s.Dir(), err)
		return nil
	}
	if err != nil {
		return err
	}
	if err := d.checkDamageAtOpen(opened); err != nil {
		return err
	}
	s.Opened, s.load = *opened, opened.Load
	return nil
}

// setUpForNewPlan gives the stores their lost ids and region records back, and plans the healing of
// damaged files.
func (d *driver) setUpForNewPlan(ctx context.Context) error {
	if err := d.checkAllAreStores(); err != nil {
		return err
	}
	if err := d.restoreLostRecords(ctx); err != nil {
		return err
	}
	if d.mode.reading == agent.ReadStrict {
		return nil // this attempt fails at damage instead of healing it
	}
	return d.salvage(ctx)
}

// setUpForFixedPlan is for a plan that was given to `apply`, or left by an interrupted run. It
// salvages nothing, because each store heals itself as the plan says.
func (d *driver) setUpForFixedPlan(ctx context.Context) error {
	if err := d.restoreLostRecords(ctx); err != nil {
		return err
	}
	// If a directory holds no store, prefer the error that names the id of the missing store.
	notStore := d.checkAllAreStores()
	return cmp.Or(d.checkAllStoresGiven(notStore), notStore)
}

// salvage lets each store look for damage, and take the unreadable parts out of its view.
func (d *driver) salvage(ctx context.Context) error {
	return rpc.Each(ctx, d.stores, d.storesAtOnce(),
		func(ctx context.Context, _ int, s *clusterStore) error {
			salvaged, err := agent.Salvage.Of(ctx, s, rpc.Empty{})
			if err == nil {
				s.Opened = *salvaged
			}
			return err
		})
}

// printWarnings prints each distinct warning once, and the notes of all stores.
func (d *driver) printWarnings() {
	told := map[string]bool{}
	for _, s := range d.stores {
		for _, warning := range s.Warnings {
			if !told[warning] {
				d.options.Say("%s", warning)
			}
			told[warning] = true
		}
		for _, note := range s.Notes {
			d.options.Step("%s", note)
		}
	}
}

// checkAllAreStores returns the error of the first directory that holds no store.
func (d *driver) checkAllAreStores() error {
	for _, s := range d.stores {
		if s.notStore != nil {
			return s.notStore
		}
	}
	return nil
}

// checkAllStoresGiven refuses to continue a plan without one of its stores. cause may be nil.
func (d *driver) checkAllStoresGiven(cause error) error {
	for _, p := range d.plan.Stores {
		if d.store(p.StoreID) == nil {
			return &errs.Error{Class: errs.ErrPlanMismatch, Op: d.options.Command,
				Reason: fmt.Sprintf("plan %s has a part for store %d, "+
					"whose directory was not specified", d.plan.PlanID, p.StoreID), Err: cause,
				Advice: hint.Say("pass the directories of all stores in one command; or undo " +
					"the plan on each fenced store: `undo DIR`")}
		}
	}
	return nil
}

// close closes all stores, and forgets their answers. It ignores errors: a host that loses its
// connection closes the store itself.
func (d *driver) close() {
	for _, s := range d.stores {
		_ = agent.Close.Do(context.Background(), s, rpc.Empty{})
		*s = clusterStore{Client: s.Client}
	}
	d.opening = opening{}
}

// job describes the command for one store, with that store's share of the threads and the memory of
// its host.
func (d *driver) job(s rpc.Client) agent.Job {
	storesOnHost := 0
	for _, other := range d.stores {
		storesOnHost += replicastate.Btoi(other.Host() == s.Host())
	}
	o := &d.options
	j := agent.Job{
		Command:   o.Command,
		Typed:     o.Typed,
		Version:   o.Version,
		DryRun:    o.DryRun,
		MayRun:    o.Plan.Running,
		Now:       o.Now,
		Quick:     o.Quick,
		RaftLost:  o.RaftLost,
		StoreID:   o.StoreID,
		ClusterID: o.ClusterID,
		Failed:    o.Plan.FailedStores,
		T:         o.Plan.ToTS,
		Rewinds:   o.Plan.ToTS != 0 || o.Plan.Consistent,
		Reading:   d.mode.reading,
		AtOnce:    min(d.storesAtOnce(), storesOnHost),
		Memory:    o.Memory / int64(storesOnHost),
		// `apply` on one store does not count as alone: its plan may have other stores.
		Alone: len(d.stores) == 1 && !d.mode.onePart,
	}
	_, j.KnowsSafePoint = knownSafePoint(o.Plan, o.PD)
	// mend writes only one store. The other stores only answer questions.
	j.OnlyAnswers = d.isReadOnly(s)
	if !j.OnlyAnswers {
		j.Mend = o.Plan.Mend
	}
	if s.Host() == "" { // this machine; another host uses its own number of threads
		j.Threads = o.Threads
	}
	// If the replicas will be compared, the store computes their checksums while it reads its rows.
	if len(d.stores) > 1 && (d.mode.comparesAllRows || j.Rewinds) {
		j.Sums = new(d.compareOptions(o.Plan.ToTS).Rule())
	}
	return j
}
