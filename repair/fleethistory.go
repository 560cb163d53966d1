package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/scan/history"
)

// historyRequest is the request of plan.AskHistory: one question of history.Find.
type historyRequest struct {
	Survey *history.SurveyRequest `json:"survey,omitempty"`
	LookUp *history.Questions     `json:"look_up,omitempty"`
}

// limitsOfReports is conductor.findLimits for stores that answer questions. If answers are missing,
// it returns nil, and adds the next questions to the plan.
func limitsOfReports(ctx context.Context, p *plan.Plan, in *plan.Input) (*limits.Limits, error) {
	// If the plan knows of tears or of lost writes, it says more already.
	if !p.Final || p.ToTS == 0 || !p.Consistency.Holds() {
		return nil, nil
	}
	shared, err := previewInput(p)
	if err != nil {
		return nil, err
	}
	var sources []ask.Store
	for i := range p.Stores {
		sources = append(sources, answeredHistory{p, in, shared, &p.Stores[i]})
	}
	var pd *plan.PDReport
	if len(in.PD) > 0 {
		pd = in.PD[0]
	}
	found, err := history.Find(ctx, sources, pd, history.Options{NoLogs: true, Until: p.ToTS})
	if errors.Is(err, ask.ErrUnanswered) {
		return nil, nil
	}
	return found, err
}

// answeredHistory is the ask.Store of the answers of one store.
type answeredHistory struct {
	p      *plan.Plan
	in     *plan.Input
	shared plan.Fingerprint // see previewInput
	part   *plan.StorePlan
}

func (h answeredHistory) ask(r historyRequest, answer any) error {
	request, err := json.Marshal(r)
	if err != nil {
		return err
	}
	all, err := json.Marshal([]any{h.shared, h.part, r})
	if err != nil {
		return err
	}
	id := fmt.Sprintf("%s-%s", plan.AskHistory, plan.FingerprintOf(all))
	for _, a := range h.in.Answers {
		if a.Question == id {
			return json.Unmarshal(plan.AskHistory.Value(a).History, answer)
		}
	}
	h.p.Optional = append(h.p.Optional, *plan.AskHistory.Pose(id, []uint64{h.part.StoreID},
		"locks can show a torn transaction", plan.History{History: request}))
	return ask.ErrUnanswered
}

func (h answeredHistory) Dir() string  { return storeIDText(h.part.StoreID) }
func (h answeredHistory) Host() string { return "" }

func (h answeredHistory) Ask(_ context.Context, c ask.Call) error {
	q, ok := c.Arg.(history.Questions)
	if !ok {
		return h.ask(historyRequest{Survey: new(c.Arg.(history.SurveyRequest))}, c.Answer)
	}
	err := h.ask(historyRequest{LookUp: &q}, c.Answer)
	if err == nil && !q.Answered(*c.Answer.(**history.Answers)) {
		return fmt.Errorf("an answer of store %d lacks keys", h.part.StoreID)
	}
	return err
}

// answerHistory returns the answer to plan.AskHistory.
func (a *planned) answerHistory(ctx context.Context, request []byte) (json.RawMessage, error) {
	var r historyRequest
	var answer any
	err := json.Unmarshal(request, &r)
	switch source := (history.Local{Store: a.Store}); {
	case err != nil:
	case r.Survey != nil:
		answer, err = source.Survey(ctx, *r.Survey)
	case r.LookUp != nil:
		answer, err = source.LookUp(ctx, *r.LookUp)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}
