package planner

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// diagnostics collects what the steps have to tell the operator, and to ask the stores. Each step
// adds to it, and Result.Plan writes it into the plan.
type diagnostics struct {
	problems []problem.Problem
	// losses are the findings from which the loss statement is made.
	losses []lossranges.Finding
	// questions are those without an answer, by their ids. The plan is not final while it has one
	// that is not optional.
	questions map[string]*report.Request
	optional  map[string]bool
}

func newDiagnostics() *diagnostics {
	return &diagnostics{questions: map[string]*report.Request{}, optional: map[string]bool{}}
}

func (n *diagnostics) clone() *diagnostics {
	return &diagnostics{problems: slices.Clone(n.problems), losses: slices.Clone(n.losses),
		questions: maps.Clone(n.questions), optional: maps.Clone(n.optional)}
}

func (n *diagnostics) addProblem(p problem.Problem) { n.problems = append(n.problems, p) }

// lose adds a finding that some keys lack, or may lack, writes of any age.
func (n *diagnostics) lose(in keyrange.Span, fate plan.Fate, cause replicastate.LossCause) {
	n.losses = append(n.losses, lossranges.Finding{Span: in,
		MissingWrites: plan.MissingWrites{Fate: fate, Cause: cause}})
}

// loseRows adds the rows that a store has counted, and that the result lacks.
func (n *diagnostics) loseRows(rows []report.Held, cause replicastate.LossCause) {
	for _, h := range rows {
		if h.Rows > 0 {
			n.losses = append(n.losses, lossranges.Finding{Span: h.Span,
				MissingWrites: plan.MissingWrites{Fate: plan.FateLost, Cause: cause, Rows: h.Rows}})
		}
	}
}

// A function that asks the stores a question takes one of these as its parameter "needed".
const (
	answerNeeded   = true  // the plan is not final without the answer
	answerOptional = false // the plan does not wait for the answer
)

// pose adds a question to the plan. needed: the plan is not final without the answer.
func (n *diagnostics) pose(q *report.Request, needed bool) {
	if old := n.questions[q.ID]; old != nil {
		q.Stores = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Stores, q.Stores))))
		needed = needed || !n.optional[q.ID]
	}
	n.questions[q.ID], n.optional[q.ID] = q, !needed
}

// needIngests keeps the plan from being final until all stores have named their ingests after T.
func (n *diagnostics) needIngests() {
	for id, q := range n.questions {
		if report.AskIngests.Is(*q) {
			n.optional[id] = false
		}
	}
}
