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

// `reset` and --quick skip the slow search for damage, but may meet damage anyway. The checks in
// this file then return agent.ErrDamageMet, and the driver begins a second attempt that searches
// all files. For a new plan, the cases are:
//
//	command             first attempt                       second attempt
//	--quick             see quick.go                        a full repair
//	reset to T          never searches, fails at damage     none
//	the same, dry run   never searches                      previews, then refuses
//
// In the first attempt, mode.retriesOnDamage says that a second one is possible, and
// mode.healsOnRetry that it would heal. A given or continued plan has no second attempt.
//
// Many readers go on after damage: a report, for example, just calls the replica unusable. So the
// driver asks the stores with checkReads, before it writes and again before it lifts the fences.

// checkDamageAtOpen fails if opening a store has shown damage with which this attempt cannot go on.
func (d *driver) checkDamageAtOpen(s *clusterStore, opened *agent.Opened) error {
	if d.refusesDamage() && opened.RecordsUnreadable {
		return &errs.Error{Class: errs.ErrCorrupt, Op: d.options.Command, Path: s.Dir(),
			Reason: "there is no preview, because region records are lost: they say which " +
				"rows the store has", Err: d.options.damageMet}
	}
	isQuickRewind := d.neverSearches() && d.mode.healsOnRetry()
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
			compareLogs := d.skippedSearch(s) && tikvWouldStop[s.StoreID] && d.mode.healsOnRetry()
			met, err := agent.MetDamage.Of(ctx, s, agent.Suspicion{Logs: compareLogs})
			if met {
				return agent.ErrDamageMet
			}
			return err
		})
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
	return &errs.Error{Class: errs.ErrCorrupt, Op: d.options.Command, Path: d.damagedStore().Dir(),
		Err: d.options.damageMet,
		Reason: "a rewind needs a store without damage; the preview omits the rows " +
			"that cannot be read"}
}

// adviseOnDamage gives the next step to an error with which the run has refused damaged files.
// Other errors pass unchanged.
func (d *driver) adviseOnDamage(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || !errors.Is(e.Class, errs.ErrCorrupt) || hasBetterAdvice(e) {
		return err
	}
	_, isUnhealed := errors.AsType[unhealedError](err)
	advised := *e
	switch {
	case d.mode.isReset && !d.hasBegun():
		advised.Advice = hint.Say("recover repairs the damage, and then rewinds: %s",
			d.recoverCommand())
	case !isUnhealed:
		return err
	case d.hasBegun():
		advised.Advice = hint.Say("%s; then: `check %D`", d.undoCommand(), d.dirs())
	default:
		advised.Advice = hint.Say("`check %D` names the damage and its repair", d.dirs())
	}
	return &advised
}

// hasBetterAdvice tells whether damage has a cure of its own: to mount the raft directory, to use a
// newer tool, or to delete a record that does not decode. That last cure counts only if it is the
// advice that the operator would see.
func hasBetterAdvice(err error) bool {
	isShown := true
	for e := (*errs.Error)(nil); errors.As(err, &e); err = e.Err {
		isBadRecord := errors.Is(e.Class, errs.ErrMendable) && e.Key != nil
		if isBadRecord && isShown || errors.Is(e, errs.ErrNoRaftDir) || errors.Is(e, errs.ErrUnsupported) {
			return true
		}
		isShown = isShown && e.Advice == nil
	}
	return false
}

// recoverCommand returns the recover that does the work of this reset.
func (d *driver) recoverCommand() hint.Message {
	o := &d.options
	to := hint.Flag{Name: "to-ts", Value: o.Plan.ToTS.String()}
	if o.Plan.Consistent {
		to.Value = "consistent"
	}
	flags := append([]hint.Flag{to}, o.Typed...)
	if file := o.DeletedRows.File; file != "" {
		flags = append(flags, hint.Flag{Name: "deleted-rows", Value: file})
	}
	if o.DryRun {
		flags = append(flags, hint.Flag{Name: "dry-run"})
	}
	return hint.Say("`recover %s %D`", hint.FlagArgs(flags...), d.dirs())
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
