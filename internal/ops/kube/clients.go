package kube

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// A StatefulSet never replaces a pod on a dead node, because that pod may still run. This file
// finds such pods of clients, and tells whether a TiDB serves.

// tidbPatience bounds the wait for a TiDB that is ready.
const tidbPatience = 5 * time.Minute

// findStuck returns those of some servers whose pods need a deletion by force.
func (c *cluster) findStuck(nodes deploy.Nodes) []string {
	return nodes.Where(func(n deploy.Node) bool {
		return c.isOnDeadNode(c.pods[n.Host]) && !c.pods[n.Host].hasEnded()
	}).IDs()
}

// replaceStuck returns the step that lets stuck pods start on other nodes.
func (c *cluster) replaceStuck(pods []string) restart.Step {
	return restart.Step{What: "Power the nodes of these pods off, and let them start elsewhere",
		Commands: []string{c.spellPodDeletion(pods, "--force")}}
}

// ServesSQL implements deploy.Setup. The operator's readiness probe connects to the port of SQL.
func (c *cluster) ServesSQL(_ context.Context, tidb deploy.Nodes) (serves, isCertain bool) {
	serves = slices.ContainsFunc(tidb, func(n deploy.Node) bool {
		p := c.pods[n.Host]
		return p.isScheduled() && p.Status.Conditions.find("Ready").Status == "True"
	})
	return serves, serves || len(c.findStuck(tidb)) == 0
}

// StartSQL implements deploy.Setup.
func (c *cluster) StartSQL(tidb deploy.Nodes) restart.Step {
	if stuck := c.findStuck(tidb); len(stuck) > 0 {
		return c.replaceStuck(stuck)
	}
	return restart.Step{What: "Find out why TiDB is not ready",
		Why:      c.pods[tidb[0].Host].findRefusal(),
		Commands: []string{c.spell("describe", "pod", tidb[0].Host)}}
}

// awaitSQL waits until one TiDB is ready. It gives up without an error, because TiKV needs the rest
// of resume in any case. resume reports a missing TiDB at its end.
func (c *cluster) awaitSQL(ctx context.Context, tidb deploy.Nodes) error {
	began := time.Now()
	return c.await(ctx, func(pods map[string]*pod) (string, error) {
		c.pods = pods
		hopeful := tidb.Where(func(n deploy.Node) bool {
			p := pods[n.Host]
			hasNoNode := p.findRefusal() != "" && time.Since(began) > handOverPatience
			return !hasNoNode && c.findStuck(deploy.Nodes{n}) == nil
		})
		if serves, _ := c.ServesSQL(ctx, tidb); serves || len(hopeful) == 0 ||
			time.Since(began) > tidbPatience {
			return "", nil
		}
		return "TiDB to accept connections on " + listOf(hopeful.IDs()), nil
	})
}
