package decide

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

// Diagnostics collects what the steps have to tell the operator, and to ask the stores. Each step
// adds to it, and Result.Plan writes it into the plan.
type Diagnostics struct {
	Problems []problem.Problem
	// Losses are the findings from which the loss statement is made.
	Losses []lossranges.Finding
	// Questions are those without an answer, by their ids. The plan is not final while it has one
	// that is not optional.
	Questions map[string]*report.Request
	Optional  map[string]bool
}

func NewDiagnostics() *Diagnostics {
	return &Diagnostics{Questions: map[string]*report.Request{}, Optional: map[string]bool{}}
}

func (n *Diagnostics) Clone() *Diagnostics {
	return &Diagnostics{Problems: slices.Clone(n.Problems), Losses: slices.Clone(n.Losses),
		Questions: maps.Clone(n.Questions), Optional: maps.Clone(n.Optional)}
}

func (n *Diagnostics) AddProblem(p problem.Problem) { n.Problems = append(n.Problems, p) }

// Lose adds a finding that some keys lack, or may lack, writes of any age.
func (n *Diagnostics) Lose(in keyrange.Span, fate plan.Fate, cause replicastate.LossCause) {
	n.Losses = append(n.Losses, lossranges.Finding{Span: in, Fate: fate, Cause: cause})
}

// loseRows adds the rows that a store has counted, and that the result lacks.
func (n *Diagnostics) loseRows(rows []report.Held, cause replicastate.LossCause) {
	for _, h := range rows {
		if h.Rows > 0 {
			n.Losses = append(n.Losses, lossranges.Finding{Span: h.Span,
				Fate: plan.FateLost, Cause: cause, Rows: h.Rows})
		}
	}
}

// A function that asks the stores a question takes one of these as its parameter "needed".
const (
	AnswerNeeded   = true  // the plan is not final without the answer
	AnswerOptional = false // the plan does not wait for the answer
)

// Pose adds a question to the plan. needed: the plan is not final without the answer.
func (n *Diagnostics) Pose(q *report.Request, needed bool) {
	if old := n.Questions[q.ID]; old != nil {
		q.Stores = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Stores, q.Stores))))
		needed = needed || !n.Optional[q.ID]
	}
	n.Questions[q.ID], n.Optional[q.ID] = q, !needed
}

// ListQuestions returns the questions, by id.
func (n *Diagnostics) ListQuestions() (questions []report.Request) {
	for _, id := range slices.Sorted(maps.Keys(n.Questions)) {
		questions = append(questions, *n.Questions[id])
	}
	return questions
}

// NeedIngests keeps the plan from being final until all stores have named their ingests after T.
func (n *Diagnostics) NeedIngests() {
	for id, q := range n.Questions {
		if report.AskIngests.Is(*q) {
			n.Optional[id] = false
		}
	}
}

// Ask tells whether the stores have answered a question. If not, it poses the question.
func (in *Input) Ask(n *Diagnostics, q *report.Request, needed bool) bool {
	answered := in.IsAnswered(q)
	if !answered {
		n.Pose(q, needed)
	}
	return answered
}
