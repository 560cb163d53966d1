package repair

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// `reset` and --quick skip the slow search for damage, but may meet damage anyway. The checks in
// this file then return agent.ErrDamageMet, and the driver begins a second attempt that searches
// all files. For a new plan, the cases are:
//
//	command             first attempt                       second attempt
//	--quick without T   searches if opening shows damage    heals
//	--quick with T      never searches (ReadStrict)         heals
//	reset to T          never searches, fails at damage     none
//	the same, dry run   never searches                      previews, then refuses
//
// In the first attempt, mode.retriesOnDamage says that a second one is possible, and
// mode.healsOnRetry that it would heal. A given or continued plan has no second attempt.

// checkDamageAtOpen fails if opening a store has shown damage with which this attempt cannot go on.
func (d *driver) checkDamageAtOpen(s *clusterStore, opened *agent.Opened) error {
	if d.refusesDamage() && opened.RecordsUnreadable {
		return &errs.Error{Class: errs.ErrCorrupt, Op: d.options.Command, Path: s.Dir(),
			Reason: "there is no preview, because region records are lost: they say which " +
				"rows the store has", Err: d.options.damageMet}
	}
	isQuickRewind := d.neverSearches() && d.mode.healsOnRetry()
	if opened.Damaged && isQuickRewind {
		return agent.ErrDamageMet
	}
	return nil
}

// checkNoDamageMet fails if a store has met damage while it made its report, and a second attempt
// is possible.
func (d *driver) checkNoDamageMet(ctx context.Context, reports *report.Input) error {
	if !d.mode.retriesOnDamage {
		return nil
	}
	tikvWouldStop := map[uint64]bool{} // by store id
	for _, peer := range reports.Peers {
		tikvWouldStop[peer.StoreID] = tikvWouldStop[peer.StoreID] || peer.Stops() != ""
	}
	return rpc.Each(ctx, d.stores, d.storesAtOnce(),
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

// checkNoDamageMetLate fails if a store has read past damage since its report. The guard would take
// the rows of a bad block for rows that the plan deletes, although a second attempt can save them.
func (d *driver) checkNoDamageMetLate(ctx context.Context) error {
	// With neverSearches, such a read has failed by itself.
	if !d.mode.healsOnRetry() || d.neverSearches() {
		return nil
	}
	return d.checkNoDamageMet(ctx, new(report.Input))
}

// skippedSearch tells whether a store was not searched for damage.
func (d *driver) skippedSearch(s *clusterStore) bool {
	return s.Unread || d.neverSearches()
}

// neverSearches tells whether this attempt asks no store to search for damage.
func (d *driver) neverSearches() bool { return d.mode.reading == agent.ReadStrict }

// refusesDamage tells whether this is the second attempt of a rewind by `reset`. It only shows the
// preview, and then fails with damageRefusal.
func (d *driver) refusesDamage() bool {
	secondAttempt := d.options.damageMet != nil
	rewinds := d.options.Plan.ToTS != 0
	return d.mode.isReset && secondAttempt && rewinds
}

// damageRefusal returns the error with which reset refuses a damaged store.
func (d *driver) damageRefusal() error {
	s := d.damagedStore()
	return &errs.Error{Class: errs.ErrCorrupt, Op: d.options.Command, Path: s.Dir(),
		Err: d.options.damageMet,
		Reason: "a rewind needs a store without damage; the preview omits the rows " +
			"that cannot be read",
		Advice: agent.WithoutStore(s.Dir(), s.StoreID, d.options.damageMet)}
}

// damagedStore returns the store at which the first attempt has met damage.
func (d *driver) damagedStore() *clusterStore {
	for _, s := range d.stores {
		if s.Dir() == errs.StoreOf(d.options.damageMet) {
			return s
		}
	}
	return d.stores[0] // the error names no store
}
