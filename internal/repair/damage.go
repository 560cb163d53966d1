package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// --quick skips the slow search for damage, but may meet damage anyway. The checks in this file and
// in quick.go then return agent.ErrDamageMet, and the driver begins again with a full repair. A
// given or continued plan has no such second attempt.
//
// Many readers go on after damage: a report, for example, just calls the replica unusable. So the
// driver asks the stores with checkReads, before it writes and again before it lifts the fences.

// checkDamageAtOpen fails if opening a store has shown damage with which this attempt cannot go on.
func (d *driver) checkDamageAtOpen(opened *agent.Opened) error {
	isQuickRewind := d.neverSearches() && d.mode.retriesOnDamage
	if opened.Damaged && (isQuickRewind || d.givesUpAtDoubt()) {
		return agent.ErrDamageMet
	}
	return nil
}

// checkReads fails if a store has met a damaged file that the repair does not heal.
func (d *driver) checkReads(ctx context.Context) error {
	// If an earlier run has released a store, it is too late for anything but to finish.
	if d.mode.fromFiles || slices.ContainsFunc(d.members, (*Participant).isReleased) {
		return nil
	}
	unhealed := slices.DeleteFunc(slices.Clone(d.stores), func(s *clusterStore) bool {
		if !d.mode.planIsFixed {
			return false // the store knows whether it was searched
		}
		part := d.plan.Store(s.StoreID)
		return part == nil || part.Heal
	})
	_, err := askEach(ctx, unhealed, d.storesAtOnce(), agent.CheckReads, rpc.Empty{})
	if errs.Unreadable(err) {
		return unhealedError{err}
	}
	return err
}

// unhealedError is the damage that checkReads has found.
type unhealedError struct{ error }

func (e unhealedError) Unwrap() error { return e.error }

// checkNoDamageMet fails if a store has met damage while it made its report, and the attempt cannot
// go on with it.
func (d *driver) checkNoDamageMet(ctx context.Context, reports *report.Input) error {
	if err := d.checkReads(ctx); err != nil || !d.mode.retriesOnDamage {
		return err
	}
	tikvWouldStop := map[uint64]bool{} // by store id
	for _, peer := range reports.Peers {
		tikvWouldStop[peer.StoreID] = tikvWouldStop[peer.StoreID] || peer.Stops() != ""
	}
	return rpc.Each(ctx, d.stores, d.storesAtOnce(),
		func(ctx context.Context, _ int, s *clusterStore) error {
			// If TiKV would stop at a replica, a write-ahead log may have lost its end. Only a
			// comparison with the raft logs shows that.
			compareLogs := tikvWouldStop[s.StoreID]
			met, err := agent.MetDamage.Of(ctx, s, agent.Suspicion{Logs: compareLogs})
			if met {
				return agent.ErrDamageMet
			}
			return err
		})
}

// neverSearches tells whether this attempt asks no store to search for damage.
func (d *driver) neverSearches() bool { return d.mode.reading == agent.ReadStrict }

// adviseOnDamage gives the next step to an error of checkReads. Other errors pass unchanged.
func (d *driver) adviseOnDamage(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	_, isUnhealed := errors.AsType[unhealedError](err)
	if !ok || !isUnhealed || !errors.Is(e.Class, errs.ErrCorrupt) || hasBetterAdvice(e) {
		return err
	}
	advised := *e
	advised.Advice = hint.Say("`check %D` names the damage and its repair", d.dirs())
	if d.hasBegun() {
		advised.Advice = hint.Say("%s; then: `check %D`", d.undoCommand(), d.dirs())
	}
	return &advised
}

// hasBetterAdvice tells whether damage has a cure of its own: to mount the raft directory, to use a
// newer tool, or to delete a record that does not decode.
func hasBetterAdvice(e *errs.Error) bool {
	isBadRecord := errors.Is(e.Class, errs.ErrMendable) && e.Key != nil
	return isBadRecord || errors.Is(e, errs.ErrNoRaftDir) || errors.Is(e, errs.ErrUnsupported)
}
