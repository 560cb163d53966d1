package resume

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// findLiveClients names the clients, such as TiDB and TiFlash, that must stop before TiKV starts.
// These are the clients that PD shows as running. It leaves out those that the Launcher has
// stopped, because PD still shows a stopped client for a while.
//
// If all kept stores are up, an interrupted run has started TiKV already. Then it names no client:
// the clients may have started after TiKV, as they should. lost counts the named clients on lost
// hosts.
func (r *run) findLiveClients(ctx context.Context) (names []string, lost int, err error) {
	all, err := r.pd.Registered(ctx)
	if err != nil {
		return nil, 0, err
	}
	for _, c := range all {
		if r.Launcher == nil || !slices.Contains(r.Launcher.Clients, c.Address) {
			names = append(names, fmt.Sprintf("%s %q", c.Program, c.Address))
		}
		if r.Launcher != nil && slices.Contains(r.Launcher.LostClients, c.Address) {
			lost++
		}
	}
	if len(names) == 0 && len(r.saved.TiFlash) == 0 {
		return nil, 0, nil
	}
	stores, err := r.pd.Stores(ctx)
	up := func(s pdclient.Store) bool { return s.Reported && s.State == "Up" }
	if len(filterStores(stores, r.saved.keptStores(), up)) == len(r.saved.keptStores()) {
		return nil, 0, err // TiKV runs already
	}
	for _, id := range filterStores(stores, r.saved.TiFlash, up) {
		names = append(names, fmt.Sprintf("TiFlash on store %d", id))
	}
	return names, lost, err
}

// awaitClients waits until PD shows no client that would work with its state from before the
// repair.
func (r *run) awaitClients(ctx context.Context) error {
	if !restart.Has(r.saved.Steps, restart.KindStartClients) && !r.saved.Loss.ForbidsTiDB() {
		return nil
	}
	var live []string
	var lost int
	explain := func() string {
		names := humanize.List(live, maxNamed)
		if lost == len(live) {
			return "PD still lists " + names + " of a lost host. No action is needed: its lease " +
				"expires within a minute. If it lasts longer, that host is alive, " +
				"so stop the client"
		}
		if r.Location.Kind != relocation.Same {
			return "PD shows " + names + ". Stop them only if they use this PD: a copied PD also " +
				"lists the clients of its original. PD forgets both kinds within a minute"
		}
		return "PD shows " + names + ". Stop them, and keep them stopped. PD forgets a stopped " +
			"client within a minute"
	}
	said := false
	return r.wait(ctx,
		waitCondition{what: "waiting until the clients have stopped", unit: "clients",
			explain: explain,
			check: func(ctx context.Context) (left int, err error) {
				live, lost, err = r.findLiveClients(ctx)
				if len(live) > 0 && !said {
					r.Say("TiKV must not start yet: %s", explain())
					said = true
				}
				return len(live), err
			}})
}

// startClients starts TiDB through the Launcher, or tells the operator to start it. If counters
// such as AUTO_INCREMENT need attention (KindCounters), it always leaves the start to the operator.
// Applications must not connect before the counters are right.
func (r *run) startClients(ctx context.Context, s restart.Step) error {
	counters := slices.DeleteFunc(slices.Clone(r.saved.Steps),
		func(s restart.Step) bool { return s.Kind != restart.KindCounters })
	if r.Launcher != nil && r.Launcher.TiDB != nil && len(counters) == 0 {
		return r.Launcher.TiDB(ctx)
	}
	r.Say("All keys have a leader. %s now: resume continues with the replicas", s.What)
	if len(counters) > 0 {
		r.Preview(counters)
	}
	return nil
}

// retryAtEnd handles err, the result of the step s that starts TiDB. A failure must not keep PD
// from completing the replicas, so it returns err only if the run is interrupted.
//
// After the first failure, it appends s to the steps, for a second attempt at the end. If such a
// step is among the done ones, this was the second attempt. The Launcher reports that failure.
func (r *run) retryAtEnd(ctx context.Context, s restart.Step, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	if !restart.Has(r.saved.Steps[:r.saved.Done], s.Kind) {
		r.Say("warning: TiDB has not started: %s. resume tries again at its end", errs.Reason(err))
		r.saved.Steps = append(r.saved.Steps, s)
	}
	return nil
}
