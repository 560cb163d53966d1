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

// addServiceProblems reports the Pending pods, missing replicas, and a missing TiDB.
func (c *recommender) addServiceProblems() {
	if c.Nodes.Live == nil {
		return
	}
	for _, p := range c.Nodes.Live.Pending {
		c.crossCheck.Add(p)
	}
	if short := c.Nodes.Live.Shortfall; short.Regions > 0 {
		c.crossCheck.Add(&problem.RelaxedReplicas{Effects: short.String()})
	} else if c.Nodes.Live.ShortfallErr != nil {
		c.crossCheck.NotChecked = append(c.crossCheck.NotChecked, "whether replicas are missing")
	}
	if c.lacksSQL() {
		c.crossCheck.Add(new(problem.NoSQL))
	}
}

// lacksSQL tells whether TiKV serves without a TiDB.
func (c *recommender) lacksSQL() bool {
	return c.Nodes.Live != nil && c.Nodes.Live.StartSQL != nil && c.HasRunningStore() && !c.noQuorum
}
