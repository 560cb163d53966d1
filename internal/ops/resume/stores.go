package resume

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// After a repair, PD must accept the stores that stay, and refuse the lost ones. PD refuses a store
// in the state Tombstone. A deleted store is first Offline, and becomes a tombstone when PD knows
// no regions on it. This file polls the running PD until the stores are in the right states.
//
// run.wait calls the check of a waitCondition until that returns 0 stores left. If the count makes
// no progress for storeStall, resume goes on with a warning.

// storeStall is how long PD may take to make a tombstone. It looks at its stores every 10 s.
const storeStall = time.Minute

// untilTombstones returns the condition that PD has made tombstones of lost stores, so that their
// old disks cannot join. It ignores a store with regions: PD first replaces their replicas.
func (r *run) untilTombstones(ids []uint64) waitCondition {
	var left []uint64
	return waitCondition{what: "waiting until the lost stores are tombstones", unit: "stores",
		stall: storeStall,
		check: func(ctx context.Context) (int, error) {
			stores, err := r.pd.Stores(ctx)
			left = filterStores(stores, ids, func(s pdclient.Store) bool {
				return s.State != pdstate.StoreTombstone && s.Regions == 0
			})
			return len(left), err
		},
		explain: func() string {
			return "PD still accepts " + humanize.Stores(left) + ". Do not start TiKV on a lost " +
				"store, and search the log of PD for errors"
		}}
}

// awaitAllTombstones waits until the given lost stores are tombstones, and tells whether all are.
//
// Until then, only PD's setting strictly-match-label keeps them out: an earlier step has given them
// a label that this setting rejects. So if a store is no tombstone yet, the setting must stay on.
// awaitAllTombstones then sets r.staysStrict, and adds a note for the operator.
func (r *run) awaitAllTombstones(ctx context.Context, ids []uint64) (bool, error) {
	if err := r.wait(ctx, r.untilTombstones(ids)); err != nil {
		return false, err
	}
	stores, err := r.pd.Stores(ctx)
	left := filterStores(stores, ids, func(s pdclient.Store) bool {
		return s.State != pdstate.StoreTombstone
	})
	r.staysStrict = len(left) > 0
	if r.staysStrict {
		r.unmetWaits = append(r.unmetWaits,
			restart.Step{What: "Keep strictly-match-label on until PD has " +
				"made tombstones of " + humanize.Stores(left),
				Why: "otherwise PD would accept their old disks"})
	}
	return !r.staysStrict, err
}

// admitUntilAccepted returns the condition that PD accepts the stores that stay. Its check calls
// admit for each that PD may refuse. PD makes a tombstone of an Offline store as soon as it knows
// no regions on it, which can be at any moment after a repair.
func (r *run) admitUntilAccepted(ids []uint64) waitCondition {
	var left []uint64
	return waitCondition{what: "waiting until PD accepts all surviving stores", unit: "stores",
		stall: storeStall,
		check: func(ctx context.Context) (int, error) {
			stores, err := r.pd.Stores(ctx)
			if err != nil {
				return 0, err
			}
			left = nil
			inService := filterStores(stores, ids, func(s pdclient.Store) bool {
				return isInService(s.State)
			})
			for _, id := range without(ids, inService) {
				if accepted, err := r.admit(ctx, id); err != nil {
					return 0, err
				} else if !accepted {
					left = append(left, id)
				}
			}
			return len(left), nil
		},
		explain: func() string {
			return hint.Say("PD has %s as physically destroyed, and will move all replicas "+
				"away. To prevent that: stop PD, run `clean PD-DIR`, start PD, and run the same "+
				"command again", humanize.Stores(left)).String()
		}}
}

// admit returns true if PD accepts a store. Otherwise it asks PD to set an Offline store Up. A
// tombstone cannot change its state, so PD must forget it. In both cases admit returns false, and
// the next call sees the outcome.
func (r *run) admit(ctx context.Context, id uint64) (accepted bool, err error) {
	state, err := r.pd.StoreState(ctx, id)
	if err != nil {
		return false, err
	}
	if isInService(state) {
		return true, nil
	}
	if err := r.checkCluster(ctx); err != nil {
		return false, err
	}
	request := restart.SetUp(id)
	if state == pdstate.StoreTombstone {
		request = restart.ForgetTombstones()
		r.Say("careful: store %d has become a tombstone, so PD must forget all tombstones. Never "+
			"start TiKV on the old disk of a removed store", id)
	}
	_, err = r.pd.Send(ctx, request)
	return false, err
}

func isInService(state string) bool {
	return state != pdstate.StoreOffline && state != pdstate.StoreTombstone
}

// filterStores returns those of the ids whose stores meet a condition.
func filterStores(stores []pdclient.Store, ids []uint64, meets func(pdclient.Store) bool) (
	out []uint64) {
	for _, s := range stores {
		if slices.Contains(ids, s.ID) && meets(s) {
			out = append(out, s.ID)
		}
	}
	slices.Sort(out)
	return out
}

func without[T comparable](all, others []T) []T {
	return slices.DeleteFunc(slices.Clone(all),
		func(x T) bool { return slices.Contains(others, x) })
}
