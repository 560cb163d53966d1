package agent

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The guard searches for rows that a plan would delete, and that no other replica has. This file
// lets it read a store.

// setPart sets the part, and lets the guard read the store's view, which has the planned change.
func (w *writer) setPart(local *ask.Local, part *Part) {
	w.part = part
	g := Guarded(part.Store, w.options.Now)
	g.Erased = part.erased
	g.Failed = w.explainStop // wraps the errors of the guard
	local.Attach(g)
}

// Guarded returns the state with which an opened store answers the guard.
func Guarded(s *scan.Store, now time.Time) guard.Local {
	schema := func(ctx context.Context) (guard.Schema, error) {
		var all []plan.TableName
		partial, err := report.EachTable(ctx, s, s.RegionFinder(), func(t plan.TableName) error {
			all = append(all, t)
			return nil
		})
		return guard.Schema{Tables: all, Partial: partial}, err
	}
	return guard.Local{Store: s, Now: now, Schema: schema}
}
