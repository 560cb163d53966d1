package repair

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// `reset` and --quick skip the slow search for damage, but may meet damage anyway. The checks in
// this file then return agent.ErrDamageMet, and the driver begins a second attempt that searches
// all files. That attempt heals the damage, unless it is a rewind by `reset`.

// refusesDamage tells whether this is the second attempt of a rewind by `reset`. It only shows the
// preview, and then fails with damageRefusal.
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

// checkDamageAtOpen fails if opening a store has shown damage with which this attempt cannot go on.
func (d *driver) checkDamageAtOpen(s *clusterStore, opened *agent.Opened) error {
	if d.refusesDamage() && opened.RecordsUnreadable {
		return &base.Error{Class: base.ErrCorrupt, Op: d.options.Command, Path: s.Dir(),
			Reason: "there is no preview, because region records are lost: they say which " +
				"rows the store has", Err: d.options.damageMet}
	}
	if opened.Damaged && d.mode.reading == agent.ReadStrict && d.mode.healsOnRetry() {
		return agent.ErrDamageMet
	}
	return nil
}

// checkNoDamageMet fails if a store has met damage while it made its report, and a second attempt
// is possible.
func (d *driver) checkNoDamageMet(ctx context.Context, reports *plan.Input) error {
	if !d.mode.retriesOnDamage {
		return nil
	}
	tikvWouldStop := map[uint64]bool{} // by store id
	for _, peer := range reports.Peers {
		tikvWouldStop[peer.StoreID] = tikvWouldStop[peer.StoreID] || peer.Stops() != ""
	}
	return ask.Each(ctx, d.stores, d.storesAtOnce(),
		func(ctx context.Context, _ int, s *clusterStore) error {
			// If TiKV would stop at a replica, a write-ahead log may have lost its end. Only a
			// comparison with the raft logs shows that.
			compareLogs := d.skippedSearch(s) && tikvWouldStop[s.StoreID] && d.mode.healsOnRetry()
			met, err := agent.MetDamage.Of(ctx, s, agent.Suspicion{Logs: compareLogs})
			if met {
				return agent.ErrDamageMet
			}
			return err
		})
}

// skippedSearch tells whether a store was not searched for damage. Either the store says so, or the
// attempt is strict, and has never asked for a search.
func (d *driver) skippedSearch(s *clusterStore) bool {
	return s.Unread || d.mode.reading == agent.ReadStrict
}
