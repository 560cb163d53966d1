package resume

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file tells from the heartbeats that PD has received which stores run. A kept store is one
// that stays in the cluster after the repair. A lost store is one that the repair has given up.

// checkTiKVStopped returns an error if TiKV runs where it must not. A kept store must wait until PD
// is ready, and a lost store must never run again.
func (r *run) checkTiKVStopped(ctx context.Context, steps []restart.Step) error {
	stores, err := r.pd.Stores(ctx)
	if err != nil {
		return err
	}
	startedEarly := filterStores(stores, storesOf(steps, restart.KindStart), hasReported)
	// During a hold, the tool itself keeps these stores stopped. Their heartbeats are then from
	// before the hold.
	if len(startedEarly) > 0 && !r.Launcher.holds() {
		return r.refuseOriginal("TiKV runs on " + humanize.Stores(startedEarly))
	}
	lostButRunning := filterStores(stores, storesOf(steps, restart.KindTombstone), hasReported)
	if len(lostButRunning) > 0 {
		return r.refuseOriginal("TiKV runs on " + humanize.Stores(lostButRunning) +
			", which the repair has declared lost")
	}
	return nil
}

// hasReported tells whether PD has had a heartbeat from the store at any time since PD started.
func hasReported(s pdclient.Store) bool { return s.Reported }

// describeSilentStores names the kept stores that send no heartbeats, and says what to do; "" if
// there are none.
func (r *run) describeSilentStores(stores []pdclient.Store) string {
	kept := r.saved.keptStores()
	heard := filterStores(stores, kept, func(s pdclient.Store) bool {
		return s.Reported && s.State != "Disconnected" && s.State != "Down"
	})
	ids := without(kept, heard)
	if len(ids) == 0 {
		return ""
	}
	how := ""
	// resume uses PD's setting strictly-match-label to keep lost stores out, until the step
	// KindAnyLabels. Meanwhile, PD refuses any store whose labels do not fit its location-labels.
	if restart.Has(r.saved.Steps[r.saved.Done:], restart.KindAnyLabels) {
		how = ", with the labels that it had before"
	}
	return hint.Say("PD gets no heartbeats from %s: start TiKV there%s. If it does not start, "+
		"read its log, and run: `check DIR`", humanize.Stores(ids), how).String()
}
