package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/schema/pdschema"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// This file reads the definitions that PD must fit after the repair. The plan carries them, so that
// resume can compare them with whichever PD runs by then.

// PDSchema returns these definitions for stores that have no plan; nil without a TiDB. If it
// returns questions, the caller must get the answers from the stores, and call it again.
func PDSchema(in plan.Input) (*pdschema.Schema, []plan.Question) {
	return readKept(in, func(rv *review) *pdschema.Schema {
		s := rv.askPDSchema()
		// A store that was not given may have a newer schema, and may start with these.
		if s != nil && rv.doubtsCountersIn(plan.SchemaSpan) {
			s.Partial = true
		}
		return s
	})
}

// askPDSchema returns the definitions as the repair leaves them; nil without a TiDB. They are
// Partial until all stores have answered.
func (rv *review) askPDSchema() *pdschema.Schema {
	if !rv.hasSystemTables() || rv.Alone() {
		return nil
	}
	var spans []plan.Span
	for _, bounds := range pdschema.Ranges() {
		spans = append(spans, plan.SpanOfUserKeys(bounds()))
	}
	parts, complete, answered := askKept(rv, plan.AskPDSchema, spans, answerOptional,
		"the placement, the attributes and the resource groups that PD must have",
		func(rows plan.KeptRows) plan.SchemaQuery {
			return plan.SchemaQuery{At: rv.lastTS(), KeptRows: rows}
		})
	s := pdschema.Join(parts)
	s.Partial = s.Partial || !complete || !answered
	return s
}

// comparePD adds a problem if the given directories of PD do not fit the definitions.
func (rv *review) comparePD(s *pdschema.Schema) {
	pd := plan.JoinPDSummaries(rv.reports.PD)
	if s == nil || pd == nil {
		return
	}
	c := s.Compare(pd, len(rv.opt.FailedStores) > 0)
	if all := slices.Concat(c.ByAPI, c.BySQL); len(all) > 0 {
		rv.notes.addProblem(&problem.PDSchema{Differences: all})
	}
}
