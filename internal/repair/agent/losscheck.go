package agent

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The loss check searches for rows that a plan would delete, and that no other replica has. It
// sends questions to each store before the repair writes. This file builds the losscheck.Local that
// answers them on the host of the store.

// setPart remembers the planned change of the store, and prepares for the loss check's questions.
// part.Store is the opened store, with that change in its overlay.
//
// dispatcher runs the questions to this data directory. It gives each question the attached value
// of the type that the question takes: for the loss check, a losscheck.Local.
func (w *writer) setPart(dispatcher *rpc.Local, part *Part) {
	w.part = part
	g := lossCheckLocal(part.Store, w.options.Now)
	// The overlay already hides some rows that the repair deletes. The loss check cannot read these
	// rows, so it gets a description of them.
	g.Erased = part.erased
	g.Failed = w.explainStop // a callback: adds the store's state and the next step to an error
	dispatcher.Attach(g)
}

// lossCheckLocal returns the state with which an opened store answers the loss check.
func lossCheckLocal(s *scan.Store, now time.Time) losscheck.Local {
	schema := func(ctx context.Context) (losscheck.Schema, error) {
		var all []report.TableName
		add := func(t report.TableName) error {
			all = append(all, t)
			return nil
		}
		partial, split, err := collect.ReadSchema(ctx, s, s.RegionFinder(), add)
		return losscheck.Schema{Tables: all, Partial: partial, Split: split}, err
	}
	return losscheck.Local{Store: s, Now: now, Schema: schema}
}
