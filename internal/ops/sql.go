package ops

import (
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// FindSQLOutage returns the step that brings SQL back; none if a TiDB serves, or the deployment has
// no TiDB that may start. resume, status and check all ask it, once TiKV has started. c may be nil.
func (c *Cluster) FindSQLOutage(ctx context.Context) []restart.Step {
	if c == nil || !c.IsEntire() || len(c.Nodes.Of(deploy.TiDB)) == 0 || c.HasBan(NoTiDB) {
		return nil
	}
	tidb := c.ClientsToStart(deploy.TiDB)
	serves, isCertain := c.ServesSQL(ctx, tidb)
	switch {
	case serves, !isCertain && deploy.HasTiDB(ctx, c.env.FS, c.Deployment, c.FirstMember()):
		return nil
	case len(tidb) == 0:
		return []restart.Step{{What: "Add a TiDB with a scale-out, on any host",
			Why: "all its nodes are left out: " +
				strings.Join(c.Nodes.Of(deploy.TiDB).IDs(), ", ")}}
	case len(tidb.Among(c.State().Held)) > 0:
		return []restart.Step{{What: "Start TiDB", Run: c.Command("resume"), RunsResume: true}}
	}
	return []restart.Step{c.StartSQL(tidb)}
}

// HasOnlyStoppedStores tells whether each TiKV of the cluster is known not to run. c may be nil.
func (c *Cluster) HasOnlyStoppedStores(ctx context.Context) bool {
	if c == nil || !c.IsEntire() {
		return false
	}
	stores := c.Remaining(deploy.TiKV)
	if c.systemd != nil {
		c.systemd.AskUnits(ctx, stores)
		isUnknown := func(n deploy.Node) bool { return c.systemd.Unit(n) == deploy.Unit{} }
		if len(stores.Where(isUnknown)) > 0 {
			return false
		}
	}
	return len(stores.Among(c.State().Running)) == 0
}
