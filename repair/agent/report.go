package agent

import (
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// The driver gets the planner's input with Report, from a store that it keeps open. A repair step
// by step uses Collect instead, which opens the store itself.

// Report writes the report of the store, or its answers to the planner.
var Report = ask.NewOutput("store/report", (*agent).writeReport)

func (a *agent) writeReport(ctx context.Context, o report.Options, out io.Writer) (ask.None,
	error) {
	o.Logs = a.host.Logs
	return ask.None{}, a.explainStop(a.explainUnreadable(a.opened.writeReport(ctx, out, o)))
}

// writeReport calls report.Collect, and tells it which damage the healing has found.
func (s *openedStore) writeReport(ctx context.Context, out io.Writer,
	o report.Options) (err error) {
	o.Harm = nil
	if s.heal != nil {
		o.Harm = s.heal.Harms // returns a region's losses from damaged files
		o.OnlyValuesMissing = s.heal.OnlyValuesMissing()
		if o.LostRecords, err = s.heal.LostRecords(); err != nil {
			return err
		}
	}
	return report.Collect(ctx, s.Store, out, o)
}
