package agent

import (
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// The driver gets the planner's input with Report, from a store that it keeps open. A repair step
// by step uses Collect instead, which opens the store itself.

// Report writes the report of the store, or its answers to the planner.
var Report = rpc.NewOutput("store/report", (*agent).writeReport)

func (a *agent) writeReport(ctx context.Context, o collect.Options, out io.Writer) (rpc.Empty,
	error) {
	o.Logs = a.logs
	return rpc.Empty{}, a.explainStop(a.explainUnreadable(a.opened.writeReport(ctx, out, o)))
}

// summarizeLogs lets one pass over the raft logs serve both the search for damage and the
// report. It leaves out a store that shows damage: healing may change its logs.
func (a *agent) summarizeLogs() error {
	s := a.opened
	if a.job.Reading != ReadAll || s.Layout.Tablets || s.Raft == nil || s.showsDamage() {
		return nil
	}
	return a.logs.Fill(s.Store)
}

// writeReport calls collect.Collect, and tells it which damage the healing has found.
func (s *openedStore) writeReport(ctx context.Context, out io.Writer,
	o collect.Options) (err error) {
	o.Harm = nil
	if s.heal != nil {
		o.Harm = s.heal.Harms // returns a region's losses from damaged files
		o.OnlyValuesMissing = s.heal.OnlyValuesMissing()
		if o.LostRecords, err = s.heal.LostRecords(); err != nil {
			return err
		}
	}
	return collect.Collect(ctx, s.Store, out, o)
}
