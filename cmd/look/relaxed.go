package look

import (
	"github.com/tikv-repair/tikv-repair/internal/closing"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// noteRelaxedReplicas warns if PD has not got its replicas back since a loss of stores.
func (a *App) noteRelaxedReplicas(c *checkRun) {
	if c.pdSummary == nil {
		return
	}
	notes := closing.Notes{FS: a.FS, Dir: a.CacheDir}
	if effects := notes.DescribeRelaxed(c.pdSummary); effects != "" {
		c.crossCheck.Add(&problem.RelaxedReplicas{Effects: effects})
	}
}
