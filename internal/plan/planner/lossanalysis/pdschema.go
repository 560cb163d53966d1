package lossanalysis

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file reads the definitions that PD must fit after the repair. The plan carries them, so that
// resume can compare them with whichever PD runs by then.

// PDSchema returns these definitions for stores that have no plan; nil without a TiDB. If it
// returns questions, the caller must get the answers from the stores, and call it again.
func PDSchema(in report.Input) (*placement.Schema, []report.Request) {
	return readKept(in, func(la *Analysis) *placement.Schema {
		s := la.askPDSchema()
		// A store that was not given may have a newer schema, and may start with these.
		if s != nil && la.doubtsCountersIn(keyrange.SchemaSpan) {
			s.Partial = true
		}
		return s
	})
}

// askPDSchema returns the definitions as the repair leaves them; nil without a TiDB. They are
// Partial until all stores have answered.
func (la *Analysis) askPDSchema() *placement.Schema {
	if !la.HasSystemTables() || la.Alone() {
		return nil
	}
	var spans []keyrange.Span
	for _, bounds := range placement.Ranges() {
		spans = append(spans, keyrange.SpanOfUserKeys(bounds()))
	}
	parts, complete, answered := askKept(la, report.AskPDSchema, spans, decide.AnswerOptional,
		"the placement, the attributes and the resource groups that PD must have",
		func(rows report.KeptRows) report.SchemaQuery {
			return report.SchemaQuery{At: la.LastTS(), KeptRows: rows}
		})
	s := placement.Join(parts)
	s.Partial = s.Partial || !complete || !answered
	return s
}

// comparePD adds a problem if the given directories of PD do not fit the definitions.
func (la *Analysis) comparePD(s *placement.Schema) {
	pd := plan.JoinPDSummaries(la.Reports.PD)
	if s == nil || pd == nil {
		return
	}
	c := s.Compare(pd, len(la.Opt.FailedStores) > 0)
	if all := slices.Concat(c.ByAPI, c.BySQL); len(all) > 0 {
		la.notes.AddProblem(&problem.PDSchema{Differences: all})
	}
}
