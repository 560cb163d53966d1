package resume

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// findLiveClients names the clients of TiKV that PD takes for running, and that this run has not
// stopped. It names none if TiKV runs since an interrupted run: they may have started after it.
func (r *run) findLiveClients(ctx context.Context) (names []string, err error) {
	all, err := r.pd.Registered(ctx)
	for _, c := range all {
		if r.Launcher == nil || !slices.Contains(r.Launcher.Clients, c.Address) {
			names = append(names, fmt.Sprintf("%s %q", c.Program, c.Address))
		}
	}
	if err != nil || len(names)+len(r.saved.TiFlash) == 0 {
		return nil, err
	}
	stores, err := r.pd.Stores(ctx)
	up := func(s api.Store) bool { return s.Reported && s.State == "Up" }
	if len(filterStores(stores, r.saved.keptStores(), up)) == len(r.saved.keptStores()) {
		return nil, err // TiKV runs already
	}
	for _, id := range filterStores(stores, r.saved.TiFlash, up) {
		names = append(names, fmt.Sprintf("TiFlash on store %d", id))
	}
	return names, err
}

// awaitClients waits until PD shows no client that would work with its state from before the
// repair.
func (r *run) awaitClients(ctx context.Context) error {
	if !restart.Has(r.saved.Steps, restart.KindStartClients) {
		return nil
	}
	var live []string
	explain := func() string {
		names := strings.Join(live[:min(len(live), maxNamed)], ", ")
		if len(live) > maxNamed {
			names += fmt.Sprintf(" and %d more", len(live)-maxNamed)
		}
		return "PD shows " + names + ". Stop them, and keep them stopped. PD forgets a stopped " +
			"client within a minute"
	}
	said := false
	return r.wait(ctx,
		waitCondition{what: "waiting until the clients have stopped", unit: "clients",
			explain: explain,
			check: func(ctx context.Context) (left int, err error) {
				if live, err = r.findLiveClients(ctx); len(live) > 0 && !said {
					r.Say("TiKV must not start yet: %s", explain())
					said = true
				}
				return len(live), err
			}})
}

// startClients starts TiDB, or tells people to.
func (r *run) startClients(ctx context.Context, s restart.Step) error {
	counters := slices.DeleteFunc(slices.Clone(r.saved.Steps),
		func(s restart.Step) bool { return s.Kind != restart.KindCounters })
	if r.Launcher != nil && r.Launcher.TiDB != nil && len(counters) == 0 {
		return r.Launcher.TiDB(ctx)
	}
	r.Say("All keys have a leader. %s now: resume goes on with the replicas", s.What)
	if len(counters) > 0 {
		r.Preview(counters)
	}
	return nil
}

// retryAtEnd repeats a start of TiDB that has failed, once, after all other steps: the replicas
// must not wait for it. The Launcher reports the last failure.
func (r *run) retryAtEnd(ctx context.Context, s restart.Step, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	if !restart.Has(r.saved.Steps[:r.saved.Done], s.Kind) {
		r.Say("warning: TiDB has not started: %s. resume tries again at its end", base.Reason(err))
		r.saved.Steps = append(r.saved.Steps, s)
	}
	return nil
}
