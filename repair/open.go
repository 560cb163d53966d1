package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// This file has the first step of a repair: the driver opens all stores. A call such as
// agent.Open.Of(ctx, s, arg) runs on the host of the store s.
//
// Searching all files for damage is slow, so some commands first try without (agent.ReadStrict). If
// that attempt meets damage, the driver saves the error in d.o.damage, and opens the stores again
// for a second attempt that reads all files. d.mode has the rules of the current attempt.

// job describes the command for one store, with that store's share of the threads and the memory of
// its host.
func (d *driver) job(s ask.Store) agent.Job {
	storesOnHost := 0
	for _, other := range d.stores {
		storesOnHost += plan.Btoi(other.Host() == s.Host())
	}
	o := &d.options
	j := agent.Job{Command: o.Command, Version: o.Version, DryRun: o.DryRun, Now: o.Now,
		AtOnce: min(d.storesAtOnce(), storesOnHost), Memory: o.Memory / int64(storesOnHost),
		Alone: len(d.stores) == 1 && !d.mode.onePart, Reading: d.mode.reading, Quick: o.Quick,
		Rewinds: o.Plan.ToTS != 0 || o.Plan.Consistent, RaftLost: o.RaftLost,
		StoreID: o.StoreID, ClusterID: o.ClusterID, Failed: o.Plan.FailedStores, Typed: o.Typed}
	// mend writes only one store. The other stores only answer questions.
	j.OnlyAnswers = d.isReadOnly(s)
	if !j.OnlyAnswers {
		j.Mend = o.Plan.Mend
	}
	if s.Host() == "" { // this machine; another host uses its own number of threads
		j.Threads = o.Threads
	}
	// If the replicas will be compared, the store computes their checksums while it reads its rows.
	if len(d.stores) > 1 && d.mode.comparesAllRows {
		j.Sums = new(d.compareOptions(o.Plan.ToTS).Rule())
	}
	return j
}

// open opens all stores. As far as the mode allows, it gives them lost records back, and plans the
// healing of damaged files. The stores stay open until the end: each is read once, and no server
// can start on it meanwhile.
func (d *driver) open(ctx context.Context) error {
	notStore, err := d.openAll(ctx)
	if err != nil {
		return err
	}
	// This is apply on a single store. There are no other stores to ask for lost records.
	if d.mode.onePart {
		return notStore
	}
	// continues means that the plan exists already: it is given, or is that of an interrupted run.
	// A directory without a store is then reported below, with the id that the plan misses.
	if notStore != nil && !d.mode.planIsFixed {
		return notStore
	}
	// Restore lost store ids and region records from PD and the other stores.
	if err := d.restoreLostRecords(ctx); err != nil {
		return err
	}
	if d.mode.planIsFixed { // each store heals itself as the plan says
		if err := d.checkAllStoresGiven(notStore); err != nil {
			return err
		}
		return notStore
	}
	if d.mode.reading == agent.ReadStrict {
		return nil
	}
	// Each store looks for damage, and takes the unreadable parts out of its view.
	err = ask.Each(ctx, d.stores, d.storesAtOnce(),
		func(ctx context.Context, _ int, s *clusterStore) error {
			o, err := agent.Salvage.Of(ctx, s, ask.None{})
			if err == nil {
				s.Opened = *o
			}
			return err
		})
	// Tell the operator if a store has not searched its SSTs for damage, except in reset.
	d.result.Unread = !d.mode.isReset &&
		slices.ContainsFunc(d.stores, func(s *clusterStore) bool { return s.Unread })
	return err
}

// openAll opens the stores in parallel, and prints their warnings. notStore is the error of the
// first directory that holds no store.
func (d *driver) openAll(ctx context.Context) (notStore, err error) {
	err = ask.Each(ctx, d.stores, d.options.Threads,
		func(ctx context.Context, _ int, s *clusterStore) error {
			opened, err := agent.Open.Of(ctx, s, d.job(s))
			switch {
			case errors.Is(err, base.ErrNotStore):
				s.notStore = base.InStore(s.Dir(), err)
				return nil
			case err != nil:
				return err
			case d.refusesDamage() && opened.RecordsUnreadable:
				return &base.Error{Class: base.ErrCorrupt, Op: d.options.Command, Path: s.Dir(),
					Reason: "there is no preview, because region records are lost: they say which " +
						"rows the store has", Err: d.options.damageMet}
			case opened.Damaged && d.mode.reading == agent.ReadStrict && d.mode.healsOnRetry():
				return agent.ErrDamageMet // starts a second attempt, which heals
			}
			s.Opened, s.load = *opened, opened.Load
			return nil
		})
	if err != nil {
		return nil, err
	}
	// A rehearsal ends here if reading the stores for the plan would take too long.
	if err := d.limitRehearsal(d.bytesToPlan); err != nil {
		return nil, err
	}
	d.reportForecast()
	told := map[string]bool{}
	for _, s := range d.stores {
		notStore = cmp.Or(notStore, s.notStore)
		d.droppedTails = append(d.droppedTails, s.DroppedTails...)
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
	return notStore, nil
}

// refusesDamage tells whether the command is reset (isReset) with a T, and an earlier attempt
// has met damage. reset does not heal in that case. It only shows the preview of its rewind, and
// then fails with damageRefusal.
func (d *driver) refusesDamage() bool {
	return d.mode.isReset && d.options.damageMet != nil && d.options.Plan.ToTS != 0
}

// damageRefusal returns the error with which reset refuses a damaged store.
func (d *driver) damageRefusal() error {
	s := d.stores[0] // if the error names no store
	for _, named := range d.stores {
		if named.Dir() == base.StoreOf(d.options.damageMet) {
			s = named
			break
		}
	}
	return &base.Error{Class: base.ErrCorrupt, Op: d.options.Command, Path: s.Dir(),
		Err: d.options.damageMet,
		Reason: "a rewind needs a store without damage; the preview lacks the rows that " +
			"cannot be read",
		Advice: agent.WithoutStore(s.Dir(), s.StoreID, d.options.damageMet)}
}

// checkAllStoresGiven refuses to continue a plan without one of its stores.
func (d *driver) checkAllStoresGiven(notStore error) error {
	for _, p := range d.plan.Stores {
		if d.store(p.StoreID) == nil {
			return &base.Error{Class: base.ErrPlanMismatch, Op: d.options.Command,
				Reason: fmt.Sprintf("plan %s has a part for store %d, whose directory was "+
					"not given", d.plan.PlanID, p.StoreID), Err: notStore,
				Advice: advice.Say("give the directories of all stores in one command; or " +
					"undo the plan on each fenced store: `undo DIR`")}
		}
	}
	return nil
}

// close closes all stores, and forgets their answers. It ignores errors: a host that loses its
// connection closes the store itself.
func (d *driver) close() {
	for _, s := range d.stores {
		_ = agent.Close.Do(context.Background(), s, ask.None{})
		*s = clusterStore{Store: s.Store}
	}
}
