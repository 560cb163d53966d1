package resume

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// The operator stops the log backups and changefeeds. They do not harm the cluster, so resume never
// waits for that.

// findTools returns how the operator's shell reaches PD, from any directory.
func (r *run) findTools() (tools restart.Tools) {
	if r.Tools != nil {
		tools = r.Tools()
	}
	absolute := func(file string) string {
		if path, err := base.Abs(file); err == nil && file != "" {
			return path
		}
		return file
	}
	tools.CACert, tools.Cert, tools.Key = absolute(r.CACert), absolute(r.Cert), absolute(r.Key)
	return tools
}

// showFeedsToStop prints the commands that stop the feeds that PD still has.
func (r *run) showFeedsToStop(ctx context.Context) {
	r.refreshFeeds(ctx)
	var open []restart.Step
	for _, s := range r.saved.Steps {
		if len(s.Feeds) > 0 {
			s.Kind = "" // even a full screen shows the commands of such a step
			open = append(open, s)
		}
	}
	if len(open) > 0 {
		r.Say("Do this now, in another terminal. resume does not wait for it:")
		r.Preview(open)
	}
}

// refreshFeeds asks PD which feeds are left. If PD does not answer, their steps stay open.
func (r *run) refreshFeeds(ctx context.Context) {
	if !restart.Has(r.saved.Steps, restart.KindStopFeeds) {
		return
	}
	if live, err := r.pd.Settings(ctx); err == nil {
		r.saved.forgetStoppedFeeds(live)
	}
}

// forgetStoppedFeeds takes the feeds that PD no longer has out of the steps.
func (m *savedState) forgetStoppedFeeds(live *pdstate.Summary) {
	if live.ClusterID != m.ClusterID {
		return
	}
	for i, s := range m.Steps {
		m.Steps[i].Feeds = slices.DeleteFunc(s.Feeds,
			func(f pdstate.Feed) bool { return !slices.ContainsFunc(live.Feeds, f.Same) })
	}
}
