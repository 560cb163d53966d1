package recommend

import (
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Intact data are not enough: each server needs a node, and the applications need a TiDB.

// nextForPending returns the commands that give the pods with data their nodes. There are none if
// all have one, or if a repair must come first.
func (c *recommender) nextForPending() (next NextAction) {
	if c.Nodes.Live == nil || c.noQuorum || c.hasLostPDQuorum() || c.hasDamagedStore() ||
		c.mending != nil || c.needsIsolation() {
		return next
	}
	for _, p := range c.Nodes.Live.Pending {
		next.Reason = hint.Words("pods with data cannot start:")
		next.Steps = append(next.Steps,
			restart.Step{What: p.Pod + ": " + p.Cure, Commands: []string{p.Command}})
	}
	next.Steps = append(next.Steps, c.stepThatChecksAgain())
	next.Kind, next.covers = Prepare, hasType[*problem.PendingPod]
	return next
}

// listServiceProblems returns the Pending pods, missing replicas, and a missing TiDB.
func (c *recommender) listServiceProblems() (found []problem.Problem) {
	if c.Nodes.Live == nil {
		return nil
	}
	for _, p := range c.Nodes.Live.Pending {
		found = append(found, p)
	}
	if short := c.Nodes.Live.Shortfall; short.Regions > 0 {
		found = append(found, &problem.RelaxedReplicas{Effects: short.String()})
	}
	if c.lacksSQL() {
		found = append(found, new(problem.NoSQL))
	}
	return found
}

// lacksSQL tells whether TiKV serves without a TiDB.
func (c *recommender) lacksSQL() bool {
	return c.Nodes.Live != nil && c.Nodes.Live.StartSQL != nil && c.HasRunningStore() && !c.noQuorum
}
